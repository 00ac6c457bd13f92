<?xml version="1.0" encoding="utf-8"?>
<policy target="CONTINUE">
  <rule family="ipv4">
    <destination address="10.244.0.0/16"/>
    <accept/>
  </rule>
  <rule family="ipv4">
    <source address="10.244.0.0/16"/>
    <accept/>
  </rule>
  <rule family="ipv6">
    <destination address="fd01::/48"/>
    <accept/>
  </rule>
  <rule family="ipv6">
    <source address="fd01::/48"/>
    <accept/>
  </rule>
  <ingress-zone name="ANY"/>
  <egress-zone name="ANY"/>
</policy>

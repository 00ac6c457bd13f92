<?xml version="1.0" encoding="utf-8"?>
<policy target="CONTINUE">
  <rule family="ipv4">
    <source address="0.0.0.0/0"/>
    <port port="30443" protocol="tcp"/>
    <accept/>
  </rule>
  <rule family="ipv4">
    <source address="0.0.0.0/0"/>
    <port port="30443" protocol="udp"/>
    <accept/>
  </rule>
  <rule family="ipv4">
    <source address="10.0.0.0/8"/>
    <port port="10250" protocol="tcp"/>
    <accept/>
  </rule>
  <rule family="ipv4">
    <source address="10.0.0.0/8"/>
    <port port="2379-2381" protocol="tcp"/>
    <accept/>
  </rule>
  <rule family="ipv4">
    <source address="10.0.0.0/8"/>
    <port port="30000-32767" protocol="tcp"/>
    <accept/>
  </rule>
  <rule family="ipv4">
    <source address="10.0.0.0/8"/>
    <port port="30000-32767" protocol="udp"/>
    <accept/>
  </rule>
  <rule family="ipv4">
    <source address="10.0.0.0/8"/>
    <port port="5353" protocol="udp"/>
    <accept/>
  </rule>
  <rule family="ipv4">
    <source address="10.0.0.0/8"/>
    <port port="6443" protocol="tcp"/>
    <accept/>
  </rule>
  <rule family="ipv4">
    <source address="10.0.0.0/8"/>
    <port port="8472" protocol="udp"/>
    <accept/>
  </rule>
  <rule family="ipv4">
    <source address="10.0.0.0/8"/>
    <port port="9760" protocol="udp"/>
    <accept/>
  </rule>
  <rule family="ipv4">
    <source address="10.0.0.0/8"/>
    <port port="9760-9763" protocol="tcp"/>
    <accept/>
  </rule>
  <rule family="ipv4">
    <source address="10.0.0.0/8"/>
    <source-port port="5353" protocol="udp"/>
    <accept/>
  </rule>
  <rule family="ipv4">
    <source address="10.244.0.0/16"/>
    <accept/>
  </rule>
  <rule family="ipv4">
    <source address="172.16.0.0/12"/>
    <port port="10250" protocol="tcp"/>
    <accept/>
  </rule>
  <rule family="ipv4">
    <source address="172.16.0.0/12"/>
    <port port="2379-2381" protocol="tcp"/>
    <accept/>
  </rule>
  <rule family="ipv4">
    <source address="172.16.0.0/12"/>
    <port port="30000-32767" protocol="tcp"/>
    <accept/>
  </rule>
  <rule family="ipv4">
    <source address="172.16.0.0/12"/>
    <port port="30000-32767" protocol="udp"/>
    <accept/>
  </rule>
  <rule family="ipv4">
    <source address="172.16.0.0/12"/>
    <port port="5353" protocol="udp"/>
    <accept/>
  </rule>
  <rule family="ipv4">
    <source address="172.16.0.0/12"/>
    <port port="6443" protocol="tcp"/>
    <accept/>
  </rule>
  <rule family="ipv4">
    <source address="172.16.0.0/12"/>
    <port port="8472" protocol="udp"/>
    <accept/>
  </rule>
  <rule family="ipv4">
    <source address="172.16.0.0/12"/>
    <port port="9760" protocol="udp"/>
    <accept/>
  </rule>
  <rule family="ipv4">
    <source address="172.16.0.0/12"/>
    <port port="9760-9763" protocol="tcp"/>
    <accept/>
  </rule>
  <rule family="ipv4">
    <source address="172.16.0.0/12"/>
    <source-port port="5353" protocol="udp"/>
    <accept/>
  </rule>
  <rule family="ipv4">
    <source address="192.168.0.0/16"/>
    <port port="10250" protocol="tcp"/>
    <accept/>
  </rule>
  <rule family="ipv4">
    <source address="192.168.0.0/16"/>
    <port port="2379-2381" protocol="tcp"/>
    <accept/>
  </rule>
  <rule family="ipv4">
    <source address="192.168.0.0/16"/>
    <port port="30000-32767" protocol="tcp"/>
    <accept/>
  </rule>
  <rule family="ipv4">
    <source address="192.168.0.0/16"/>
    <port port="30000-32767" protocol="udp"/>
    <accept/>
  </rule>
  <rule family="ipv4">
    <source address="192.168.0.0/16"/>
    <port port="5353" protocol="udp"/>
    <accept/>
  </rule>
  <rule family="ipv4">
    <source address="192.168.0.0/16"/>
    <port port="6443" protocol="tcp"/>
    <accept/>
  </rule>
  <rule family="ipv4">
    <source address="192.168.0.0/16"/>
    <port port="8472" protocol="udp"/>
    <accept/>
  </rule>
  <rule family="ipv4">
    <source address="192.168.0.0/16"/>
    <port port="9760" protocol="udp"/>
    <accept/>
  </rule>
  <rule family="ipv4">
    <source address="192.168.0.0/16"/>
    <port port="9760-9763" protocol="tcp"/>
    <accept/>
  </rule>
  <rule family="ipv4">
    <source address="192.168.0.0/16"/>
    <source-port port="5353" protocol="udp"/>
    <accept/>
  </rule>
  <rule family="ipv6">
    <source address="fc00::/7"/>
    <port port="10250" protocol="tcp"/>
    <accept/>
  </rule>
  <rule family="ipv6">
    <source address="fc00::/7"/>
    <port port="2379-2381" protocol="tcp"/>
    <accept/>
  </rule>
  <rule family="ipv6">
    <source address="fc00::/7"/>
    <port port="30000-32767" protocol="tcp"/>
    <accept/>
  </rule>
  <rule family="ipv6">
    <source address="fc00::/7"/>
    <port port="30000-32767" protocol="udp"/>
    <accept/>
  </rule>
  <rule family="ipv6">
    <source address="fc00::/7"/>
    <port port="5353" protocol="udp"/>
    <accept/>
  </rule>
  <rule family="ipv6">
    <source address="fc00::/7"/>
    <port port="6443" protocol="tcp"/>
    <accept/>
  </rule>
  <rule family="ipv6">
    <source address="fc00::/7"/>
    <port port="8472" protocol="udp"/>
    <accept/>
  </rule>
  <rule family="ipv6">
    <source address="fc00::/7"/>
    <port port="9760" protocol="udp"/>
    <accept/>
  </rule>
  <rule family="ipv6">
    <source address="fc00::/7"/>
    <port port="9760-9763" protocol="tcp"/>
    <accept/>
  </rule>
  <rule family="ipv6">
    <source address="fc00::/7"/>
    <source-port port="5353" protocol="udp"/>
    <accept/>
  </rule>
  <rule family="ipv6">
    <source address="fd01::/48"/>
    <accept/>
  </rule>
  <ingress-zone name="ANY"/>
  <egress-zone name="HOST"/>
</policy>

# Calico's use of marks, and of matches that cannot be evaluated: ttl stands in for its IP sets.
iptables-nft-restore <<EOF
*filter
:FORWARD DROP
:cali-INPUT -
:cali-FORWARD -
-A INPUT -j cali-INPUT
-A FORWARD -j cali-FORWARD
-A FORWARD -m mark --mark 0x10000/0x10000 -j ACCEPT
-A cali-INPUT -p udp --dport 8472 -m ttl --ttl-gt 1 -m addrtype --dst-type LOCAL -j ACCEPT
-A cali-INPUT -p udp --dport 8472 -m addrtype --dst-type LOCAL -j DROP
-A cali-FORWARD -j MARK --set-xmark 0x0/0xe0000
-A cali-FORWARD -m ttl --ttl-lt 2 -j DROP
-A cali-FORWARD -j MARK --set-xmark 0x10000/0x10000
-A cali-FORWARD -m mark --mark 0x10000/0x10000 -j RETURN
-A cali-FORWARD -j DROP
COMMIT
EOF

# kube-proxy and flannel in iptables mode. flannel's rules override Docker's DROP policy.
nft delete table ip kube-proxy
iptables-nft-restore <<EOF
*filter
:FORWARD DROP
:KUBE-FIREWALL -
:KUBE-FORWARD -
:KUBE-SERVICES -
:FLANNEL-FWD -
-A INPUT -j KUBE-FIREWALL
-A OUTPUT -j KUBE-FIREWALL
-A FORWARD -j KUBE-FORWARD
-A FORWARD -m conntrack --ctstate NEW -j KUBE-SERVICES
-A FORWARD -j FLANNEL-FWD
-A KUBE-FIREWALL ! -s 127.0.0.0/8 -d 127.0.0.0/8 -m conntrack ! --ctstate RELATED,ESTABLISHED,DNAT -j DROP
-A KUBE-FORWARD -m conntrack --ctstate INVALID -j DROP
-A KUBE-FORWARD -m mark --mark 0x4000/0x4000 -j ACCEPT
-A KUBE-FORWARD -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
-A KUBE-SERVICES -d 192.168.0.77/32 -p tcp --dport 80 -m comment --comment "default/web has no endpoints" -j REJECT
-A FLANNEL-FWD -s 172.16.0.0/12 -j ACCEPT
-A FLANNEL-FWD -d 172.16.0.0/12 -j ACCEPT
COMMIT
*nat
:KUBE-SERVICES -
:KUBE-SVC-DNS -
:KUBE-SEP-DNS -
-A PREROUTING -j KUBE-SERVICES
-A OUTPUT -j KUBE-SERVICES
-A KUBE-SERVICES -d 192.168.0.10/32 -p udp --dport 53 -j KUBE-SVC-DNS
-A KUBE-SERVICES -d 192.168.0.1/32 -p tcp --dport 443 -j DNAT --to-destination 10.0.0.2:6443
-A KUBE-SVC-DNS -m statistic --mode random --probability 0.5 -j KUBE-SEP-DNS
-A KUBE-SVC-DNS -j KUBE-SEP-DNS
-A KUBE-SEP-DNS -p udp -j DNAT --to-destination 172.16.2.5:53
COMMIT
EOF

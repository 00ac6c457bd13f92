# The structure of firewalld's rules, with the cluster's ports open, and a table that is switched off.
nft -f - <<EOF
table inet firewalld {
	chain allow { tcp dport 10250 ct state { new, untracked } accept; ip saddr 10.0.0.0/8 udp dport 8000-9000 accept; }
	chain public { jump allow; meta l4proto { icmp, ipv6-icmp } accept; reject with icmpx admin-prohibited; }
	chain trusted { accept; }
	chain zones { ip saddr 172.16.0.0/12 goto trusted; iifname vmap { "eth0" : goto public, * : drop }; }
	chain prerouting { type filter hook prerouting priority 10; fib saddr . mark . iif oif missing drop; }
	chain input { type filter hook input priority 10
		ct state { established, related } accept; ct status dnat accept; ct state invalid drop; iifname "lo" accept
		jump zones; reject with icmpx admin-prohibited
	}
	chain forward { type filter hook forward priority 10
		ct state vmap { established : accept, invalid : drop }; ct status dnat accept
		jump zones; reject with icmpx admin-prohibited
	}
}
table inet off { flags dormant; chain input { type filter hook input priority 0; policy drop; }; }
EOF

# ip route 169.254.255.1/32 via 10.66.142.16 src 10.66.142.17
# ip route 169.254.255.2/32 via 10.66.142.16 src 10.66.142.17
# ip route fc00::e/128 via 2604:1380:45d1:fd00::10 src 2604:1380:45d1:fd00::11
# ip route fc00::f/128 via 2604:1380:45d1:fd00::10 src 2604:1380:45d1:fd00::11
# muster-announce is told
# {
#   "version": 1,
#   "routerID": "10.66.142.17",
#   "as": 65000,
#   "peers": [
#     {
#       "address": "169.254.255.1",
#       "source": "10.66.142.17",
#       "as": 65530,
#       "multihop": true
#     },
#     {
#       "address": "169.254.255.2",
#       "source": "10.66.142.17",
#       "as": 65530,
#       "multihop": true
#     },
#     {
#       "address": "fc00::e",
#       "source": "2604:1380:45d1:fd00::11",
#       "as": 65530,
#       "multihop": true
#     },
#     {
#       "address": "fc00::f",
#       "source": "2604:1380:45d1:fd00::11",
#       "as": 65530,
#       "multihop": true
#     }
#   ],
#   "prefixes": [
#     "147.75.195.143/32"
#   ],
#   "healthURL": "https://10.66.142.17:6443/readyz",
#   "healthCA": "/etc/kubernetes/pki/ca.crt"
# }
# bootstrap net render: nothing to render: spec.network.bgp.services is "none"; set it to metallb, calico or cilium, and set loadBalancer.pools

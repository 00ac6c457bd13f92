address: "10.99.14.9"
resolvConf: /run/systemd/resolve/resolv.conf

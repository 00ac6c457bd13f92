#!/bin/sh
# form.sh init|join ENDPOINT: what a person would write who knows every server's
# address and part beforehand. Everybody joins as soon as the first API server is
# ready; what fails is reset and tried again.
set -eu
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
if [ -e /root/download.sh ]; then sh /root/download.sh; fi
echo 1 >/proc/sys/net/ipv4/ip_forward
systemctl enable kubelet.service
systemctl start containerd.service
if [ "$1" = init ]; then
	kubeadm init --config /root/kubeadm.yaml --skip-token-print
	until kubectl --kubeconfig /etc/kubernetes/admin.conf apply -f /root/flannel.yaml; do sleep 1; done
	exit
fi
until [ "$(curl -sk --max-time 1 "https://$2/readyz")" = ok ]; do sleep 0.5; done
cp -a /etc/kubernetes/pki /root/pki 2>/dev/null || true
until kubeadm join --config /root/kubeadm.yaml; do
	kubeadm reset --force
	rm -rf /var/lib/etcd/member
	if [ -d /root/pki ]; then mkdir -p /etc/kubernetes && cp -a /root/pki /etc/kubernetes/; fi
	sleep 1
done

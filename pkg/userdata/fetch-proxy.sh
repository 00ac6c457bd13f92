# muster-fetch sources this file. It is separate so that user-data without spec.proxy and
# spec.trust stays small.
# shellcheck shell=sh disable=SC2034,SC2154 # the variables belong to muster-fetch
ca=/etc/muster/ca.d/ca.pem
if [ -r $ca ]; then
	# --cacert replaces the system's CAs, so they are added: Debian's path, RHEL's and SUSE's.
	cas=$(mktemp)
	trap 'rm -f "$cas"' EXIT
	cat $ca /etc/ssl/certs/ca-certificates.crt /etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem /etc/ssl/ca-bundle.pem >"$cas" 2>/dev/null || true
	curl="curl --cacert $cas --proxy-cacert $cas" wget="wget --ca-certificate $cas"
fi

# remedy: names the key to change for the failure in $said.
remedy() {
	case ${http_proxy:-}${https_proxy:-}/$said in
	*'SSL certificate'* | *'issuer'* | *'not trusted'* | *'cannot verify'*) echo '; for a private CA or a proxy that intercepts TLS, set spec.trust.cas' ;;
	/*) ;;
	*'error: 40'[17]* | *'response 40'[17]* | *'code 40'[17]* | *uthenticat* | *Unauthorized*) echo '; check the user name and password in spec.proxy' ;;
	*) echo '; check spec.proxy, or add the mirror to spec.proxy.noProxy' ;;
	esac
}

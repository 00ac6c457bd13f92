package machine

import (
	"net"
	"net/http"
	"time"
)

// mirrorTimeout is how long a mirror may take to answer a request, or to let a
// connection be made.
const mirrorTimeout = 30 * time.Second

// toMirrors is how mirrors are asked.
func toMirrors() *http.Client {
	return &http.Client{Transport: &http.Transport{
		// The unit's environment is where an operator sets a proxy.
		Proxy:                 http.ProxyFromEnvironment,
		DialContext:           (&net.Dialer{Timeout: mirrorTimeout}).DialContext,
		TLSHandshakeTimeout:   mirrorTimeout,
		ResponseHeaderTimeout: mirrorTimeout,
		DisableCompression:    true, // a digest is of the file as it lies there
		MaxIdleConnsPerHost:   2,
		IdleConnTimeout:       time.Minute,
	}}
}

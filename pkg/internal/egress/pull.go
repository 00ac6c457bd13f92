package egress

import (
	"fmt"
	"regexp"
)

// pullRemedies match containerd's errors, which arrive as text. If a proxy refuses a tunnel, Go
// reports only the reason phrase after the quoted URL, and ctr and crictl may escape the quotes.
var pullRemedies = []struct {
	symptom *regexp.Regexp
	remedy  string
}{
	{regexp.MustCompile(`certificate signed by unknown authority`), remedyTrust},
	{regexp.MustCompile(`proxyconnect `), remedyUnreachable},
	{regexp.MustCompile(`Proxy Authentication Required|": Unauthorized`), remedyCredentials},
	{regexp.MustCompile(`": (Forbidden|Filtered|Access denied|Access violation|Unable to connect|Bad Gateway|Service Unavailable)`), remedyRefused},
	{regexp.MustCompile(`server gave HTTP response to HTTPS client`), "set plainHTTP for the registry in spec.registries"},
	{regexp.MustCompile(`401 Unauthorized|no basic auth credentials|pull access denied`), "check the registry's username and password in spec.registries"},
}

// failedPull tells these errors from similar ones that kubeadm reports about the API server.
var failedPull = regexp.MustCompile(`failed to (pull|resolve|copy)`)

// ExplainPull adds a remedy to an error that reports a failed image pull, if it knows one.
func ExplainPull(err error) error {
	if err == nil || !failedPull.MatchString(err.Error()) {
		return err
	}
	for _, r := range pullRemedies {
		if r.symptom.MatchString(err.Error()) {
			return fmt.Errorf("%w; %s", err, r.remedy)
		}
	}
	return err
}

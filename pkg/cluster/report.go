package cluster

import (
	"net/url"
)

// Report sends a server's progress to others: at each phase a POST of {"state":
// "running", "code": 1002, "message": "k8s-bgp/cp1: roll-call"}. It is best effort,
// and nothing waits for it.
type Report struct {
	// UserState reports to the platform, if its metadata has an address for that
	// (user_state_url). Default: true. Phone-home is never called.
	UserState *bool `yaml:"userState,omitempty"`
	// Webhook is an http or https URL that gets the same report. Its path is often a
	// secret, so it is never logged; but it is part of the user-data.
	Webhook string `yaml:"webhook,omitempty"`
}

// TellsPlatform says whether the platform is told.
func (r Report) TellsPlatform() bool { return r.UserState == nil || *r.UserState }

func (v *validator) reports() {
	hook := v.Spec.Report.Webhook
	if u, err := url.Parse(hook); hook != "" && (err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.Fragment != "") {
		v.errorf("spec.report.webhook", "for example https://hooks.example.net/muster", "must be an http or https URL with a host")
	}
}

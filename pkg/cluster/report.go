package cluster

import (
	"net/url"
)

// Report configures progress reporting. When a server enters a new phase, it sends an HTTP POST
// request with a JSON body such as `{"state": "running", "code": 1002, "message": "k8s-bgp/cp1:
// roll-call"}`. Reports are sent on a best-effort basis and never block the server.
type Report struct {
	// UserState enables reporting to the platform, if its metadata provides a user_state_url. The
	// phone-home URL is never called. Default: true.
	UserState *bool `yaml:"userState,omitempty"`
	// Webhook is an http or https URL that receives the same reports. The path is never logged,
	// because it often contains a secret. However, the URL is included in the user-data.
	Webhook string `yaml:"webhook,omitempty"`
}

// TellsPlatform says whether the platform is told.
func (r Report) TellsPlatform() bool { return r.UserState == nil || *r.UserState }

func (v *validator) reports() {
	hook := v.Spec.Report.Webhook
	if u, err := url.Parse(hook); hook != "" && (err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.Fragment != "") {
		hint := "for example https://hooks.example.net/muster"
		if origin := nearOrigin(hook, "https"); origin != "" { // the path is often a secret
			hint = "use " + yamlWord(origin+"/") + " with the webhook's path appended"
		}
		v.errorf("spec.report.webhook", hint, "must be an http or https URL with a host")
	}
}

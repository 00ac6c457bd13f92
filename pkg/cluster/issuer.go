package cluster

import (
	"net/url"
	"regexp"
	"strings"
)

// issuerEndpoints are paths of a provider's endpoints, which people copy instead of the issuer.
// The first match applies.
var issuerEndpoints = []struct {
	path         *regexp.Regexp
	replacement  string
	what         string
	neverIssuers bool // no provider has an issuer with such a path
}{
	{regexp.MustCompile(`/\.well-known(/.*)?$`), "", "a discovery document", true},
	{regexp.MustCompile(`/protocol/openid-connect(/.*)?$`), "", "a Keycloak endpoint", true},
	{regexp.MustCompile(`/oauth2/v2\.0/(authorize|token)/?$`), "/v2.0", "a Microsoft Entra ID endpoint", true},
	{regexp.MustCompile(`(/o)?(/oauth2?)?(/v[12])?/(authorize|token|userinfo)/?$|/o/oauth2(/v2)?/auth$`), "", "an authorisation, token or user info endpoint", false},
}

// issuerHint suggests the issuer that belongs to a URL of a provider.
func issuerHint(address string) string {
	u, err := url.Parse(address)
	if err != nil || u.Host == "" {
		u, err = url.Parse(nearURL(address, "https"))
	}
	if err != nil || u.Host == "" {
		return "for example https://login.example.net"
	}
	issuer := url.URL{Scheme: "https", Host: u.Host, Path: u.Path}
	for _, e := range issuerEndpoints {
		if e.path.MatchString(u.Path) {
			issuer.Path = e.path.ReplaceAllString(u.Path, e.replacement)
			break
		}
	}
	return "use " + issuer.String() + "; the value must equal the iss claim of the provider's tokens"
}

// issuer checks that an OIDC issuer is not one of the provider's other URLs.
func (v *validator) issuer(at, address string) {
	u, err := url.Parse(address)
	if err != nil {
		return
	}
	tenant, _, _ := strings.Cut(strings.TrimPrefix(u.Path, "/"), "/")
	switch {
	case u.Host == "accounts.google.com" && u.Path == "/":
		v.warnf(at, "use https://accounts.google.com", "Google's issuer has no trailing slash, so the API server would reject every token")
	case strings.ContainsAny(u.Path, "{}<>"):
		v.warnf(at, "copy the iss claim from one of the provider's tokens", "appears to contain a placeholder, so the API server would reject every token")
	case u.Host == "login.microsoftonline.com" && (tenant == "common" || tenant == "organizations" || tenant == "consumers"):
		v.warnf(at, "copy the iss claim from one of the provider's tokens; it contains your tenant ID", "Microsoft Entra ID issues no tokens as %q, so the API server would reject every token", tenant)
	}
	for _, e := range issuerEndpoints {
		switch {
		case !e.path.MatchString(u.Path):
			continue
		case e.neverIssuers:
			v.failf(at, issuerHint(address), "is the URL of %s, not of the issuer, so the API server would reject every token", e.what)
		case !strings.HasSuffix(u.Path, "/oauth2/token"): // the issuer of WSO2 Identity Server
			v.warnf(at, issuerHint(address), "appears to be %s; if it is not the issuer, the API server rejects every token", e.what)
		}
		return
	}
}

package cluster

import (
	"crypto/sha256"
	"fmt"
	"net/url"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"
)

// Hidden stands where a secret was.
const Hidden = "REDACTED"

// secretName is what keys of secrets are called in what is passed on to others.
var secretName = regexp.MustCompile(`(?i)(secret|password|passwd|token|auth)$`)

// Redacted is a copy of a cluster for people to look at: without the secrets that
// belong into files of their own, and with Hidden for every other.
func Redacted(c Cluster) Cluster {
	c = hide(reflect.ValueOf(c)).Interface().(Cluster)
	c.Secret, c.AcceptSecret, c.APIToken = "", "", ""
	c.Spec.Proxy.HTTP, c.Spec.Proxy.HTTPS = hideUserInfo(c.Spec.Proxy.HTTP), hideUserInfo(c.Spec.Proxy.HTTPS)
	return c
}

// urlCredentials also matches in a URL that is invalid because its password is not percent-encoded.
var urlCredentials = regexp.MustCompile(`(?s)^(\w+://)?.*@`)

// hideUserInfo hides the user name too, because some proxies take a token there.
func hideUserInfo(address string) string {
	return urlCredentials.ReplaceAllString(address, "${1}"+Hidden+"@")
}

// RedactedPassword returns the key of a proxy or registry password that is only the placeholder
// from a printed cluster file, or "" if there is none.
func (s Spec) RedactedPassword() string {
	if strings.Contains(s.Proxy.HTTP+s.Proxy.HTTPS, "://"+Hidden+"@") {
		return "spec.proxy"
	}
	for i, r := range s.Registries {
		if r.Password == Hidden {
			return index("spec.registries", i) + ".password"
		}
	}
	return ""
}

// Line writes a value of a cluster file on one line for people to look at, with
// Hidden for secrets.
func Line(v any) string {
	n, err := encode(hide(reflect.ValueOf(v)))
	if err != nil {
		return fmt.Sprint(v)
	}
	flow(n)
	data, err := yaml.Marshal(n)
	if err != nil {
		return fmt.Sprint(v)
	}
	return strings.Join(strings.Fields(string(data)), " ")
}

// flow writes all that is in a node on one line.
func flow(n *yaml.Node) {
	n.Style |= yaml.FlowStyle
	for _, c := range n.Content {
		flow(c)
	}
}

// hide copies a value with all that is in it, secrets hidden.
func hide(v reflect.Value) reflect.Value {
	copied := reflect.New(v.Type()).Elem()
	switch v.Kind() {
	case reflect.Struct:
		copied.Set(v) // unexported fields: netip's
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				copied.Field(i).Set(hide(v.Field(i)))
			}
		}
	case reflect.Slice:
		if v.IsNil() {
			return v
		}
		copied.Set(reflect.MakeSlice(v.Type(), v.Len(), v.Len()))
		for i := range v.Len() {
			copied.Index(i).Set(hide(v.Index(i)))
		}
	case reflect.Map:
		if v.IsNil() {
			return v
		}
		copied.Set(reflect.MakeMap(v.Type()))
		for key, e := range v.Seq2() {
			if text, is := e.Interface().(string); is && text != "" && secretName.MatchString(key.String()) {
				e = reflect.ValueOf(Hidden)
			} else {
				e = hide(e)
			}
			copied.SetMapIndex(key, e)
		}
	case reflect.Interface, reflect.Pointer:
		if v.IsNil() {
			return v
		}
		inner := hide(v.Elem())
		if v.Kind() == reflect.Pointer {
			to := reflect.New(v.Type().Elem())
			to.Elem().Set(inner)
			inner = to
		}
		copied.Set(inner)
	case reflect.String:
		copied.Set(v)
		switch {
		case v.Type() == secretType && v.String() != "":
			copied.SetString(Hidden)
		case strings.Contains(v.String(), "PRIVATE KEY-----"):
			copied.SetString(Hidden)
		}
	default:
		copied.Set(v)
	}
	return copied
}

// hiddenText begins what stands for a text that is not shown.
const hiddenText = Hidden + ": "

// IsHidden says that a text is only what Shown left of one.
func IsHidden(text string) bool { return strings.HasPrefix(text, hiddenText) }

// Shown is Redacted for people who need not know more than what a cluster runs by: of
// the webhook scheme and host are left, of inline manifests size and sha256, and of
// what is laid over containerd's configuration, where registries' credentials may be
// under any key, the keys and what is true or false.
func Shown(c Cluster) Cluster {
	c = Redacted(c)
	if u, err := url.Parse(c.Spec.Report.Webhook); err != nil {
		c.Spec.Report.Webhook = Hidden
	} else if c.Spec.Report.Webhook != "" {
		c.Spec.Report.Webhook = u.Scheme + "://" + u.Host + "/" + Hidden
	}
	for i, a := range c.Spec.Addons {
		if a.Inline != "" {
			c.Spec.Addons[i].Inline = fmt.Sprintf(hiddenText+"%d bytes, sha256 %x", len(a.Inline), sha256.Sum256([]byte(a.Inline)))
		}
	}
	for _, plugin := range c.Spec.Containerd.Extra {
		hideValues(plugin)
	}
	return c
}

// hideValues writes over every text and number in what a YAML document held.
func hideValues(v any) any {
	switch v := v.(type) {
	case bool, nil:
		return v
	case map[string]any:
		for key, e := range v {
			v[key] = hideValues(e)
		}
		return v
	case []any:
		for i, e := range v {
			v[i] = hideValues(e)
		}
		return v
	}
	return Hidden
}

// Secrets are the texts of a cluster that Shown hides.
func Secrets(c Cluster) (secrets []string) {
	shown, all := texts(reflect.ValueOf(Shown(c))), texts(reflect.ValueOf(c))
	// Programs also write credentials on their own, or as the user:password of Basic authentication.
	for _, address := range []string{c.Spec.Proxy.HTTP, c.Spec.Proxy.HTTPS} {
		if u, err := url.Parse(address); err == nil && u.User != nil {
			password, _ := u.User.Password()
			all = append(all, password, u.User.String(), u.User.Username()+":"+password)
		}
	}
	for _, r := range c.Spec.Registries {
		if r.Password != "" {
			all = append(all, r.Username+":"+r.Password.Reveal())
		}
	}
	slices.Sort(shown)
	return slices.DeleteFunc(all, func(text string) bool {
		_, public := slices.BinarySearch(shown, text)
		return text == "" || public
	})
}

func texts(v reflect.Value) (all []string) {
	switch v.Kind() {
	case reflect.String:
		return []string{v.String()}
	case reflect.Struct:
		for i := range v.NumField() {
			all = append(all, texts(v.Field(i))...)
		}
	case reflect.Slice, reflect.Map:
		for _, e := range v.Seq2() {
			all = append(all, texts(e)...)
		}
	case reflect.Interface, reflect.Pointer:
		return texts(v.Elem())
	}
	return all
}

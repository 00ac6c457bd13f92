// Package drift compares YAML documents by their settings, so that formatting and the order of flags,
// volumes and keys make no difference.
package drift

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"gopkg.in/yaml.v3"
)

// Settings maps the path of each setting in a document to its value. The path of a container's flag is
// the flag itself.
type Settings map[string]string

// Parse returns a document's settings. An invalid document has a single setting that says so.
func Parse(document []byte) Settings {
	var root map[string]any
	if yaml.Unmarshal(document, &root) != nil {
		return Settings{"(document)": "invalid YAML"} // the error may quote a secret
	}
	s := Settings{}
	s.add("", root)
	return s
}

func (s Settings) add(path string, value any) {
	switch v := value.(type) {
	case nil:
	case map[string]any:
		for key, e := range v {
			s.add(strings.TrimPrefix(path+"."+key, "."), e)
		}
	case []any:
		s.addList(path, v)
	default:
		text := fmt.Sprint(v)
		if earlier, repeated := s[path]; repeated {
			text = earlier + ", " + text
		}
		s[path] = text
	}
}

func (s Settings) addList(path string, list []any) {
	at := path // where plain words belong: after a flag, they are its value
	for i, e := range list {
		switch v := e.(type) {
		case map[string]any:
			name, named := v["name"].(string)
			if !named {
				name = strconv.Itoa(i)
				if len(v) == 0 { // in an audit rule, this selects the core API group
					s.add(path+"["+name+"]", "{}")
				}
			} else if len(v) > 1 {
				v = maps.Clone(v)
				delete(v, "name")
			}
			s.add(path+"["+name+"]", v)
		case string:
			if strings.HasPrefix(v, "--") {
				at, v, _ = strings.Cut(v, "=")
			}
			s.add(at, v)
		default:
			s.add(at, v)
		}
	}
}

// Changed returns the sorted paths at which s differs from every one of others.
func (s Settings) Changed(others ...Settings) []string {
	all := Settings{}
	for _, o := range append([]Settings{s}, others...) {
		maps.Copy(all, o)
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(path string) bool {
		own, set := s[path]
		return slices.ContainsFunc(others, func(o Settings) bool { v, ok := o[path]; return ok == set && v == own })
	})
}

// Diff returns the lines that turn actual into desired. It omits settings that match one of expected,
// and hides values that may be secret.
func Diff(actual, desired Settings, expected ...Settings) (lines []string) {
	for _, path := range actual.Changed(append([]Settings{desired}, expected...)...) {
		if v, set := actual[path]; set {
			lines = append(lines, "- "+show(path, v))
		}
		if v, set := desired[path]; set {
			lines = append(lines, "+ "+show(path, v))
		}
	}
	return lines
}

var (
	secretPath  = regexp.MustCompile(`(?i)env\[|annotations|(url|http)header|\.(command|args)$|(password|secret|token|credentials?|key)(\]\.value)?$`)
	credentials = regexp.MustCompile(`://[^/\s]*@`)
)

// HideCredentials removes user names and passwords from the URLs in a text.
func HideCredentials(text string) string { return credentials.ReplaceAllString(text, "://REDACTED@") }

func show(path, value string) string {
	if value = HideCredentials(value); secretPath.MatchString(path) {
		value = "REDACTED"
	}
	if strings.HasPrefix(path, "--") {
		return path + "=" + value
	}
	return path + ": " + value
}

package kubeapi

import (
	"errors"
	"net/url"
	"regexp"
	"strconv"
	"strings"
)

// Path is a path of the Kubernetes API. Names that come from others enter one only
// through Object and Where: with "", "." or ".." for a name, the path of an object would
// be that of its whole collection. The zero Path stands for a name that no object can
// have: a call with it fails before it is sent.
type Path struct{ text string }

// constant is a text that stands in the source: no variable of another package is one.
type constant string

// At is a path, with a query or without.
func At(path constant) Path { return Path{string(path)} }

// String is the path as it is sent.
func (p Path) String() string { return p.text }

// ErrInvalidName is the error of a call to the zero Path.
var ErrInvalidName = errors.New("not a valid Kubernetes object name")

// objectName matches the names of all kinds of objects that are used here, among them
// addresses such as 2001:db8::.
var objectName = regexp.MustCompile(`^[a-z0-9]([-a-z0-9.:]{0,251}[a-z0-9:])?$`)

// Object is the path of an object in a collection, or of something below it.
func (p Path) Object(name string) Path {
	if p.text == "" || !objectName.MatchString(name) {
		return Path{}
	}
	return Path{p.text + "/" + name}
}

// Where is the part of a collection whose field has the value, which is a name.
func (p Path) Where(field constant, name string) Path {
	if !objectName.MatchString(name) {
		return Path{}
	}
	return p.with(url.Values{"fieldSelector": {string(field) + "=" + name}})
}

// with adds to the query of a path.
func (p Path) with(query url.Values) Path {
	if p.text == "" {
		return p
	}
	mark := "?"
	if strings.Contains(p.text, mark) {
		mark = "&"
	}
	return Path{p.text + mark + query.Encode()}
}

// page is the place of a part of a collection, from where the last one ended. A version
// asks for a state that is not older: an API server that lags would take its reader back.
func (p Path) page(next, version string, size int) Path {
	query := url.Values{"limit": {strconv.Itoa(size)}}
	switch {
	case next != "":
		query.Set("continue", next)
	case version != "":
		query.Set("resourceVersion", version)
		query.Set("resourceVersionMatch", "NotOlderThan")
	}
	return p.with(query)
}

package cluster

import (
	"bytes"
	"errors"
	"io"
	"net/url"
	"path"
	"regexp"
	"strings"
	"time"

	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/pkg/input"
)

// Addon is a set of Kubernetes manifests. A control plane applies it with server-side apply once
// the API server is available and all preceding add-ons have been applied. Exactly one of `file`,
// `url` and `inline` must be set.
type Addon struct {
	// Name is the name of the add-on. Must be a DNS label and unique in the list.
	Name string `yaml:"name" required:"true" example:"cni"`
	// File is the path of a manifest file. A relative path is resolved against the cluster file's
	// directory, and `userdata render` embeds the content in the user-data, which has a size
	// limit. An absolute path is read from the server image.
	File string `yaml:"file,omitempty"`
	// URL is the URL from which the control planes download the manifests. The host does not need
	// to be trusted, because the sha256 is verified.
	URL string `yaml:"url,omitempty"`
	// SHA256 is the SHA-256 checksum of the file at `url`, as 64 hex digits.
	SHA256 string `yaml:"sha256,omitempty"`
	// Inline contains the manifests as an inline string.
	Inline string `yaml:"inline,omitempty"`
	// Wait lists the conditions that must be met before the next add-on is applied.
	Wait []AddonWait `yaml:"wait,omitempty"`
	// Timeout is how long the manifests can fail to apply, or a `wait` condition can remain unmet, before a problem is reported.
	// muster keeps retrying after the timeout. Default: 5m.
	Timeout time.Duration `yaml:"timeout,omitempty"`
}

// AddonWait specifies a rollout, a status condition or a CRD to wait for.
type AddonWait struct {
	// Rollout is the KIND/NAME of a deployment, daemonset or statefulset whose pods must all be
	// updated and ready.
	Rollout string `yaml:"rollout,omitempty"`
	// Condition is the status condition, such as Available, that must be true for the object named
	// in `of`.
	Condition string `yaml:"condition,omitempty"`
	// Of is the KIND/NAME of the object whose condition is checked.
	Of string `yaml:"of,omitempty"`
	// CRD is the name of a CustomResourceDefinition that must be served.
	CRD string `yaml:"crd,omitempty"`
	// Namespace is the namespace of the object named in `rollout` or `of`.
	Namespace string `yaml:"namespace,omitempty"`
}

// AddonTimeout is the default of Addon.Timeout.
const AddonTimeout = 5 * time.Minute

// addonMax bounds what is read of one add-on's manifests, in bytes.
const addonMax = 16 << 20

var (
	rolloutRef = regexp.MustCompile(`^(deployment|daemonset|statefulset)/[a-z0-9]([a-z0-9.-]{0,251}[a-z0-9])?$`)
	objectRef  = regexp.MustCompile(`^[a-z0-9.-]{1,253}/[a-z0-9]([a-z0-9.-]{0,251}[a-z0-9])?$`)
	crdName    = regexp.MustCompile(`^[a-z0-9-]+(\.[a-z0-9-]+)+$`)
)

// addons checks the list and, where read is given, takes the files beside the
// cluster file into it.
func (v *validator) addons(read func(path string) ([]byte, error)) {
	const at = "spec.addons"
	names := map[string]int{}
	for i := range v.Spec.Addons {
		a, p := &v.Spec.Addons[i], index(at, i)
		if j, twice := names[a.Name]; !twice {
			names[a.Name] = i
		} else if a.Name != "" {
			v.errorf(p+".name", renamed(a.Name, i), "%q is already used by element %d", abbreviate(a.Name), j)
		}
		v.name(p+".name", a.Name)
		v.addonSource(p, *a)
		if a.File != "" && !path.IsAbs(a.File) {
			v.embed(p+".file", a, read)
		} else if a.Inline != "" {
			a.Inline = v.manifests(p+".inline", a.Inline)
		}
		for j, w := range a.Wait {
			v.addonWait(index(p+".wait", j), w)
		}
		if _, given := v.values[p+".timeout"]; given && a.Timeout < time.Second {
			v.errorf(p+".timeout", "use 1s, or remove it for the default of 5m", "invalid timeout %s: must be at least 1s", a.Timeout)
		}
	}
	v.podNetwork()
}

func (v *validator) addonSource(p string, a Addon) {
	switch given := keysSet(map[string]bool{"file": a.File != "", "url": a.URL != "", "inline": a.Inline != ""}); {
	case len(given) > 1:
		v.errorf(p, keepOne(p, given), "only one manifest source may be specified")
	case len(given) == 0 && v.fine(p+".file", p+".url", p+".inline"):
		v.errorf(p, "set "+p+".file: "+or(nearLabel(a.Name), "manifests")+".yaml, or set inline, or url and sha256", "no manifest source is specified")
	case a.URL == "" && a.SHA256 != "":
		v.errorf(p+".sha256", "remove it", "may only be set together with url")
	case a.URL != "":
		if u, err := url.Parse(a.URL); err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
			v.errorf(p+".url", use(nearURL(a.URL, "https", "http"), "for example https://mirror.example.net/calico.yaml"), "%q is not a valid http or https URL", abbreviate(a.URL))
		} else if u.User != nil {
			v.errorf(p+".url", withoutCredentials(a.URL), "must not contain credentials, because user-data is not confidential")
		}
		compute := "compute it with `curl -sL " + or(nearURL(a.URL, "https", "http"), "URL") + " | sha256sum`"
		if strings.ContainsAny(a.URL, "?@&;*![") { // the command would need quotes, or repeat a secret
			compute = "compute it with `curl -sL URL | sha256sum`"
		}
		if a.SHA256 == "" {
			v.missing(p+".sha256", compute+"; without a checksum, a mirror could run arbitrary code in the cluster")
		} else if !isHex(a.SHA256, 64) {
			v.errorf(p+".sha256", use(nearHex(a.SHA256, 64), compute), "%q is not a valid sha256: must be 64 lower-case hex digits", abbreviate(a.SHA256))
		}
	}
}

// embed makes a file beside the cluster file part of it.
func (v *validator) embed(p string, a *Addon, read func(string) ([]byte, error)) {
	if read == nil {
		v.errorf(p, "run `userdata render` to embed it, or use an absolute path in the server image", "%q is relative to the original cluster file and was not embedded in this copy", abbreviate(a.File))
		return
	}
	if v.included > maxIncluded {
		return // reported at the file that exceeded the limit
	}
	data, err := read(a.File)
	switch {
	case errors.Is(err, input.ErrTooLarge):
		v.errorf(p, "use url and sha256", "%v", err)
	case err != nil:
		v.errorf(p, "use a path relative to the cluster file", "cannot read the file: %v", err)
	case len(data) > addonMax:
		v.errorf(p, "use url and sha256", "%q is %d bytes, which exceeds the limit of %d", a.File, len(data), addonMax)
	case v.include(p, data):
		a.File, a.Inline = "", v.manifests(p, string(Text(data)))
	}
}

// manifests checks that text is one Kubernetes object or more, and returns it as every
// reader of YAML takes it.
func (v *validator) manifests(p, text string) string {
	if IsHidden(text) {
		v.warnf(p, "restore the manifests before rendering", "is a placeholder for manifests that were redacted when this cluster file was printed")
		return text
	}
	const elsewhere = "render templates first; for details, run kubectl apply --dry-run=client -f FILE"
	masked, masks := mask([]byte(text))
	dec := yaml.NewDecoder(bytes.NewReader(masked))
	objects := 0
	for n := 1; ; n++ {
		var doc yaml.Node
		err := dec.Decode(&doc)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			at, message, hint := v.mistake(masked)
			if strings.Contains(text, "{{") {
				hint = elsewhere
			}
			v.errorf(p, hint, "line %d of the manifests: %s", at.line, message)
			return text
		}
		if wrong := append(masks.unmask(&doc), masks.stopping()...); len(wrong) > 0 {
			message, hint := wrong[0].wrong(false)
			v.errorf(p, hint, "line %d of the manifests: %s", wrong[0].at.line, message)
			return text
		}
		if doc.Content[0].Tag == "!!null" {
			continue // a comment between two `---`
		}
		var o struct {
			APIVersion string `yaml:"apiVersion"`
			Kind       string
			Metadata   struct{ Name string }
		}
		if doc.Content[0].Kind != yaml.MappingNode {
			err = errors.New("expected a mapping, got " + describe(doc.Content[0]))
		} else {
			prune(&doc, "apiVersion", "kind", "metadata", "name")
			err = doc.Decode(&o)
		}
		if err != nil {
			said := strings.Join(strings.Fields(strings.TrimPrefix(strings.TrimPrefix(err.Error(), "yaml: "), "unmarshal errors:")), " ")
			v.errorf(p, elsewhere, "document %d is not a Kubernetes object: %s", n, said)
			return text
		}
		if o.APIVersion == "" || o.Kind == "" || o.Metadata.Name == "" && !strings.HasSuffix(o.Kind, "List") {
			v.errorf(p, "give every object an apiVersion, a kind and a metadata.name", "document %d is not a Kubernetes object: apiVersion %q, kind %q, metadata.name %q", n, o.APIVersion, o.Kind, o.Metadata.Name)
			return text
		}
		objects++
	}
	if objects == 0 {
		v.errorf(p, "add Kubernetes objects, separated by `---`", "contains no objects")
	}
	return masks.uncommented(masked)
}

func (v *validator) addonWait(p string, w AddonWait) {
	given := 0
	for _, is := range []bool{w.Rollout != "", w.Condition != "" || w.Of != "", w.CRD != ""} {
		if is {
			given++
		}
	}
	switch {
	case given != 1:
		v.errorf(p, "remove it, or give each element either rollout, condition with of, or crd", "has %d conditions, expected exactly one", given)
	case w.Rollout != "" && !rolloutRef.MatchString(w.Rollout):
		v.errorf(p+".rollout", use(nearObject(w.Rollout, rolloutRef, "deployment", "daemonset", "statefulset"), "for example daemonset/calico-node"), "%q must have the form deployment/NAME, daemonset/NAME or statefulset/NAME", abbreviate(w.Rollout))
	case w.Of != "" && w.Condition == "":
		v.missing(p+".condition", "for example condition: Available")
	case w.Condition != "" && !objectRef.MatchString(w.Of):
		v.errorf(p+".of", use(nearObject(w.Of, objectRef), "for example deployment/tigera-operator"), "%q must have the form KIND/NAME", abbreviate(w.Of))
	case w.CRD != "" && !crdName.MatchString(w.CRD):
		v.errorf(p+".crd", use(keepIf(crdName.MatchString, nearDomain(path.Base(w.CRD))), "for example ippools.crd.projectcalico.org"), "%q is not a valid CRD name", abbreviate(w.CRD))
	case w.CRD != "" && w.Namespace != "":
		v.errorf(p+".namespace", "remove it", "CRDs are not namespaced")
	}
	v.name(p+".namespace", w.Namespace)
}

// nearObject corrects KIND/NAME. Without a kind, it assumes a deployment.
func nearObject(text string, form *regexp.Regexp, kinds ...string) string {
	kind, name, ok := strings.Cut(strings.Replace(bare(text), " ", "/", 1), "/")
	if !ok {
		kind, name = "deployment", kind
	}
	return keepIf(form.MatchString, or(nearest(kind, kinds), nearDomain(kind))+"/"+nearDomain(path.Base(name)))
}

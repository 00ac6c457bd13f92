package cluster

import (
	"fmt"
	"net/url"
	"strings"
)

// mirrorEntries checks that a registry's mirrors get the path and the credentials meant for them.
func (v *validator) mirrorEntries() {
	entries := map[string]int{}
	for i, r := range v.Spec.Registries {
		entries[r.Name] = i
	}
	for i, r := range v.Spec.Registries {
		for j, mirror := range r.Mirrors {
			at := fmt.Sprintf("spec.registries[%d].mirrors[%d]", i, j)
			u, err := url.Parse(mirror)
			if err != nil {
				continue
			}
			// Nexus and Artifactory serve the API below a longer prefix. A single segment is a project.
			if project := strings.Trim(u.Path, "/"); project != "" && project != "v2" && !strings.Contains(project, "/") {
				fixed := url.URL{Scheme: u.Scheme, Host: u.Host, Path: "/v2/" + project}
				v.warnf(at, fmt.Sprintf("use %s; if the current path is right, append /v2 to it", &fixed),
					"containerd appends /v2 to this path, but Harbor and similar registries expect /v2 before the project, so pulls would bypass the mirror")
			}
			if _, own := entries[u.Host]; own {
				continue
			}
			add := fmt.Sprintf("set %s: {name: %q}; add the mirror's own ca, username and passwordFile there, if it needs any", index("spec.registries", len(v.Spec.Registries)), u.Host)
			if n, similar := entries[u.Hostname()]; similar && n != i && v.Spec.Registries[n].hasAccess() {
				v.warnf(at, fmt.Sprintf("set spec.registries[%d].name: %q", n, u.Host), "does not use the CA or credentials of the entry for %s, because that name lacks the port", u.Hostname())
			} else if r.hasAccess() {
				v.warnf(at, add, "is contacted without the CA or credentials of this entry, which apply only to %s itself", r.Name)
			}
		}
	}
}

func (r Registry) hasAccess() bool { return r.Username != "" || r.CA != "" }

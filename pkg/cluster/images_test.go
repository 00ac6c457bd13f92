package cluster

import (
	"strings"
	"testing"
)

func TestImagesIn(t *testing.T) {
	for manifests, want := range map[string]string{
		"spec: {template: {spec: {initContainers: [{image: a}], containers: [{name: image, image: b}]}}}": "a b",
		"items: [{spec: {containers: [{image: a}]}}]\n---\n---\nspec: {containers: [{image: b}]}":         "a b",
		"containers: [{image: &same a}, {image: *same}]":                                                  "a a",
		// A CRD's schema, and what only looks like a container.
		"properties: {containers: {items: {properties: {image: {type: string}}}}}": "",
		"data: {image: a}\nspec: {containers: [{env: [{image: b}]}]}":              "",
	} {
		var got []string
		for _, i := range (Addon{}).ImagesIn(manifests) {
			got = append(got, i.Name)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: %q, want %q", manifests, got, want)
		}
	}
}

func TestArchiveOf(t *testing.T) {
	for mirrors, want := range map[string]string{
		"":                               "file:///var/cache/muster/images-",
		"publishers http://10.0.0.5/all": "http://10.0.0.5/all/images-",
	} {
		a := Spec{Artifacts: Artifacts{Mirrors: strings.Fields(mirrors)}}.ArchiveOf([]LockedImage{{Name: "a"}})
		if len(a.URLs) != 1 || !strings.HasPrefix(a.URLs[0], want) {
			t.Errorf("mirrors %q: %q, want one URL that begins with %s", mirrors, a.URLs, want)
		}
	}
}

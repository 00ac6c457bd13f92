package main

import (
	"fmt"
	"strings"
	"unicode"

	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/name"
)

// hardwareID returns a hardware ID in lower case, and other text unchanged. It refuses a DMI UUID,
// because the ID is a hash whose source depends on the cluster file.
func hardwareID(text string) (string, error) {
	if id, err := device.HW(device.SourceAuto, device.Hardware{UUID: text}, ""); err == nil {
		return "", fmt.Errorf("%s is a UUID, not a hardware ID: use %s; this is the hardware ID for that DMI UUID, unless spec.identity.source is mac or metadata (see the hw field of bootstrap status -o json)", lower(text), id)
	}
	if name.CheckHardware(lower(text)) == nil {
		return lower(text), nil
	}
	return text, nil
}

// nodeNames splits a list of node names, which are always in lower case.
func nodeNames(list string) []string {
	return strings.FieldsFunc(lower(list), func(r rune) bool { return unicode.IsSpace(r) || r == ',' || r == ';' })
}

func lower(text string) string { return strings.ToLower(strings.TrimSpace(text)) }

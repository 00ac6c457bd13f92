package main

import (
	"runtime"
	"testing"
)

func TestDefaultAgent(t *testing.T) {
	for _, tt := range []struct {
		release, flag, from, arch string
	}{
		{"v0.1.0", "", "release", ""},
		{"v0.1.0", "arm64", "release", "arm64"},
		{"", "", "local", runtime.GOARCH},
		{"", "arm64", "local", "arm64"},
	} {
		asRelease(t, tt.release)
		if from, arch := defaultAgent(tt.flag); from != tt.from || arch != tt.arch {
			t.Errorf("%+v: got %q, %q", tt, from, arch)
		}
	}
}

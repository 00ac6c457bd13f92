package main

import (
	"runtime"
	"testing"
)

func TestDefaultAgent(t *testing.T) {
	for _, tt := range []struct {
		release          bool
		flag, from, arch string
	}{
		{true, "", "release", ""},
		{true, "arm64", "release", "arm64"},
		{false, "", "local", runtime.GOARCH},
		{false, "arm64", "local", "arm64"},
	} {
		if from, arch := defaultAgent(tt.release, tt.flag); from != tt.from || arch != tt.arch {
			t.Errorf("%+v: got %q, %q", tt, from, arch)
		}
	}
}

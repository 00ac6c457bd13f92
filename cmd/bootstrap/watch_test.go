package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/diagnosis"
	"github.com/mustermetal/muster/pkg/member"
)

func TestFrameFitsAConsole(t *testing.T) {
	var list serverList
	for i := range 100 {
		list.Servers = append(list.Servers, serverStatus(fmt.Sprint("w", i), "10.99.14.9", member.Worker, member.Ready, time.Hour, decreed("sealed")))
		list.Causes = append(list.Causes, diagnosis.Cause{Text: strings.Repeat("ä long\x1b[2J ", 30) + strings.Repeat("x", 100)})
	}
	list.Servers[70].Phase, list.Servers[70].Waiting = member.Waiting, strings.Repeat("something\n", 20)
	got := strings.Split(strings.TrimSuffix(frame(list), "\n"), "\n")
	for _, line := range got {
		if len([]rune(line)) > 80 || strings.Contains(line, "\x1b") {
			t.Errorf("%q", line)
		}
	}
	if text := strings.Join(got, "\n"); len(got) > 22 || !strings.Contains(text, "WAITING FOR\nw70 ") || !strings.Contains(text, "99 of 100 servers are ready; ") {
		t.Error(text)
	}
}

func TestWatchAndTimelineExitCodes(t *testing.T) {
	at := func(name string) string {
		return agentAt(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/v1/histories" {
				_ = json.NewEncoder(w).Encode([]member.History{{Name: "cp1", Marks: []member.Mark{{At: time.Now().Add(-time.Minute), Doing: "initialising"}}}})
				return
			}
			_ = json.NewEncoder(w).Encode(serverList{Version: statusVersion, Servers: situations()[name]})
		})
	}
	for _, c := range []struct {
		line, socket string
		code         int
		says         string
	}{
		{"status --watch --timeout 1m", at("ready"), 0, "2 of 2 servers are ready"},
		{"status --watch --timeout 1ms", at("joining"), 1, "1 of 3 servers are ready"},
		{"status --watch --timeout 1ms", "/nowhere", 69, "is not responding"},
		{"status --timeout 1m", at("ready"), 64, "requires --watch"},
		{"status --watch --wide", at("ready"), 64, "cannot be combined"},
		{"status --watch -o json", at("ready"), 64, "cannot be combined"},
		{"timeline --list", at("ready"), 0, "1  formation, "},
		{"timeline formation --svg", at("ready"), 0, "<svg"},
		{"timeline 1 -o json", at("ready"), 0, `"critical": true`},
		{"timeline upgrade", at("ready"), 1, `episode "upgrade" not found`},
		{"report", at("joining"), 0, "holds 147.75.194.92"},
	} {
		if code, out, talk := bootstrapRun(t, append(strings.Fields(c.line), "--socket", c.socket)...); code != c.code || !strings.Contains(out+talk, c.says) {
			t.Errorf("%s: exit code %d\n%s%s", c.line, code, out, talk)
		}
	}
}

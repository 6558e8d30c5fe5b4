package main

import (
	"strings"
	"testing"
	"time"

	"orch/scripts/test/chaos"
)

func TestParseArgs(t *testing.T) {
	all := len(chaos.Cases())
	for _, c := range []struct {
		args    []string
		cases   int
		seed    uint64 // 0 matches any seed
		soak    time.Duration
		wantErr string
	}{
		{args: []string{"-case", "", "-seed", ""}, cases: all},
		{args: []string{"-case", "leader-killed", "-seed", " 7\r"}, cases: 1, seed: 7},
		{args: []string{"-case", "leader-killed, leader-lost"}, cases: 2},
		{args: []string{"-hours", "0.5", "-seed", "7"}, cases: all, seed: 7, soak: 30 * time.Minute},
		{args: []string{"-case", "leader"}, wantErr: `unknown case "leader"; expected one of leader-killed, `},
		{args: []string{"-runs", "3", "-profile", "LAN "}, cases: 15},
		{args: []string{"-runs", "3", "-case", "timed-kill"}, cases: 3},
		{args: []string{"-runs", "3", "-case", "kill"}, wantErr: "CASE=kill: expected one of timed-kill, "},
		{args: []string{"-runs", "0"}, wantErr: "RUNS=0: expected an integer from 1"},
		{args: []string{"-profile", "fast"}, wantErr: "PROFILE=fast: expected lan or cloud"},
		{args: []string{"-seed", "-7"}, wantErr: "SEED=-7: expected a non-negative integer"},
		{args: []string{"-hours", "0"}, wantErr: "HOURS=0: expected a number above 0"},
		{args: []string{"-hours", "NaN"}, wantErr: "HOURS=NaN"},
		{args: []string{"leader-killed"}, wantErr: "usage: make chaos"},
	} {
		o, err := parseArgs(c.args)
		if c.wantErr != "" {
			if err == nil || !strings.Contains(err.Error(), c.wantErr) {
				t.Errorf("%q: %v, want %q", c.args, err, c.wantErr)
			}
			continue
		}
		if err != nil || len(o.cases) != c.cases || c.seed != 0 && o.seed != c.seed || o.soakDuration != c.soak {
			t.Errorf("%q: %d cases, seed %d, %s, %v", c.args, len(o.cases), o.seed, o.soakDuration, err)
		}
	}
}

func TestListDescribesAllCases(t *testing.T) {
	var out strings.Builder
	if err := run(t.Context(), []string{"-list"}, &out); err != nil {
		t.Fatal(err)
	}
	for _, c := range chaos.Cases() {
		if want := c.Name + ": " + c.Description + "\n"; !strings.Contains(out.String(), want) {
			t.Errorf("the list lacks %q", want)
		}
	}
	if want := "leader-killed: orchd is killed\n    also checks: another node becomes leader; "; !strings.HasPrefix(out.String(), want) {
		t.Errorf("the list begins with %.100q, want %q", &out, want)
	}
}

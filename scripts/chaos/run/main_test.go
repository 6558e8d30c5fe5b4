package main

import (
	"strings"
	"testing"
	"time"

	"orch/scripts/chaos"
)

func TestParseArgs(t *testing.T) {
	all := len(chaos.Cases())
	for _, c := range []struct {
		args  []string
		cases int
		seed  uint64 // 0 matches any seed
		ends  time.Duration
		fault string
	}{
		{args: []string{"-case", "", "-seed", ""}, cases: all},
		{args: []string{"-case", "leader-killed", "-seed", " 7\r"}, cases: 1, seed: 7},
		{args: []string{"-case", "leader-killed, leader-lost"}, cases: 2},
		{args: []string{"-hours", "0.5", "-seed", "7"}, cases: all, seed: 7, ends: 30 * time.Minute},
		{args: []string{"-case", "leader"}, fault: `unknown case "leader"; expected one of leader-killed, `},
		{args: []string{"-runs", "3", "-profile", "LAN "}, cases: 15},
		{args: []string{"-runs", "3", "-case", "timed-kill"}, cases: 3},
		{args: []string{"-runs", "3", "-case", "kill"}, fault: "CASE=kill: expected one of timed-kill, "},
		{args: []string{"-runs", "0"}, fault: "RUNS=0: expected an integer from 1"},
		{args: []string{"-profile", "fast"}, fault: "PROFILE=fast: expected lan or cloud"},
		{args: []string{"-seed", "-7"}, fault: "SEED=-7: expected a non-negative integer"},
		{args: []string{"-hours", "0"}, fault: "HOURS=0: expected a number above 0"},
		{args: []string{"-hours", "NaN"}, fault: "HOURS=NaN"},
		{args: []string{"leader-killed"}, fault: "usage: make chaos"},
	} {
		o, err := parseArgs(c.args)
		if c.fault != "" {
			if err == nil || !strings.Contains(err.Error(), c.fault) {
				t.Errorf("%q: %v, want %q", c.args, err, c.fault)
			}
			continue
		}
		if err != nil || len(o.cases) != c.cases || c.seed != 0 && o.seed != c.seed || o.soakDuration != c.ends {
			t.Errorf("%q: %d cases, seed %d, %s, %v", c.args, len(o.cases), o.seed, o.soakDuration, err)
		}
	}
}

package main

import (
	"slices"
	"strings"
	"testing"
)

func TestFlagsSelectLines(t *testing.T) {
	for args, want := range map[string][]string{
		"-case peak":                   {"gunicorn tree", "gunicorn nginx", "gunicorn haproxy", "gunicorn tree"},
		"-case slow-api -against 1a2b": {"frontend tree", "frontend release", "frontend nginx", "frontend haproxy"},
		"-case overload-curl-limit":    {"gunicorn tree", "php tree"},
		"-case one-slow -proxy nginx":  {"gunicorn nginx"},

		"-case one-slow -proxy nginx -server php":                     {"php nginx"},
		"-case one-slow -proxy nginx -server p -peers-on-all-servers": {"puma nginx", "php nginx"},
	} {
		cfg, err := parseFlags(strings.Fields(args))
		if err != nil {
			t.Fatal(err)
		}

		_, trials := planTrials(cfg)
		var got []string
		for _, tr := range trials {
			got = append(got, tr.server+" "+tr.proxy.name)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: lines = %q, want %q", args, got, want)
		}
	}
}

func TestReleaseNeedsItsCommit(t *testing.T) {
	if _, err := parseFlags([]string{"-proxy", "release"}); err == nil {
		t.Error("-proxy release without -against is accepted, want an error")
	}
}

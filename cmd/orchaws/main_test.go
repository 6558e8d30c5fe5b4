package main

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestSettingsFromFlagsAndFile checks that flags override the file, and that every command reports
// invalid settings before making any request.
func TestSettingsFromFlagsAndFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "aws.yaml")
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("notices: s3://n?region=eu-west-1\nsnapshots: s3://s?region=eu-west-1\n")
	s := defaultSettings()
	s.File, s.Snapshots = file, "/backups"
	if err := s.loadAndValidate(true); err != nil || s.Notices != "s3://n?region=eu-west-1" || s.Snapshots != "/backups" ||
		s.region != "eu-west-1" {
		t.Errorf("settings = %+v, %v; want notices from the file and snapshots from the flag", s, err)
	}
	for _, c := range []struct {
		text string
		args []string
		want []string
	}{
		{"", nil, []string{"--notices is required: name the bucket", "notices: s3://BUCKET?region=REGION"}},
		{"notice: x\n", nil, []string{"--config " + file, "notice"}},
		{"notices: n\nsnapshots: s\n", []string{"--patience=1s"}, []string{
			`--notices "n": expected s3://BUCKET?region=REGION`, `--snapshots "s"`, "--patience 1s: must be at least 40s",
		}},
		{"", []string{"--config=" + file + ".not"}, []string{"--config: open", "no such file"}},
	} {
		write(c.text)
		for _, command := range []string{"", "restore"} {
			args := append([]string{"--config=" + file}, c.args...)
			if command != "" {
				args = append([]string{command}, args...)
			}
			err := run(t.Context(), args, io.Discard, io.Discard)
			for _, want := range c.want {
				if err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("%q with %q: %v; want %q", args, c.text, err, want)
				}
			}
		}
	}
}

// TestMoveClusterDataAsideKeepsNodeFiles checks that volumes, the node key and previously moved
// data stay in place.
func TestMoveClusterDataAsideKeepsNodeFiles(t *testing.T) {
	dir := t.TempDir()
	wantKept := []string{"left-12345678-1", "lock", "node.key", "set-aside-1", "volumes"}
	wantMoved := []string{"ca.crt", "cluster.key", "gossip.keys", "node.crt", "node.json", "raft.db", "snapshots", "view.snap"}
	for _, name := range append(slices.Clone(wantKept), wantMoved...) {
		if err := os.Mkdir(filepath.Join(dir, name), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	to, err := moveClusterDataAside(dir)
	if err != nil {
		t.Fatal(err)
	}
	names := func(dir string) (all []string) {
		entries, err := os.ReadDir(dir)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range entries {
			if e.Name() != filepath.Base(to) {
				all = append(all, e.Name())
			}
		}
		return all
	}
	if left, moved := names(dir), names(to); !slices.Equal(left, wantKept) || !slices.Equal(moved, wantMoved) {
		t.Errorf("kept %q, moved %q", left, moved)
	}
}

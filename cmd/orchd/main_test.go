package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestInvalidFlagsAreNamed(t *testing.T) {
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{"--engine", "podman"}, `--engine "podman"`},
		{[]string{"--api-addr", "0.0.0.0:7480"}, "--api-addr"},
		{[]string{"--raft-addr", "192.0.2.1"}, "--raft-addr"},
		{[]string{"--profile", "moon", "--node-id", "N"}, "--node-id"},
		{[]string{"--log-level", "loud"}, "--log-level"},
		{[]string{"--log-format", "xml"}, "--log-format"},
		{[]string{"serve"}, "unknown command"},
	} {
		var out bytes.Buffer
		err := run(t.Context(), append(c.args, "--data-dir", t.TempDir()), &out, &out)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v: %v, want %q", c.args, err, c.want)
		}
	}
}

func TestVersion(t *testing.T) {
	var out bytes.Buffer
	if err := run(t.Context(), []string{"version"}, &out, &out); err != nil || strings.TrimSpace(out.String()) != version {
		t.Errorf("version printed %q, %v; want %q", out.String(), err, version)
	}
}

func TestPurgeReadsNodeIDFromDataDir(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	dir := filepath.Join(t.TempDir(), "data")
	purge := func(args ...string) (string, error) {
		var out bytes.Buffer
		err := run(t.Context(), append(args, "purge", "--engine", "process", "--process-image", "acts=/bin/true", "--data-dir", dir), &out, &out)
		return out.String(), err
	}
	if out, err := purge(); err != nil || !strings.Contains(out, "nothing was removed") {
		t.Errorf("without a node: purge = %q, %v; want nothing removed", out, err)
	}
	if err := os.WriteFile(filepath.Join(dir, "node.json"), []byte(`{"cluster_id": "c", "node_id": "n7"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := purge(); err != nil || out != "removed 0 containers of node n7\n" {
		t.Errorf("purge = %q, %v; want node n7", out, err)
	}
	if out, err := purge("--node-id", "n8"); err == nil || !strings.Contains(err.Error(), "--node-id n7") {
		t.Errorf("with another --node-id: purge = %q, %v; want an error", out, err)
	}
}

func TestStoredNodeIDWinsOverHostName(t *testing.T) {
	dir := t.TempDir()
	identity := `{"cluster_id": "c", "node_id": "Not Valid"}` // so that orchd names it, and starts nothing
	if err := os.WriteFile(filepath.Join(dir, "node.json"), []byte(identity), 0o600); err != nil {
		t.Fatal(err)
	}
	for flag, want := range map[string]string{"--log-level=info": "Not Valid", "--node-id=From Flag": "From Flag"} {
		var out bytes.Buffer
		err := run(t.Context(), []string{"--data-dir", dir, "--profile", "none", flag}, &out, &out)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error = %v, want it to name the ID %q", flag, err, want)
		}
	}
}

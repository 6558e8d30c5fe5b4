package connection

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"orch/cmd/orchctl/cli/ssh"
)

func TestUnreachableNodeIsExplainedByItsUnit(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	for name, script := range map[string]string{
		"ssh":        `[ "$STATE" ] && exec sh`,
		"systemctl":  `[ "$1" = -q ] || echo "$STATE"`,
		"journalctl": `echo 'orchd: port 80 is in use'; echo 'Failed to start orchd.service'`,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script), 0o700); err != nil {
			t.Fatal(err)
		}
	}

	b := Bundle{SSH: map[string]ssh.Route{"n1:7480": {Target: "root@n1"}}}
	b.Addrs = []string{"n1:7480"}
	for state, want := range map[string]string{
		"activating": "not running on root@n1: it exited with: port 80 is in use",
		"inactive":   "systemctl start orchd",
		"active":     "new addresses",
		"":           "new addresses",
	} {
		t.Setenv("STATE", state)
		if got := b.unreachableAdvice(t.Context(), io.EOF); !strings.Contains(got, want) {
			t.Errorf("advice for a unit that is %q = %q, want %q", state, got, want)
		}
	}
}

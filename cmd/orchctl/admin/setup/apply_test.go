package setup

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestRemoteTimeoutSuitsAnOlderOrchctl(t *testing.T) {
	replaceSSH(t, `eval "${@: -1}"`)
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "orchctl"), []byte("#!/bin/bash\necho \"$*\" >&2; exit 1\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	m := newMember(t, 1, "1", "1")
	m.clusterID = ""
	r := &runner{cfg: Config{Progress: io.Discard, Wait: 72 * time.Hour}, machines: []*machine{m}}
	if err := r.formCluster(t.Context(), plan{}); err == nil || !strings.Contains(err.Error(), "init --timeout=72h0m0s") {
		t.Errorf("error = %v, want that of init with a timeout in hours", err)
	}
}

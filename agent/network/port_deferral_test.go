package network

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"orch/agent/cluster/datadir"
)

func TestDeferralOutlivesAFailedOpening(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, datadir.DeferPortsFile), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	err := LoadPortDeferral(dir).End(func() error { return nil }, func() error { return syscall.EADDRINUSE })
	if !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("End = %v, want the error of opening", err)
	}
	if !LoadPortDeferral(dir).Active() {
		t.Error("the next start would take the ports")
	}
}

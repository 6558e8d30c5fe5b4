package agent

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"orch/agent/datadir"
	"orch/scripts/testutil"
)

// Running the reset on one node too many must lose nothing.
func TestResetStateNeedsALeader(t *testing.T) {
	testutil.SlowTier(t)
	all := startCluster(t, "n1", "n2", "n3")
	damaged := all[2]
	damaged.stop()
	all[1].stop()
	identity := filepath.Join(damaged.cfg.DataDir, datadir.IdentityFile)
	if _, _, err := ResetState(t.Context(), damaged.cfg); err == nil || !strings.Contains(err.Error(), "nothing was changed") {
		t.Errorf("reset without a quorum: error = %v, want a refusal", err)
	}
	if _, err := os.Stat(identity); err != nil {
		t.Error(err)
	}
	all[1].start()
	backupDir, via, err := ResetState(t.Context(), damaged.cfg)
	if err != nil || via != all[0].cfg.APIAddr && via != all[1].cfg.APIAddr {
		t.Fatalf("via = %q, error = %v; want the address of n1 or n2", via, err)
	}
	if _, err := os.Stat(filepath.Join(backupDir, datadir.IdentityFile)); err != nil {
		t.Error(err)
	}
	damaged.start()
	token, err := all[0].JoinToken(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := damaged.Join(t.Context(), via, token.Token); err != nil {
		t.Errorf("rejoin with the old key: %v", err)
	}
}

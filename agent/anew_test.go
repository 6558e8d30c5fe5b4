package agent

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestResetStateNeedsALeader: whoever types it on one node too many loses nothing.
func TestResetStateNeedsALeader(t *testing.T) {
	all := startCluster(t, "n1", "n2", "n3")
	hit := all[2]
	hit.stop()
	all[1].stop()
	identity := filepath.Join(hit.cfg.DataDir, IdentityFile)
	if _, _, err := Anew(t.Context(), hit.cfg); err == nil || !strings.Contains(err.Error(), "nothing was changed") {
		t.Errorf("one of three nodes is left, and this one gives its data up: %v", err)
	}
	if _, err := os.Stat(identity); err != nil {
		t.Error(err)
	}
	all[1].start()
	aside, via, err := Anew(t.Context(), hit.cfg)
	if err != nil || via != all[0].cfg.APIAddr && via != all[1].cfg.APIAddr {
		t.Fatalf("by %q: %v", via, err)
	}
	if _, err := os.Stat(filepath.Join(aside, IdentityFile)); err != nil {
		t.Error(err)
	}
	hit.start()
	token, err := all[0].JoinToken(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := hit.Join(t.Context(), via, token.Token); err != nil {
		t.Errorf("it is not known by its key any more: %v", err)
	}
}

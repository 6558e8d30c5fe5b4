package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/scripts/testutil"
)

func TestCloneIsReportedUntilTheOriginalReturns(t *testing.T) {
	testutil.SlowTier(t)
	t.Parallel()
	nodes := startCluster(t, "n1", "n2", "n3")
	owner, other := nodes[0], nodes[1]
	owner.importOneFile("db")
	const marker = "volumes/.markers/db"
	var older []byte
	owner.waitFor("the volume is counted", func(context.Context) error {
		older, _ = os.ReadFile(filepath.Join(owner.cfg.DataDir, marker))
		return unless(strings.Contains(string(older), `"number":1,`))
	})
	owner.stop()
	clone := startNode(t, "n1", nextLoopback(), func(c *Config) {
		out, err := exec.Command("cp", "-a", owner.cfg.DataDir, c.DataDir).CombinedOutput()
		if err := errors.Join(err, os.WriteFile(filepath.Join(c.DataDir, marker), older, 0o600)); err != nil {
			t.Fatalf("copy the data directory: %v: %s", err, out)
		}
	})
	other.timeout = 3 * testTimeout // gossip keeps the last address for a while
	other.waitFor("the status has the cause and the ways out", func(ctx context.Context) error {
		s, err := other.Status(ctx)
		text := fmt.Sprint(s.Impaired)
		for _, want := range []string{"db went back in time on n1", "newer directory", "restore db", "accept db"} {
			if !strings.Contains(text, want) {
				return fmt.Errorf("impaired = %s, %v; want %q", text, err, want)
			}
		}
		return nil
	})
	clone.stop()
	owner.start()
	other.waitFor("the volume is ready", func(ctx context.Context) error {
		list, err := other.Volumes(ctx, false)
		return errors.Join(err, unless(len(list) == 1 && list[0].Status == api.VolumeReady))
	})
}

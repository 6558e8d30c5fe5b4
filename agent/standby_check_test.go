package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
)

// addCheckedVolume returns the path of the only file in the standby copy, once that was found whole.
func addCheckedVolume(t *testing.T, owner, standby *testNode) string {
	owner.addBackedUpVolume()
	owner.waitFor("the first copy is checked without a request", func(ctx context.Context) error {
		list, err := owner.Verifications(ctx, "db")
		if err != nil || list[0].Ended == 0 || list[0].Failure != "" {
			return fmt.Errorf("verifications = %+v, %v", list, err)
		}
		return nil
	})
	files, _ := filepath.Glob(filepath.Join(standby.cfg.VolumeDir, ".standby/*/*/db/?/db/file"))
	if len(files) != 1 {
		t.Fatalf("files in the standby copy = %q, want one", files)
	}
	return files[0]
}

func (tn *testNode) waitForStandbyDamage(want int) {
	tn.t.Helper()
	tn.waitFor(fmt.Sprintf("status shows %d damaged copies", want), func(ctx context.Context) error {
		status, err := tn.Status(ctx)
		damage := slices.DeleteFunc(status.Impaired, func(i api.Impairment) bool { return i.Subject != "db/check" })
		if len(damage) != want {
			return fmt.Errorf("impairments = %+v, %v", damage, err)
		}
		return err
	})
}

func TestDamagedStandbyCopyIsRefusedAndRepaired(t *testing.T) {
	t.Parallel()
	for _, ids := range [][]string{{"n1"}, {"n1", "n2"}} {
		t.Run(strings.Join(ids, ","), func(t *testing.T) {
			t.Parallel()
			nodes := startCluster(t, ids...)
			standby, owner := nodes[0], nodes[len(nodes)-1]
			file := addCheckedVolume(t, owner, standby)
			if err := os.WriteFile(file, []byte("rot"), 0); err != nil {
				t.Fatal(err)
			}
			const damage = `the standby copy of db on n1 is damaged: "file"`

			r := owner.restoreVolume(api.RestoreRequest{})
			if r.Phase != fsm.RestoreFailed || !strings.HasPrefix(r.Reason, damage+"; choose a backup with --from") {
				t.Fatalf("restore = %+v, want a failure that names the file", r)
			}
			owner.waitForStandbyDamage(1)
			err := owner.DownloadFiles(t.Context(), "db", "", []string{"file"}, io.Discard)
			if !errors.Is(err, api.ErrDamagedCopy) {
				t.Errorf("download of the file: %v, want ErrDamagedCopy", err)
			}
			r = owner.restoreVolume(api.RestoreRequest{As: "rest", Node: owner.cfg.NodeID})
			owner.wantRestored(r)
			if r.Damage != damage {
				t.Errorf("damage of the restore into a new volume = %q, want %q", r.Damage, damage)
			}

			if failure := owner.checkStandby(); !strings.Contains(failure, damage) {
				t.Errorf("failure of the check = %q, want %q", failure, damage)
			}
			if _, err := owner.BackUpVolume(t.Context(), "db"); err != nil { // after a restore, no check starts a copy
				t.Fatal(err)
			}
			owner.waitForStandbyDamage(0)
			if content, err := os.ReadFile(file); err != nil || len(content) > 0 {
				t.Errorf("the repaired file has %q, %v; want it empty", content, err)
			}
			kept, _ := filepath.Glob(filepath.Join(standby.cfg.VolumeDir, ".previous/db_*_standby-*/file"))
			if len(kept) != 1 {
				t.Errorf("kept files = %q, want that of the damaged copy", kept)
			}
			if failure := owner.checkStandby(); failure != "" {
				t.Errorf("the check after the repair failed: %s", failure)
			}
		})
	}
}

// checkStandby runs 'volume verify', and returns its failure.
func (tn *testNode) checkStandby() (failure string) {
	tn.t.Helper()
	before, err := tn.VerifyVolume(tn.t.Context(), "db")
	if err != nil {
		tn.t.Fatal(err)
	}
	tn.waitFor("the check ends", func(ctx context.Context) error {
		list, err := tn.Verifications(ctx, "db")
		if err != nil || list[0].Ended <= before[0].Index {
			return fmt.Errorf("verifications = %+v, %v", list, err)
		}
		failure = list[0].Failure
		return nil
	})
	return failure
}

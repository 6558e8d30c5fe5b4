package storage

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
)

func TestRestoreIsImpairedWhileItWritesNothing(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		var progress restoreProgress
		go progress.watch(t.Context(), 7, dir)
		v := &fsm.State{Restores: []fsm.VolumeRestore{{ID: 7, Node: "n1", Phase: fsm.RestoreStaging, Volumes: []fsm.RestoredVolume{{Key: "db"}}}}}
		v.Restores[0].OpenedBackup = "shop-b" // it holds up prunes, so it is reported like any other
		expect := func(after time.Duration, want int) {
			t.Helper()
			<-time.NewTimer(after).C
			if got := progress.impairments(v); len(got) != want {
				t.Fatalf("impairments = %+v, want %d", got, want)
			}
		}
		expect(restoreStallTimeout-time.Second, 0)
		expect(2*time.Second, 1)
		stalled := progress.downloads()[7]
		before, _ := measureTree(t.Context(), dir)
		for now := before; now == before; now, _ = measureTree(t.Context(), dir) { // file times are coarse
			if err := os.WriteFile(filepath.Join(dir, "file"), make([]byte, 1<<16), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		expect(restoreCheckInterval, 0)
		if got := progress.downloads()[7]; !stalled.Stalled || got.Stalled || got.Bytes <= stalled.Bytes {
			t.Errorf("download = %+v and then %+v, want a stall and then more bytes", stalled, got)
		}
		expect(restoreStallTimeout, 1)
		v.Restores[0].Phase = fsm.RestoreFailed
		expect(0, 0)
	})
}

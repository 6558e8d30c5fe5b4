package storage

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/lib/backoff"
	"orch/fsm"
)

// laterState is a state that a node learns of after a minute.
type laterState struct{ *fsm.State }

func (s laterState) WaitFor(ctx context.Context, condition func(*fsm.State) bool) error {
	if !backoff.Sleep(ctx, time.Minute) || !condition(s.State) {
		<-ctx.Done()
	}
	return ctx.Err()
}

func TestRunningPruneYields(t *testing.T) {
	uploading := func(failures int) fsm.ProjectHistory {
		volumes := []fsm.CheckpointVolume{{Key: "db", Copy: fsm.StandbyCopy{ID: 8, Node: "n1"}}}
		c := fsm.Checkpoint{ID: 7, Repository: "r", Volumes: volumes, Failure: fsm.BackupFailure{Count: failures}}
		return fsm.ProjectHistory{Checkpoints: []fsm.Checkpoint{c}}
	}
	for name, tt := range map[string]struct {
		history fsm.ProjectHistory
		want    error
	}{
		"a rollback":      {fsm.ProjectHistory{Rollback: fsm.DataRollback{Phase: fsm.RollbackStopping}}, errPruneYields},
		"a first upload":  {uploading(0), nil},
		"a failed upload": {uploading(1), errPruneYields},
	} {
		synctest.Test(t, func(t *testing.T) {
			v := &fsm.State{Nodes: []fsm.Node{{ID: "n1"}}, BackupRepository: &fsm.BackupRepository{ID: "r"},
				Histories: []fsm.ProjectHistory{tt.history}}
			err := pruneUntilNeeded(t.Context(), laterState{v}, func(ctx context.Context) error {
				backoff.Sleep(ctx, time.Hour)
				return ctx.Err()
			})
			if err != tt.want {
				t.Errorf("%s: prune = %v, want %v", name, err, tt.want)
			}
		})
	}
}

func TestPruneYieldsToAnOpenedBackup(t *testing.T) {
	for phase, want := range map[fsm.RestorePhase]error{fsm.RestoreStaging: errPruneYields, fsm.RestoreDone: nil} {
		synctest.Test(t, func(t *testing.T) {
			v := &fsm.State{Restores: []fsm.VolumeRestore{{ID: 7, Phase: phase, OpenedBackup: "shop-b"}}}
			prune := func(ctx context.Context) error {
				backoff.Sleep(ctx, time.Hour)
				return ctx.Err()
			}
			if err := pruneUntilNeeded(t.Context(), laterState{v}, prune); err != want {
				t.Errorf("%s: routine prune = %v, want %v", phase, err, want)
			}
			if err := PruneUntilOpened(t.Context(), laterState{v}, prune); err != want {
				t.Errorf("%s: other prune = %v, want %v", phase, err, want)
			}
		})
	}
}

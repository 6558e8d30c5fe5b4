package fsm

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"orch/fsm/appspec"
)

func TestBackupDeclarationsThatConflict(t *testing.T) {
	hourly, daily := appspec.Volume{Scope: appspec.ScopeCluster, Backup: &appspec.Backup{}}, appspec.Volume{Scope: appspec.ScopeCluster, Backup: &appspec.Backup{Every: 86400e9}}
	restored := appspec.Volume{Scope: appspec.ScopeCluster, Backup: &appspec.Backup{}, IfLost: appspec.IfLostRestore}
	withOther := withVolume("b", 1, appspec.Volume{Scope: appspec.ScopeCluster})
	withOther.Spec.Volumes = append(withOther.Spec.Volumes, appspec.Volume{Name: "other", Target: "/other", Scope: appspec.ScopeCluster})
	for name, c := range map[string]struct {
		first, second PutService
		want          string // empty: accepted
	}{
		"the same backup": {withVolume("a", 1, hourly), withVolume("b", 1, hourly), ""},
		"declared once": {withVolume("a", 1, restored),
			withVolume("b", 1, appspec.Volume{Scope: appspec.ScopeCluster}), ""},
		"changed":            {withVolume("a", 1, hourly), withVolume("a", 1, daily), ""},
		"two backups":        {withVolume("a", 1, hourly), withVolume("b", 1, daily), "different backup"},
		"restore and wait":   {withVolume("a", 1, restored), withVolume("b", 1, appspec.Volume{Scope: appspec.ScopeCluster, IfLost: appspec.IfLostWait}), "different if_lost"},
		"one of two":         {withVolume("a", 1, restored), withOther, "together with other"},
		"one of two, turned": {withOther, withVolume("a", 1, restored), "together with other"},
		"no scope":           {withVolume("a", 3, appspec.Volume{}), withVolume("a", 3, appspec.Volume{Backup: &appspec.Backup{}}), "has no scope"},
	} {
		err := applyError(mustApply(t, threeNodes(t, BackupLevel), c.first), c.second)
		if c.want == "" && err != nil || c.want != "" && (!errors.Is(err, ErrVolumeConflict) || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: error = %v, want %q", name, err, c.want)
		}
	}
}

// drawStandbyCommand draws a step of a standby copy, or any other command about volumes.
func drawStandbyCommand(t *rapid.T, s *State) Command {
	key, node := oneOf(t, testVolumeKeys...), oneOf(t, testNodes[:3]...)
	if running := filter(s.Backups, func(b BackupRecord) bool { return b.Run.ID != 0 }); len(running) > 0 && drawUniform(t, 4) > 0 {
		run := oneOf(t, running...).Run
		for _, row := range s.Containers {
			if row.Paused && row.Observed != Stopped && drawUniform(t, 2) == 0 {
				return Observe{Node: row.Node, Service: row.Service, Number: row.Number, Generation: row.Generation, Phase: Stopped}
			}
		}
		if drawUniform(t, 16) == 0 {
			return AbortStandby{ID: run.ID, Node: oneOf(t, "", node), Reason: drawReason(t)}
		}
		return oneOf[Command](t, ReportStandby{ID: run.ID, Node: run.To, Copied: true}, FreezeStandby{ID: run.ID, Deadline: s.Stamp + 1000},
			ConfirmStandby{ID: run.ID, Node: oneOf(t, run.From, node)},
			FinishStandby{ID: run.ID, Node: oneOf(t, run.To, node), Bytes: make([]int64, len(s.StandbyRunOf(run.ID)))})
	}
	if b, _ := s.BackupRecord(key); drawUniform(t, 3) == 0 {
		begin := BeginStandby{Key: key, Seen: maybeStale(t, s.Applied), To: node}
		return oneOf[Command](t, begin, begin, begin, RequestStandby{Key: key}, DropStandby{Key: key, ID: b.Standby.ID},
			ObserveStandby{Key: key, ID: b.Standby.ID, Node: node, Missing: true})
	}
	c := drawVolumeCommand(t, s)
	if put, ok := c.(PutService); ok {
		backup := oneOf(t, nil, &appspec.Backup{}, &appspec.Backup{Quiesce: appspec.QuiesceStop},
			&appspec.Backup{Quiesce: appspec.QuiesceStop})
		for i := range put.Spec.Volumes {
			put.Spec.Volumes[i].Backup = backup
		}
	}
	return c
}

// Whatever else happens to a volume, the last good copy is replaced only by one that was frozen and
// confirmed within one epoch, and the invariants hold.
func TestStandbyIsReplacedOnlyByAConfirmedCopy(t *testing.T) {
	finished := 0
	rapid.Check(t, func(t *rapid.T) {
		s := &State{Level: BackupLevel}
		for _, id := range testNodes[:3] {
			s, _, _ = Apply(s, s.Applied+1, 1, 0, PutNode{Node: Node{ID: id, RaftAddr: "raft-" + id, APIAddr: "api-" + id}})
		}
		for range 200 {
			c, backups := drawStandbyCommand(t, s), slices.Clone(s.Backups)
			next, _, _ := Apply(s, s.Applied+1, 1, s.Stamp+100, c)
			if err := Check(next); err != nil {
				t.Fatalf("after %#v: %v", c, err)
			}
			for i, was := range s.Backups {
				if was.Run != backups[i].Run || was.Standby != backups[i].Standby {
					t.Fatalf("%#v modified the previous state", c)
				}
				now, _ := next.BackupRecord(was.Key)
				r, _ := next.Volume(was.Key)
				switch c.(type) {
				case FinishStandby:
					if now.Standby.ID != was.Standby.ID {
						if finished++; was.Run.Phase != StandbySyncing || now.Standby.Epoch != r.Epoch || r.Moving() {
							t.Fatalf("%+v became the last good copy of %+v", was.Run, r)
						}
					}
				case ConfirmStandby:
					if was.Run.Method == appspec.QuiesceStop && now.Run.Phase != was.Run.Phase &&
						!s.VolumeIdle(was.Key) {
						t.Fatalf("%+v was confirmed while containers ran", was.Run)
					}
				case DropStandby, RemoveVolume:
				default:
					if now.Standby.ID != was.Standby.ID {
						t.Fatalf("%#v replaced the last good copy of %s", c, was.Key)
					}
				}
			}
			s, next.Events = next, nil
		}
	})
	if finished == 0 {
		t.Error("no copy was finished")
	}
}

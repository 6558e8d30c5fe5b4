package fsm

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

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

func clusterWithStandby(t *testing.T) *State {
	s := twoNodeCluster(t)
	s.Level = IntegrityLevel
	s.Backups = []BackupRecord{{Key: "db", Standby: StandbyCopy{ID: 1, Node: "n2"}}}
	return s
}

func TestOnlyACheckThatBeganAfterARequestAnswersIt(t *testing.T) {
	s := mustApply(t, clusterWithStandby(t), RequestStandbyCheck{Key: "db"})
	requested := s.Applied
	for _, seen := range []uint64{requested - 1, requested} {
		s = mustApply(t, s, EndStandbyCheck{Key: "db", Node: "n2", Seen: seen})
		if check := s.Backups[0].Check; (check.Requested == 0) != (seen == requested) {
			t.Errorf("check = %+v after one that began at %d; the request was at %d", check, seen, requested)
		}
	}
}

func TestStandbyCheckIsWeeklyUnlessItFails(t *testing.T) {
	for check, wait := range map[StandbyCheck]time.Duration{
		{At: 1}: 7 * 24 * time.Hour, {At: 1, Damage: "rot"}: time.Hour, {At: 1, Error: "no space"}: time.Hour,
	} {
		b := BackupRecord{Check: check}
		if due := check.At + wait.Milliseconds(); b.IsCheckDue(due-1) || !b.IsCheckDue(due) {
			t.Errorf("%+v is not due after exactly %s", check, wait)
		}
	}
}

func TestOnlyALaterCopyIntoTheSlotOrToAnotherNodeEndsDamage(t *testing.T) {
	for run, want := range map[StandbyRun]string{
		{ID: 9, To: "n2"}: "rot", {ID: 11, To: "n2", Slot: 1}: "rot", {ID: 11, To: "n2"}: "", {ID: 9, To: "n3"}: "",
	} {
		b := BackupRecord{Standby: StandbyCopy{Node: "n2"}, Damage: [2]SlotDamage{{Index: 10, Reason: "rot"}}}
		b.recordRepair(run)
		if got := b.UnrepairedDamage(); got != want {
			t.Errorf("damage after %+v = %q, want %q", run, got, want)
		}
	}
}

func TestUnrepairedDamageIsCheckedWeekly(t *testing.T) {
	b := BackupRecord{Check: StandbyCheck{At: 1, Damage: "rot"}, Damage: [2]SlotDamage{{Index: 10, Reason: "rot"}}}
	if due := 1 + standbyCheckInterval.Milliseconds(); b.IsCheckDue(due-1) || !b.IsCheckDue(due) {
		t.Errorf("%+v is not due after exactly a week", b.Check)
	}
}

func TestNoRepairReplacesACopyThatARestoreHasFailedOn(t *testing.T) {
	for name, reports := range map[string][]ReportStandbyDamage{
		"a later check":    {{InRestore: true}, {}},
		"an earlier check": {{}, {InRestore: true}},
		"the other slot":   {{InRestore: true}, {Slot: 1}},
	} {
		s := clusterWithStandby(t)
		for _, r := range reports {
			s = mustApply(t, s, ReportStandbyDamage{
				Key: "db", Node: "n2", Slot: r.Slot, Reason: "rot", InRestore: r.InRestore,
			})
		}
		if s.Backups[0].NeedsRepairCopy() {
			t.Errorf("%s starts a repair, want it to wait for the next copy", name)
		}
	}
}

func standbyCheckSamples() map[string]Command {
	return map[string]Command{
		"109-request-standby-check": RequestStandbyCheck{Key: "db", By: "alice"},
		"121-report-restore-damage": ReportRestore{ID: 42, Node: "n2", Damage: "photo"},
		"125-report-standby-damage": ReportStandbyDamage{
			Key: "db", Node: "n2", Slot: 1, Reason: "photo", InRestore: true,
		},
		"126-end-standby-check": EndStandbyCheck{Key: "db", Node: "n2", Seen: 42, Damage: "photo", Error: "no space"},
	}
}

func standbyCheckSnapshot() *State {
	return &State{Level: 20, Applied: 9,
		Backups: []BackupRecord{{
			Key:     "db",
			Standby: StandbyCopy{ID: 3, Node: "n2"},
			Check:   StandbyCheck{Requested: 9, Ended: 7, At: 2000, Damage: "photo", Error: "no space", Passed: 1000},
			Damage:  [2]SlotDamage{{Index: 8, Reason: "photo", InRestore: true}},
		}},
		Restores: []VolumeRestore{{ID: 5, Volumes: []RestoredVolume{{Key: "db"}}, Phase: RestoreDone, Damage: "photo"}},
	}
}

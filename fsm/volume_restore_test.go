package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"orch/fsm/appspec"
)

func TestRestoreProgressMentionsContainersOnlyIfDataAreReplaced(t *testing.T) {
	for _, phase := range []RestorePhase{RestoreStaged, RestoreFrozen} {
		for _, epoch := range []uint64{0, 7} {
			got := VolumeRestore{Node: "n1", Phase: phase, Volumes: []RestoredVolume{{Key: "db", Epoch: epoch}}}.Progress()
			if want := epoch != 0; strings.Contains(got, "containers") != want {
				t.Errorf("phase %s, epoch %d: progress = %q, want a mention of containers: %t", phase, epoch, got, want)
			}
		}
	}
}

func restoreOriginSamples() map[string]Command {
	from := RestoreSource{Key: "shop-db", Backup: "4f1c09ab", At: 1000, Project: "shop", NameInFile: "db"}
	return map[string]Command{
		"120-begin-restore-level-18": BeginRestore{Request: "r1", Node: "n1", Volumes: []RestoredVolume{{Key: "shop-db", From: from}}},
	}
}

func restoreOriginSnapshot() *State {
	begin := restoreOriginSamples()["120-begin-restore-level-18"].(BeginRestore)
	return &State{Level: 18, Applied: 9,
		Volumes:  []VolumeRecord{{Key: "shop-db", Project: "shop", Node: "n1", Epoch: 9, State: VolumeReady, FromBackup: 9, Unclaimed: true}},
		Restores: []VolumeRestore{{ID: 6, Request: begin.Request, Node: begin.Node, Volumes: begin.Volumes, Phase: RestoreDone}},
	}
}

const testRestoreDelay = 20 * time.Second

func restoringSpec(service, quiesce string, volumes ...string) appspec.Spec {
	s := appspec.Spec{Name: service, Image: "a:1", Private: true, Scale: appspec.Scale{Max: 1}}
	for _, name := range volumes {
		s.Volumes = append(s.Volumes, appspec.Volume{Name: name, Target: "/" + name, Scope: appspec.ScopeCluster,
			IfLost:       appspec.IfLostRestore,
			RestoreAfter: appspec.Duration(testRestoreDelay), Backup: &appspec.Backup{Quiesce: quiesce}})
	}
	return s.WithDefaults()
}

// drawRestoreCommand draws the next step of a restore, or of what one needs: a standby copy, a lease
// and a lost owner.
func drawRestoreCommand(t *rapid.T, s *State) Command {
	node, key := oneOf(t, testNodes[:3]...), oneOf(t, "a", "a", "a", "a", "b", "c.1")
	for _, row := range s.Containers {
		if row.Paused && row.Observed != Stopped && drawUniform(t, 2) == 0 {
			return Observe{Node: row.Node, Service: row.Service, Number: row.Number, Generation: row.Generation, Phase: Stopped}
		}
	}
	if active := filter(s.Restores, VolumeRestore.Active); len(active) > 0 {
		r := oneOf(t, active...)
		if drawUniform(t, 12) == 0 {
			return AbortRestore{ID: r.ID, Reason: drawReason(t)}
		}
		return oneOf[Command](t, ReportRestore{ID: r.ID, Node: r.Node}, FreezeRestore{ID: r.ID}, FinishRestore{ID: r.ID, Node: r.Node})
	}
	record, _ := s.Volume(key)
	b, _ := s.BackupRecord(key)
	owner, _ := s.Node(record.Node)
	begin := BeginRestore{Request: fmt.Sprint(s.Applied), Node: node}
	loss, lost := s.OwnerLoss(record)
	unleased := filter(s.Volumes, func(r VolumeRecord) bool { return r.Node != "" && s.ConfirmedLease(r.Key) != s.WantedLease(r.Key) })
	switch run := b.Run; {
	case drawUniform(t, 16) == 0:
		from, _ := s.StandbyOf(key)
		begin.Volumes = []RestoredVolume{{Key: key, Epoch: record.Epoch, From: oneOf(t, from, RestoreSource{Key: "a", Backup: "4f1c"})}}
	case s.WantedLease(key) == 0:
		return PutService{Spec: restoringSpec(oneOf(t, testServices...), oneOf(t, appspec.QuiescePause, appspec.QuiesceStop), oneOf(t, []string{"a"}, []string{"a", "b"})...)}
	case run.ID != 0:
		return oneOf[Command](t, ReportStandby{ID: run.ID, Node: run.To, Copied: true}, FreezeStandby{ID: run.ID},
			ConfirmStandby{ID: run.ID, Node: run.From}, FinishStandby{ID: run.ID, Node: run.To, Bytes: make([]int64, len(s.StandbyRunOf(run.ID)))})
	case lost:
		begin.Automatic, begin.LossIndex = true, loss.Index
		begin.Volumes, _ = s.AutomaticRestore(record)
	case record.Node == "":
		return Place{Service: oneOf(t, s.VolumeUsers(key)...), Number: 1, Node: node, Port: 8000 + drawUniform(t, 50)}
	case record.State != VolumeReady || record.Missing:
		report := ReportVolumes{Node: record.Node, Seen: s.Applied}
		for _, r := range s.MoveGroup(record) {
			report.Directories = append(report.Directories, FoundDirectory{Key: r.Key, Epoch: r.Epoch})
		}
		return report
	case len(unleased) > 0:
		return ConfirmLease{Key: unleased[0].Key, Node: unleased[0].Node, Epoch: unleased[0].Epoch, Delay: appspec.Duration(testRestoreDelay)}
	case b.Standby.ID == 0 || drawUniform(t, 2) == 0:
		return BeginStandby{Key: key, Seen: s.Applied, To: node}
	default:
		return SetNodeStatus{ID: owner.ID, Seen: owner.Index, Status: NodeDead}
	}
	return begin
}

// An automatic restore switches only when the owner has been down without interruption for the whole
// delay, and only to a copy that is not older than the last replacement of the data. The test keeps
// its own account of both.
func TestAutomaticRestoreWaitsAndResurrectsNothing(t *testing.T) {
	finished := 0
	rapid.Check(t, func(t *rapid.T) {
		lastUp, replaced := map[string]int64{}, map[string]uint64{}
		eachVolumeStepAt(t, BackupLevel, func(before, after *State, c Command) {
			for _, n := range before.Nodes {
				if !n.Status.gone() {
					lastUp[n.ID] = before.Stamp
				}
			}
			finish, _ := c.(FinishRestore)
			if r, _ := before.ActiveRestore(finish.ID); r.Automatic {
				finished++
				for _, v := range r.Volumes {
					was, _ := before.Volume(v.Key)
					if down := after.Stamp - lastUp[was.Node]; down < testRestoreDelay.Milliseconds() || v.From.Copy < replaced[v.Key] ||
						v.From.Copy != r.Volumes[0].From.Copy {
						t.Fatalf("%+v replaced %+v, whose node was down for %d ms and whose data began at %d", r, was, down, replaced[v.Key])
					}
				}
			}
			for _, now := range after.Volumes {
				_, moved := c.(FinishMove)
				if was, _ := before.Volume(now.Key); now.Epoch != was.Epoch && !moved {
					replaced[now.Key] = now.Epoch
				}
			}
		})
	})
	if finished == 0 {
		t.Error("no log finished an automatic restore, so those were not tested")
	}
}

// checkRestoreSwitch checks a FinishRestore that gave a volume a new epoch.
func checkRestoreSwitch(t *rapid.T, before *State, was, now VolumeRecord) {
	mayWrite := func(row Container) bool { return before.nodeUp(row.Node) && row.Observed != Stopped }
	if rows := before.VolumeRows(was.Key); slices.ContainsFunc(rows, mayWrite) || now.Incoming == "" || now.Epoch < was.Epoch {
		t.Fatalf("a restore turned %+v into %+v; rows %+v", was, now, rows)
	}
	if !before.nodeUp(was.Node) && now.LostEpoch != was.Epoch {
		t.Fatalf("%+v does not keep the data of the lost owner of %+v", now, was)
	}
}

package fsm

import (
	"bytes"
	"fmt"
	"testing"

	"pgregory.net/rapid"

	"orch/fsm/appspec"
)

var testVolumeKeys = []string{"a", "a", "b", "c.1", "c.2"}

func drawVolumeSpec(t *rapid.T, name string) appspec.Spec {
	s := appspec.Spec{Name: name, Image: oneOf(t, "a:1", "a:2"), Private: true,
		Scale: appspec.Scale{Max: oneOf(t, 1, 1, 3)}}
	for _, volume := range oneOf(t, []string{"a"}, []string{"a"}, []string{"b"}, []string{"a", "b"}, []string{"c"}, nil) {
		scope := oneOf(t, appspec.ScopeCluster, appspec.ScopeCluster, appspec.ScopeCluster, "", appspec.ScopeNode)
		if volume == "c" {
			scope = appspec.ScopeReplica
		}
		s.Volumes = append(s.Volumes, appspec.Volume{Name: volume, Target: "/" + volume, Scope: scope})
	}
	return s.WithDefaults()
}

// drawVolumeCommand draws what users, nodes and the leader may propose about volumes, in any order.
func drawVolumeCommand(t *rapid.T, s *State) Command {
	service, node, key := oneOf(t, testServices...), oneOf(t, testNodes[:3]...), oneOf(t, testVolumeKeys...)
	record, _ := s.Volume(key)
	if moving := filter(s.Volumes, VolumeRecord.Moving); len(moving) > 0 && drawUniform(t, 2) == 0 {
		m := oneOf(t, moving...).Move
		finish := FinishMove{ID: m.ID, Node: m.To, Copied: oneOf(t, testVolumeKeys, testVolumeKeys, nil)}
		for _, row := range s.Containers {
			if row.Paused && row.Observed != Stopped && drawUniform(t, 2) == 0 {
				return Observe{Node: row.Node, Service: row.Service, Number: row.Number, Generation: row.Generation, Phase: Stopped}
			}
		}
		if drawUniform(t, 12) == 0 {
			return AbortMove{ID: m.ID, Reason: drawReason(t)}
		}
		return oneOf[Command](t, ReportMove{ID: m.ID, Node: m.To, Copied: true}, FreezeMove{ID: m.ID}, finish)
	}
	switch n := drawUniform(t, 24); {
	case n < 3:
		return PutService{Spec: drawVolumeSpec(t, service), DataFrom: oneOf(t, "", node)}
	case n < 7:
		return Place{Service: service, Number: 1 + drawUniform(t, 2), Node: oneOf(t, node, record.Node), Port: 8000 + drawUniform(t, 50)}
	case n < 12 && len(s.Containers) > 0:
		return drawRowCommand(t, s, oneOf(t, s.Containers...))
	case n < 15:
		return MoveVolume{Key: key, Seen: maybeStale(t, record.Index), To: node, Abandon: drawUniform(t, 8) == 0}
	case n < 17:
		report := ReportVolumes{Node: node, Seen: maybeStale(t, s.Applied)}
		for _, r := range s.Volumes {
			if (r.Node == node) == (drawUniform(t, 10) > 0) {
				report.Directories = append(report.Directories, FoundDirectory{Key: r.Key, Epoch: r.Epoch})
			}
		}
		return report
	}
	sv, _ := s.Service(service)
	n, _ := s.Node(node)
	return oneOf[Command](t,
		RemoveVolume{Key: key, Node: oneOf(t, "", node)}, ExpectVolume{Key: key}, RemoveService{Name: service},
		ImportVolume{Key: key, Node: node, Epoch: record.Epoch, Incoming: fmt.Sprint("import-", s.Applied)},
		StopService{Service: service, Stopped: drawUniform(t, 3) == 0}, ShareVolumes{Node: "n1", With: "n2", Shared: true},
		SetNodeStatus{ID: node, Seen: n.Index, Status: oneOf(t, NodeAlive, NodeAlive, NodeDead)}, RemoveNode{ID: oneOf(t, node, "n4", "n4", "n4")},
		RollBack{Service: service, Left: sv.Newest().Number, To: sv.Newest().Number - 1},
		BeginTask{Service: service, Build: sv.Newest().Build, Node: node}, EndTask{Service: service, Build: sv.Task.Build, Attempt: sv.Task.Attempt, Node: sv.Task.Node, Good: true},
	)
}

// eachVolumeStep draws a log and calls check with the states around each command that was accepted.
func eachVolumeStep(t *rapid.T, check func(before, after *State, c Command)) {
	eachVolumeStepAt(t, oneOf(t, VolumeLevel, BackupLevel), check)
}

func eachVolumeStepAt(t *rapid.T, level int, check func(before, after *State, c Command)) {
	s := &State{Level: level}
	for _, id := range testNodes[:3] {
		s, _, _ = Apply(s, s.Applied+1, 1, 0, PutNode{Node: Node{ID: id, RaftAddr: "raft-" + id, APIAddr: "api-" + id}})
	}
	for range 60 + drawUniform(t, 120) {
		draw, elapsed := drawVolumeCommand, int64(100)
		if level >= BackupLevel && drawUniform(t, 3) > 0 {
			draw, elapsed = drawRestoreCommand, 4000
		}
		c := draw(t, s)
		next, _, err := Apply(s, s.Applied+1, 1, s.Stamp+elapsed, c)
		if broken := Check(next); broken != nil {
			t.Fatalf("after %#v: %v", c, broken)
		}
		next.Events = nil // they would be most of each snapshot that a test compares
		if err == nil {
			check(s, next, c)
		}
		s = next
	}
}

// A volume changes its location only together with its epoch, and only by a finished move of idle
// containers, by a restore, or because the user replaced its data.
func TestVolumeHasOneOwner(t *testing.T) {
	finished, restored := 0, 0
	rapid.Check(t, func(t *rapid.T) {
		eachVolumeStep(t, func(before, after *State, c Command) {
			for _, was := range before.Volumes {
				now, kept := after.Volume(was.Key)
				if _, removed := c.(RemoveVolume); !kept || was.Node == "" || removed {
					continue
				}
				if now.Epoch == was.Epoch {
					if !before.SameLocation(was.Node, now.Node) || now.State == VolumeNew && was.State != VolumeNew {
						t.Fatalf("%#v turned %+v into %+v within one epoch", c, was, now)
					}
					continue
				}
				if _, ok := c.(FinishRestore); ok {
					checkRestoreSwitch(t, before, was, now)
					restored++
					continue
				}
				move, _ := c.(MoveVolume)
				_, imported := c.(ImportVolume)
				_, moved := c.(FinishMove)
				if now.Epoch < was.Epoch || !move.Abandon && !(before.VolumeIdle(was.Key) && (imported || moved)) {
					t.Fatalf("%#v turned %+v into %+v; rows %+v", c, was, now, before.VolumeRows(was.Key))
				}
				if moved && was.State != VolumeNew && now.Incoming == "" {
					t.Fatalf("%#v moved %+v without its data", c, was)
				}
				if moved {
					finished++
				}
			}
		})
	})
	if finished == 0 || restored == 0 {
		t.Errorf("the logs finished %d moves and %d restores, want some of each", finished, restored)
	}
}

// A generation starts only at the location that owns its volumes, never while they are frozen, and
// never as a second writer.
func TestContainersStartOnTheCurrentEpoch(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		eachVolumeStep(t, func(before, after *State, c Command) {
			for _, row := range after.Containers {
				old, existed := before.Container(row.Service, row.Number)
				if existed && old.Generation == row.Generation {
					continue
				}
				for _, r := range after.RowVolumes(row) {
					if r.Frozen() || !after.SameLocation(r.Node, row.Node) {
						t.Fatalf("%#v started %+v on %+v", c, row, r)
					}
				}
				sv, _ := after.Service(row.Service)
				if _, single := after.SingleWriter(sv.Spec); single && !existed && len(after.Rows(row.Service)) > 1 {
					t.Fatalf("%#v placed a second writer: %+v", c, after.Rows(row.Service))
				}
			}
		})
	})
}

func TestVolumeCommandsAreIdempotentAndLeaveOldStatesAlone(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var published []*State
		var written [][]byte
		eachVolumeStep(t, func(_, after *State, c Command) {
			published, written = append(published, after), append(written, snapshotBytes(t, after))
			twice, _, _ := Apply(after, after.Applied+1, 1, after.Stamp, c)
			if twice.Changed != after.Changed && !sameContent(t, after, twice) {
				t.Fatalf("%#v changes the state again:\n%s\n%s", c, snapshotBytes(t, after), snapshotBytes(t, twice))
			}
		})
		for i, s := range published {
			if !bytes.Equal(written[i], snapshotBytes(t, s)) {
				t.Fatalf("state %d was written to after it was published", i)
			}
		}
	})
}

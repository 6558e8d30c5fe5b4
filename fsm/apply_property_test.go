package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"orch/fsm/appspec"
)

func snapshotBytes(t interface{ Fatal(...any) }, s *State) []byte {
	var b bytes.Buffer
	if err := WriteSnapshot(&b, s); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// sameContent compares two states, ignoring their positions in the log.
func sameContent(t interface{ Fatal(...any) }, a, b *State) bool {
	x, y := *a, *b
	x.Applied, x.Term, y.Applied, y.Term = 0, 0, 0, 0
	return bytes.Equal(snapshotBytes(t, &x), snapshotBytes(t, &y))
}

// Two stores that apply the same log have identical snapshots, even if one is restored from a
// snapshot along the way.
func TestEqualLogsGiveEqualBytes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		log, states := drawLog(t)
		one, two := NewStore(), NewStore()
		at := drawUniform(t, len(log)) + 1
		for i, e := range log {
			data, err := Encode(e.stamp, e.cmd)
			if err != nil {
				t.Fatal(err)
			}
			one.Apply(uint64(i+1), 1, data)
			two.Apply(uint64(i+1), 1, data)
			if i+1 == at {
				fresh := NewStore()
				if err := fresh.Restore(bytes.NewReader(snapshotBytes(t, two.View()))); err != nil {
					t.Fatal(err)
				}
				two = fresh
			}
		}
		for _, s := range []*State{two.View(), states[len(states)-1]} {
			if a, b := snapshotBytes(t, one.View()), snapshotBytes(t, s); !bytes.Equal(a, b) {
				t.Fatalf("states differ:\n%s\n%s", a, b)
			}
		}
	})
}

// Applying any command again changes nothing, and returns the same value or an error.
func TestCommandsAreIdempotent(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		log, states := drawLog(t)
		for i, e := range log {
			once, first, err := Apply(states[i], uint64(i+1), 1, e.stamp, e.cmd)
			twice, second, again := Apply(once, uint64(i+2), 1, e.stamp, e.cmd)
			if n, ok := e.cmd.(Note); ok && n.ID == "" {
				continue // notes without an ID are not deduplicated
			}
			if !sameContent(t, once, twice) {
				t.Fatalf("%#v changes the state again:\n%s\n%s", e.cmd, snapshotBytes(t, once), snapshotBytes(t, twice))
			}
			if err == nil && again == nil && first != second {
				t.Fatalf("%#v gives %v, then %v", e.cmd, first, second)
			}
		}
	})
}

// The invariants hold after every command, refused commands change nothing, and a published state
// is never modified.
func TestInvariantsHold(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		log, states := drawLog(t)
		before := make([][]byte, len(states))
		for i, s := range states {
			if err := errors.Join(Check(s), checkStrictly(s)); err != nil {
				t.Fatal(err)
			}
			before[i] = snapshotBytes(t, s)
			if i%8 != 0 && i != len(states)-1 {
				continue
			}
			if back, err := ReadSnapshot(bytes.NewReader(before[i])); err != nil || !bytes.Equal(before[i], snapshotBytes(t, back)) {
				t.Fatalf("a snapshot is not read back as it was written: %v\n%s", err, before[i])
			}
		}
		for i, e := range log {
			next, _, err := Apply(states[i], uint64(i+1), 1, e.stamp, e.cmd)
			if err != nil {
				still := *states[i]
				still.Stamp = next.Stamp
				if !sameContent(t, &still, next) {
					t.Fatalf("%#v was refused (%v) and changed the state", e.cmd, err)
				}
			}
			// Another branch from the same base must not write into what both share.
			Apply(states[i], uint64(i+1), 2, e.stamp, drawCommand(t, states[i]))
		}
		for i, s := range states {
			if !bytes.Equal(before[i], snapshotBytes(t, s)) {
				t.Fatalf("version %d was written to after it was published", i)
			}
		}
	})
}

// phaseOrder returns the position of a phase in the lifecycle.
func phaseOrder(p Phase) int {
	return slices.Index([]Phase{Pending, Starting, Running, Draining, Stopped}, p)
}

// Phases only move forward within a generation, and generations within a row.
func TestPhasesGoForward(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		_, states := drawLog(t)
		for i := 1; i < len(states); i++ {
			for _, was := range states[i-1].Containers {
				now, ok := states[i].Container(was.Service, was.Number)
				if !ok || now.Created != was.Created {
					continue
				}
				back := now.Generation < was.Generation ||
					now.Generation == was.Generation && (phaseOrder(now.Observed) < phaseOrder(was.Observed) || phaseOrder(now.Desired) < phaseOrder(was.Desired))
				if back {
					t.Fatalf("row went back: %+v, then %+v", was, now)
				}
			}
		}
	})
}

// This holds across all nodes, and across services that reuse a name. A repeated request gets the
// same range.
func TestEachTurnIsIssuedOnce(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		log, states := drawLog(t)
		type run struct{ from, count uint64 }
		issued := map[string][]run{}
		for i, e := range log {
			c, ok := e.cmd.(TakeTurns)
			if !ok {
				continue
			}
			lease, held := states[i].Lease(c.Service, c.Node)
			_, result, err := Apply(states[i], uint64(i+1), 1, e.stamp, e.cmd)
			if err != nil {
				continue
			}
			got := run{result.(uint64), c.Count}
			if held && lease.Epoch == c.Epoch && lease.Seq == c.Seq {
				if want := (run{lease.From, lease.Count}); got != want {
					t.Fatalf("%+v gives %+v again; it gave %+v", c, got, want)
				}
				continue
			}
			for _, other := range issued[c.Service] {
				if got.from < other.from+other.count && other.from < got.from+got.count {
					t.Fatalf("%+v gives %+v, and %+v was issued before", c, got, other)
				}
			}
			issued[c.Service] = append(issued[c.Service], got)
		}
	})
}

// For every second that a scaling decision may use, Requests equals the sum of all acknowledged
// reports.
func TestEachReportCountsOnce(t *testing.T) {
	type report struct {
		second int64
		served uint64
	}
	rapid.Check(t, func(t *rapid.T) {
		log, states := drawLog(t)
		reports := map[string][]report{}
		for i, e := range log {
			next := states[i+1]
			if c, ok := e.cmd.(TakeTurns); ok {
				was, held := states[i].Lease(c.Service, c.Node)
				repeated := held && was.Epoch == c.Epoch && was.Seq == c.Seq
				if _, _, err := Apply(states[i], uint64(i+1), 1, e.stamp, c); err == nil && !repeated {
					reports[c.Service] = append(reports[c.Service], report{next.Stamp/1000 - int64(c.Ago), c.Served})
				}
			}
			for _, name := range testServices {
				sv, ok := next.Service(name)
				if !ok {
					delete(reports, name)
					continue
				}
				window, cooldown := int64(sv.Spec.Scale.Window)/1e6, int64(sv.Spec.Scale.Cooldown)/1e6
				for _, back := range []int64{0, 1000, cooldown / 2, cooldown - 1000} {
					now := next.Stamp - back
					var want uint64
					for _, r := range reports[name] {
						if r.second <= now/1000 && r.second > now/1000-window/1000 {
							want += r.served
						}
					}
					if got := sv.Requests(now, window); got != want {
						t.Fatalf("%s, %d ms ago: %d requests, want the reported %d", name, back, got, want)
					}
				}
			}
		}
	})
}

// Stamp, Applied and Changed never decrease, and Changed advances whenever the table changes.
func TestClocksOnlyGoForward(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		_, states := drawLog(t)
		for i := 1; i < len(states); i++ {
			was, now := states[i-1], states[i]
			if now.Stamp < was.Stamp || now.Applied != was.Applied+1 || now.Changed < was.Changed {
				t.Fatalf("from applied %d, changed %d, stamp %d to %d, %d, %d",
					was.Applied, was.Changed, was.Stamp, now.Applied, now.Changed, now.Stamp)
			}
			if now.Changed == was.Changed && !bytes.Equal(tableBytes(t, was), tableBytes(t, now)) {
				t.Fatalf("the table changed but Changed did not:\n%s\n%s", tableBytes(t, was), tableBytes(t, now))
			}
		}
	})
}

// tableBytes encodes a state without the fields that change with each lease or response report.
func tableBytes(t interface{ Fatal(...any) }, s *State) []byte {
	x := *s
	x.Applied, x.Term, x.Changed, x.Stamp, x.Leases = 0, 0, 0, 0, nil
	x.Services = slices.Clone(s.Services)
	for i := range x.Services {
		x.Services[i].Turn, x.Services[i].Buckets = 0, nil
		x.Services[i].ResponseReports, x.Services[i].Revisions = nil, slices.Clone(x.Services[i].Revisions)
		for j := range x.Services[i].Revisions {
			x.Services[i].Revisions[j].Responses = Comparison{}
			x.Services[i].Revisions[j].Regression = Regression{Since: x.Services[i].Revisions[j].Regression.Since}
		}
	}
	return snapshotBytes(t, &x)
}

// checkStrictly checks what holds in every reachable state but is not required by Restore: an
// unusual state is better than a node that does not start.
func checkStrictly(s *State) error {
	addrOwners := map[string]string{}
	for _, n := range s.Nodes {
		if !n.Status.valid() || n.Index > s.Applied || len(n.Reason) > MaxReason {
			return fmt.Errorf("node %+v", n)
		}
		if n.Status.gone() {
			continue
		}
		for _, addr := range []string{n.RaftAddr, n.APIAddr} {
			if other, taken := addrOwners[addr]; taken {
				return fmt.Errorf("nodes %s and %s share %s", other, n.ID, addr)
			}
			addrOwners[addr] = n.ID
		}
	}
	for _, c := range s.Containers {
		if c.Port < 1 || c.Port > appspec.MaxPort || c.Since > s.Stamp || len(c.Reason) > s.reasonLimit() {
			return fmt.Errorf("row %+v", c)
		}
	}
	for _, sv := range s.Services {
		seen := int64(sv.Spec.Scale.Window+sv.Spec.Scale.Cooldown)/1e9 + 1
		if n := int64(len(sv.Buckets)); n > seen {
			return fmt.Errorf("%s keeps %d buckets, want at most %d", sv.Name, n, seen)
		}
		if sv.Index > s.Applied || len(sv.Revisions) > MaxRevisions+len(s.Containers) || sv.Decision.Desired < 0 {
			return fmt.Errorf("service %+v", sv)
		}
	}
	for _, l := range s.Leases {
		if _, ok := s.Node(l.Node); !ok {
			return fmt.Errorf("lease %+v of no node", l)
		}
	}
	for _, e := range s.Events {
		if e.Index > s.Applied || len(e.Reason) > s.reasonLimit() || len(e.ID)+len(e.Kind) > MaxReason {
			return fmt.Errorf("event %+v", e)
		}
	}
	if s.Changed > s.Applied {
		return fmt.Errorf("changed at %d, applied %d", s.Changed, s.Applied)
	}
	return nil
}

// A command that is based on an older version of a row is refused.
func TestStaleCommandIsRefused(t *testing.T) {
	s := twoNodeCluster(t)
	row, _ := s.Container("acts", 1)
	old := row.Row()
	s = mustApply(t, s, SetStatus{Row: old, Status: true})
	for _, c := range []Command{
		SetStatus{Row: old}, Relaunch{Row: old, Node: "n1", Port: 8000}, BackOff{Row: old, RetryAt: 1},
		Drain{Row: old, Deadline: 1}, Stop{Row: old}, Forget{Row: old},
	} {
		if _, _, err := Apply(s, s.Applied+1, 1, s.Stamp, c); !errors.Is(err, ErrStale) {
			t.Errorf("%T based on index %d: %v, want ErrStale", c, old.Seen, err)
		}
	}
}

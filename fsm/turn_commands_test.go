package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"orch/fsm/appspec"
	"orch/scripts/testkit/testutil"
)

// drawTurnBatch draws new, repeated and stale entries, for services that may not exist.
func drawTurnBatch(t *rapid.T, s *State) (TakeTurnBatch, []TakeTurns) {
	batch := TakeTurnBatch{Node: oneOf(t, "n1", "n2"), Epoch: oneOf[uint64](t, 1, 2, 2, 2, 2)}
	var singles []TakeTurns
	for range drawUniform(t, 6) {
		c := drawTakeTurns(t, s, oneOf(t, "s0", "s1", "s2", "removed"), batch.Node).(TakeTurns)
		c.Epoch = batch.Epoch
		c.Busy, c.Worked = uint64(drawUniform(t, 3)), uint64(drawUniform(t, 3))

		singles = append(singles, c)
		batch.Entries = append(batch.Entries, TurnEntry{
			Service: c.Service, Seq: c.Seq, Count: uint32(c.Count),
			Served: c.Served, Busy: c.Busy, Worked: c.Worked, Ago: c.Ago,
		})
	}
	return batch, singles
}

func clusterWithServices(t *testing.T, count int) *State {
	s := twoNodeCluster(t)
	s = mustApply(t, s, SetLevel{Level: ResilienceLevel, Seen: s.Applied})
	for i := range count {
		spec := appspec.Spec{Name: fmt.Sprint("s", i), Image: "web", Hosts: []string{fmt.Sprintf("s%d.test", i)}}
		s = mustApply(t, s, PutService{Spec: spec.WithDefaults()})
	}
	return s
}

// A batch therefore has the properties of TakeTurns, and a refused entry affects no other.
func TestTurnBatchEqualsItsEntriesOneByOne(t *testing.T) {
	start := clusterWithServices(t, 3)
	rapid.Check(t, func(t *rapid.T) {
		s := start
		for range 12 {
			batch, singles := drawTurnBatch(t, s)
			stamp := s.Stamp + int64(drawUniform(t, 1500))
			published := snapshotBytes(t, s)

			want := *s
			want.Stamp = stamp
			var wantGrants []TurnGrant
			for _, c := range singles {
				next, result, err := Apply(&want, s.Applied+1, 1, stamp, c)
				from, _ := result.(uint64)
				want, wantGrants = *next, append(wantGrants, TurnGrant{From: from, Refused: err != nil})
			}

			got, grants, err := Apply(s, s.Applied+1, 1, stamp, batch)
			if err := errors.Join(err, Check(got)); err != nil {
				t.Fatal(err)
			}
			if !slices.Equal(grants.([]TurnGrant), wantGrants) || !sameContent(t, got, &want) {
				t.Fatalf("%+v gives %v and %+v, want %v and %+v", batch, grants, got, wantGrants, want)
			}

			if again, _, _ := Apply(got, got.Applied+1, 1, stamp, batch); !sameContent(t, got, again) {
				t.Fatalf("%+v changes the state again", batch)
			}
			if !bytes.Equal(published, snapshotBytes(t, s)) {
				t.Fatalf("%+v wrote to the previous state", batch)
			}
			s = got
		}
	})
}

func TestTurnBatchOfUnknownNodeIsRefused(t *testing.T) {
	s := clusterWithServices(t, 1)
	batch := TakeTurnBatch{Node: "n9", Entries: []TurnEntry{{Service: "s0", Seq: 1, Count: 1}}}
	if _, _, err := Apply(s, s.Applied+1, 1, s.Stamp, batch); !errors.Is(err, ErrNoSuchNode) {
		t.Errorf("Apply = %v, want ErrNoSuchNode", err)
	}
}

func TestTurnBatchCopiesServicesAndLeasesOnce(t *testing.T) {
	testutil.WithoutRace(t)
	s := clusterWithServices(t, 50)
	var entries []TurnEntry
	for _, sv := range s.Services {
		entries = append(entries, TurnEntry{Service: sv.Name, Seq: 1, Count: 1})
	}
	s = mustApply(t, s, TakeTurnBatch{Node: "n1", Epoch: 1, Entries: entries})

	allocations := func(entries []TurnEntry) float64 {
		return testing.AllocsPerRun(10, func() {
			Apply(s, s.Applied+1, 1, s.Stamp, TakeTurnBatch{Node: "n1", Epoch: 2, Entries: entries})
		})
	}
	if one, all := allocations(entries[:1]), allocations(entries); all > one {
		t.Errorf("%d entries make %v allocations, want %v as for one", len(entries), all, one)
	}
}

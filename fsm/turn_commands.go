package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"orch/fsm/appspec"
)

// TakeTurns issues Count turns to a node and counts Served requests. Its result is the first turn,
// a uint64. Repeating the same Epoch and Seq returns the same range.
type TakeTurns struct {
	Service string `json:"service"`
	Node    string `json:"node"`
	Epoch   uint64 `json:"epoch"`
	Seq     uint64 `json:"seq"`
	Count   uint64 `json:"count"`
	Served  uint64 `json:"served"`
	// Busy and Worked are the load of this node's containers; see Bucket.
	Busy   uint64 `json:"busy,omitempty" level:"9"`
	Worked uint64 `json:"worked,omitempty" level:"9"`
	// Ago is the age of these counts in seconds, if the node could not reach a leader earlier.
	Ago uint32 `json:"ago,omitempty" level:"10"`
}

func (TakeTurns) Kind() Kind { return KindTakeTurns }

func (t TakeTurns) apply(d *draft) (any, error) {
	if t.Count > MaxTurnsPerTake {
		return nil, fmt.Errorf("%w: cannot take %d turns at once; the limit is %d", ErrOutOfRange, t.Count, MaxTurnsPerTake)
	}
	if _, ok := d.Node(t.Node); !ok {
		return nil, fmt.Errorf("%w: %q", ErrNoSuchNode, t.Node)
	}

	d.Services = slices.Clone(d.Services)
	d.Leases = slices.Clone(d.Leases)
	return d.issueTurns(t)
}

// TakeTurnBatch is a TakeTurns for each of several services. Its result is a []TurnGrant, in the order
// of the entries. Each entry is refused or recognized as a repeat on its own, so it may be repeated in
// another batch.
type TakeTurnBatch struct {
	Node    string      `json:"node" level:"21"`
	Epoch   uint64      `json:"epoch"`
	Entries []TurnEntry `json:"entries"`
}

// TurnEntry is one service's part of a TakeTurnBatch. Its fields are those of TakeTurns.
type TurnEntry struct {
	Service string `json:"service"`
	Seq     uint64 `json:"seq"`
	Count   uint32 `json:"count,omitempty"`
	Served  uint64 `json:"served,omitempty"`
	Busy    uint64 `json:"busy,omitempty"`
	Worked  uint64 `json:"worked,omitempty"`
	Ago     uint32 `json:"ago,omitempty"`
}

// TurnGrant is the result of a TurnEntry.
type TurnGrant struct {
	From    uint64 `json:"from"`              // the first turn
	Refused bool   `json:"refused,omitempty"` // the service does not exist, or the entry is stale
}

func (TakeTurnBatch) Kind() Kind { return KindTakeTurnBatch }

func (b TakeTurnBatch) apply(d *draft) (any, error) {
	if _, ok := d.Node(b.Node); !ok {
		return nil, fmt.Errorf("%w: %q", ErrNoSuchNode, b.Node)
	}

	d.Services = slices.Clone(d.Services)
	d.Leases = slices.Clone(d.Leases)

	grants := make([]TurnGrant, len(b.Entries))
	for i, e := range b.Entries {
		from, err := d.issueTurns(TakeTurns{
			Service: e.Service, Node: b.Node, Epoch: b.Epoch, Seq: e.Seq, Count: uint64(e.Count),
			Served: e.Served, Busy: e.Busy, Worked: e.Worked, Ago: e.Ago,
		})
		grants[i] = TurnGrant{From: from, Refused: err != nil}
	}

	return grants, nil
}

// issueTurns returns the first turn. It writes to d.Services and d.Leases, which the caller must have
// copied. It changes nothing if it returns an error.
func (d *draft) issueTurns(t TakeTurns) (uint64, error) {
	i, held := slices.BinarySearchFunc(d.Leases, t, func(l Lease, t TakeTurns) int {
		return cmp.Or(cmp.Compare(l.Service, t.Service), cmp.Compare(l.Node, t.Node))
	})
	if held {
		last := d.Leases[i]
		switch order := cmp.Or(cmp.Compare(t.Epoch, last.Epoch), cmp.Compare(t.Seq, last.Seq)); {
		case order < 0:
			return 0, fmt.Errorf("%w: turns for %s were taken at epoch %d seq %d; this is epoch %d seq %d",
				ErrStale, t.Node, last.Epoch, last.Seq, t.Epoch, t.Seq)
		case order == 0 && t.Count != last.Count:
			return 0, fmt.Errorf("%w: epoch %d seq %d of %s took %d turns; it cannot be repeated for %d",
				ErrStale, t.Epoch, t.Seq, t.Node, last.Count, t.Count)
		case order == 0:
			return last.From, nil
		}
	}

	k, ok := findService(d.Services, t.Service)
	if !ok {
		return 0, fmt.Errorf("%w: %q", ErrNoSuchService, t.Service)
	}
	s := &d.Services[k]

	lease := Lease{Service: t.Service, Node: t.Node, Epoch: t.Epoch, Seq: t.Seq, From: s.Turn, Count: t.Count}
	if held {
		d.Leases[i] = lease
	} else {
		d.Leases = slices.Insert(d.Leases, i, lease)
	}

	s.Turn += t.Count
	if t.Served > 0 || t.Busy > 0 || t.Worked > 0 {
		s.Buckets = addToBuckets(s.Buckets, Bucket{d.Stamp/1000 - int64(t.Ago), t.Served, t.Busy, t.Worked}, s.Spec.Scale)
	}

	return lease.From, nil
}

// addToBuckets adds a report to a copy of the buckets, and drops those that are older than the
// window plus the cooldown.
func addToBuckets(old []Bucket, report Bucket, sc appspec.Scale) []Bucket {
	keep := int64(sc.Window+sc.Cooldown)/1e9 + 1
	for len(old) > 0 && old[0].Second <= report.Second-keep {
		old = old[1:]
	}
	b := slices.Clone(old)
	k := len(b)
	for k > 0 && b[k-1].Second >= report.Second {
		k--
	}
	if k == len(b) || b[k].Second != report.Second {
		return slices.Insert(b, k, report)
	}
	b[k].Count += report.Count
	b[k].Busy += report.Busy
	b[k].Worked += report.Worked
	return b
}

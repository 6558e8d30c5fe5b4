package testcluster

import (
	"context"
	"fmt"
	"time"
)

// compareTimeout allows for an election on a busy machine.
const compareTimeout = time.Minute

// Member is a node that a test can query and run orchctl on.
type Member struct {
	Get func(ctx context.Context, path string, into any) error
	Ctl func(ctx context.Context, args ...string) (string, error)
}

// Member returns the node as an argument for CompareStates.
func (n *Node) Member() Member { return Member{n.get, n.Ctl} }

type stateHash struct {
	Hash  string
	Index uint64
}

type hashReport struct {
	Node    string      `json:"node"`
	Applied uint64      `json:"applied_index"`
	Hashes  []stateHash `json:"state_hashes"`
}

// CompareStates makes the nodes compare their states now, and returns the log index. It fails unless all take
// part, their hashes are equal, and no status reports a difference, before or afterwards.
func CompareStates(ctx context.Context, members ...Member) (index uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, compareTimeout)
	defer cancel()
	poll := func(try func() error) error { return Poll(ctx, 100*time.Millisecond, try) }
	if err := checkNoDifference(ctx, members); err != nil {
		return 0, err
	}
	var before hashReport
	if err := poll(func() error { return members[0].Get(ctx, "/v1/node/report", &before) }); err != nil {
		return 0, err
	}
	for _, label := range []string{"compared=yes", "compared-"} { // any change of a node begins a comparison
		err := poll(func() error {
			_, err := members[0].Ctl(ctx, "label", before.Node, label)
			return err
		})
		if err != nil {
			return 0, err
		}
	}
	err = poll(func() (err error) {
		index, err = equalHashesAfter(ctx, members, before.Applied)
		return err
	})
	if err != nil {
		return 0, err
	}
	return index, checkNoDifference(ctx, members)
}

// equalHashesAfter returns the index of the nodes' newest hashes, if they are equal and later than an index.
func equalHashesAfter(ctx context.Context, members []Member, after uint64) (uint64, error) {
	var first stateHash
	for i, m := range members {
		var r hashReport
		if err := m.Get(ctx, "/v1/node/report", &r); err != nil {
			return 0, err
		}
		if len(r.Hashes) == 0 {
			return 0, fmt.Errorf("%s has no hash of its state", r.Node)
		}
		newest := r.Hashes[len(r.Hashes)-1]
		if i == 0 {
			first = newest
		}
		if newest != first || newest.Index <= after {
			return 0, fmt.Errorf("%s has the hash %+v, want %+v and an index above %d", r.Node, newest, first, after)
		}
	}
	return first.Index, nil
}

func checkNoDifference(ctx context.Context, members []Member) error {
	for _, m := range members {
		var status struct {
			Impaired []struct{ What, Reason string }
		}
		if err := Poll(ctx, time.Second, func() error { return m.Get(ctx, "/v1/status", &status) }); err != nil {
			return err
		}
		for _, i := range status.Impaired {
			if i.What == "state" {
				return fmt.Errorf("status reports that %s", i.Reason)
			}
		}
	}
	return nil
}

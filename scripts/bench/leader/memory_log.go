package main

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"orch/agent/control"
	"orch/fsm"
)

// memoryLog is the state machine behind an in-memory log. It also simulates nodes that respond
// immediately.
type memoryLog struct {
	*fsm.Store
	mu sync.Mutex // serializes commands
}

func newMemoryLog(s *fsm.State) *memoryLog {
	l := &memoryLog{Store: fsm.NewStore()}
	var b bytes.Buffer
	if err := errors.Join(fsm.WriteSnapshot(&b, s), l.Restore(&b)); err != nil {
		panic(err) // the state is built by this program
	}
	return l
}

// Propose implements control.Proposer.
func (l *memoryLog) Propose(_ context.Context, c fsm.Command) (any, error) {
	data, err := fsm.Encode(time.Now().UnixMilli(), c)
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	result := l.Apply(l.View().Applied+1, 1, data)
	err, _ = result.(error)
	return result, err
}

// Barrier implements control.Proposer.
func (l *memoryLog) Barrier(ctx context.Context) error { return ctx.Err() }

// waitForFirstRound returns once the leader has recorded that it has checked every container.
func (l *memoryLog) waitForFirstRound(ctx context.Context) error {
	changed, unsubscribe := l.Subscribe()
	defer unsubscribe()
	for !slices.ContainsFunc(l.View().Events, func(e fsm.Event) bool { return e.Kind == "polled" }) {
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// Members implements control.Members.
func (l *memoryLog) Members() (all []control.Member) {
	for _, n := range l.View().Nodes {
		all = append(all, control.Member{ID: n.ID, Status: "alive", Since: time.Now()})
	}
	return all
}

// Changed implements control.Members.
func (l *memoryLog) Changed() <-chan struct{} { return nil }

// Report implements control.Peers.
func (l *memoryLog) Report(context.Context, string) (control.Report, error) {
	at := l.View().Applied
	return control.Report{Applied: at, Serving: at}, nil
}

// ProbeFrom implements control.Peers. Other nodes are never asked for a second opinion.
func (l *memoryLog) ProbeFrom(context.Context, string, fsm.Container) error {
	return errors.New("remote probes are not simulated")
}

// Voters implements control.Voters.
func (l *memoryLog) Voters() (all []control.Voter, err error) {
	for _, n := range l.View().Nodes {
		all = append(all, control.Voter{ID: n.ID, Addr: n.RaftAddr, Voter: true})
	}
	return all, nil
}

// Silent implements control.Voters.
func (l *memoryLog) Silent() map[string]time.Time { return nil }

var errFixedMembership = errors.New("membership changes are not simulated")

// AddNonvoter implements control.Voters. It always fails.
func (l *memoryLog) AddNonvoter(context.Context, string, string) error { return errFixedMembership }

// AddVoter implements control.Voters. It always fails.
func (l *memoryLog) AddVoter(context.Context, string, string) error { return errFixedMembership }

// Remove implements control.Voters. It always fails.
func (l *memoryLog) Remove(context.Context, string) error { return errFixedMembership }

// Transfer implements control.Voters. It always fails.
func (l *memoryLog) Transfer(context.Context, string) error { return errFixedMembership }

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

// log is the table behind a log in memory, and nodes that answer at once.
type log struct {
	*fsm.Store
	mu sync.Mutex // one command after the other
}

func newLog(s *fsm.State) *log {
	l := &log{Store: fsm.NewStore()}
	var b bytes.Buffer
	if err := errors.Join(fsm.WriteSnapshot(&b, s), l.Restore(&b)); err != nil {
		panic(err) // the table is ours
	}
	return l
}

// Propose implements control.Proposer.
func (l *log) Propose(_ context.Context, c fsm.Command) (any, error) {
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
func (l *log) Barrier(ctx context.Context) error { return ctx.Err() }

// polled returns once the leader has noted that it has polled every container.
func (l *log) polled(ctx context.Context) error {
	poke, end := l.Subscribe()
	defer end()
	for !slices.ContainsFunc(l.View().Events, func(e fsm.Event) bool { return e.Kind == "polled" }) {
		select {
		case <-poke:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// Members implements control.Members.
func (l *log) Members() (all []control.Member) {
	for _, n := range l.View().Nodes {
		all = append(all, control.Member{ID: n.ID, Status: "alive", Since: time.Now()})
	}
	return all
}

// Kick implements control.Members.
func (l *log) Kick() <-chan struct{} { return nil }

// Report implements control.Peers.
func (l *log) Report(context.Context, string) (control.Report, error) {
	at := l.View().Applied
	return control.Report{Applied: at, Serving: at}, nil
}

// ProbeFrom implements control.Peers: the leader's word is enough.
func (l *log) ProbeFrom(context.Context, string, fsm.Container) error {
	return errors.New("it is not asked")
}

// Voters implements control.Voters.
func (l *log) Voters() (all []control.Voter, err error) {
	for _, n := range l.View().Nodes {
		all = append(all, control.Voter{ID: n.ID, Addr: n.RaftAddr, Voter: true})
	}
	return all, nil
}

// Silent implements control.Voters.
func (l *log) Silent() map[string]time.Time { return nil }

var errFixed = errors.New("the members do not change here")

// AddNonvoter implements control.Voters, as do the methods below.
func (l *log) AddNonvoter(context.Context, string, string) error { return errFixed }

// AddVoter changes nothing.
func (l *log) AddVoter(context.Context, string, string) error { return errFixed }

// Remove changes nothing.
func (l *log) Remove(context.Context, string) error { return errFixed }

// Transfer changes nothing.
func (l *log) Transfer(context.Context, string) error { return errFixed }

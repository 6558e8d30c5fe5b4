package autojoin

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// fakeLeader is an Orchd that is the leader and has a renewable token. It also fakes the Cloud.
type fakeLeader struct {
	Joiner
	mu            sync.Mutex
	token         Invitation
	tokensCreated int
	nodes         []Peer
	removed       []string
	terminated    map[string]bool
	cloudCalls    int
}

func (l *fakeLeader) ReadStatus(context.Context) (NodeStatus, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return NodeStatus{Node: "a", Cluster: "c", Leader: "a", Nodes: slices.Clone(l.nodes), Votes: 3}, nil
}

func (l *fakeLeader) Invite(_ context.Context, fresh bool) (Invitation, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if fresh {
		l.tokensCreated++
		l.token = Invitation{Token: fmt.Sprintf("made %d", l.tokensCreated), Uses: 64, Expires: time.Now().Add(72 * time.Hour)}
	}
	return l.token, nil
}

func (l *fakeLeader) Remove(_ context.Context, id string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.removed = append(l.removed, id)
	l.nodes = slices.DeleteFunc(l.nodes, func(p Peer) bool { return p.ID == id })
	return nil
}

func (l *fakeLeader) Probe(context.Context, string, string) error { return nil }

func (l *fakeLeader) Terminated(context.Context, []string) (map[string]bool, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cloudCalls++
	return l.terminated, nil
}

// runLeader runs the controller of a leader in a bubble. script inspects and changes the fake
// between calls to advance, which lets virtual time pass.
func runLeader(t *testing.T, l *fakeLeader, script func(t *testing.T, sim *simulation, advance func(time.Duration), status *string)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		sim, status := newSimulation(1, time.Millisecond), ""
		if l.token.Token == "" {
			l.token = Invitation{Token: "first", Uses: 16, Expires: time.Now().Add(24 * time.Hour)}
		}
		setStatus := func(s string) {
			l.mu.Lock()
			defer l.mu.Unlock()
			status = s
		}
		ctx, cancel := context.WithCancel(t.Context())
		controller := New(Config{
			Interval:    30 * time.Second,
			PeerTimeout: 2 * time.Minute,
			Logger:      slog.New(slog.DiscardHandler),
			SetStatus:   setStatus,
		}, sim, l, l, l)
		done := make(chan error)
		go func() { done <- controller.Run(ctx) }()
		l.mu.Lock()
		script(t, sim, func(d time.Duration) {
			l.mu.Unlock()
			time.Sleep(d)
			l.mu.Lock()
		}, &status)
		l.mu.Unlock()
		cancel()
		<-done
	})
}

// The token is renewed long before it expires, and when it is used up. A token that a user has
// created is not replaced early.
func TestTokenIsRenewed(t *testing.T) {
	l := &fakeLeader{nodes: []Peer{{ID: "a", Addr: "a:1"}}}
	runLeader(t, l, func(t *testing.T, sim *simulation, advance func(time.Duration), _ *string) {
		currentRecord := func() Record {
			t.Helper()
			sim.mu.Lock()
			defer sim.mu.Unlock()
			record, err := Newest(t.Context(), lockedStore{sim}, 1)
			if err != nil || record.Number != 1 || record.Token != l.token.Token {
				t.Fatalf("record %d has token %q, %v; want %+v", record.Number, record.Token, err, l.token)
			}
			return record
		}
		for range 10 * 24 {
			advance(time.Hour)
			if record := currentRecord(); time.Until(record.Expires) < 5*time.Hour {
				t.Fatalf("the token expires at %s, in less than 5 hours", record.Expires)
			}
		}
		if l.tokensCreated < 4 || l.tokensCreated > 6 {
			t.Errorf("%d tokens were created in 10 days, want 4 to 6", l.tokensCreated)
		}
		before := l.tokensCreated
		l.token = Invitation{Token: "user token", Uses: 1, Expires: time.Now().Add(time.Hour)}
		advance(30 * time.Minute)
		if currentRecord(); l.tokensCreated != before {
			t.Error("the user's token was replaced after half an hour")
		}
		l.token.Uses = 0
		advance(2 * time.Minute)
		if currentRecord(); l.tokensCreated != before+1 {
			t.Error("a used-up token was not replaced")
		}
	})
}

// A node is removed if its instance is terminated or has long been unknown, but not if it is only
// stopped. No node is removed if the cloud does not know the leader's own instance.
func TestLeaderRemovesOnlyTerminatedInstances(t *testing.T) {
	nodes := func() []Peer {
		return []Peer{{ID: "a"}, {ID: "alive"}, {ID: "stopped", Dead: true}, {ID: "terminated", Dead: true}, {ID: "unknown", Dead: true}}
	}
	l := &fakeLeader{nodes: nodes(), terminated: map[string]bool{"a": false, "alive": false, "stopped": false, "terminated": true}}
	runLeader(t, l, func(t *testing.T, _ *simulation, advance func(time.Duration), _ *string) {
		advance(5 * time.Minute)
		if !slices.Equal(l.removed, []string{"terminated"}) {
			t.Errorf("removed %q after five minutes, want only the terminated instance", l.removed)
		}
		advance(24 * time.Hour)
		if !slices.Equal(l.removed, []string{"terminated", "unknown"}) {
			t.Errorf("removed %q after a day, want the terminated and the unknown instance", l.removed)
		}
	})
	l = &fakeLeader{nodes: nodes(), terminated: map[string]bool{}}
	runLeader(t, l, func(t *testing.T, _ *simulation, advance func(time.Duration), status *string) {
		advance(24 * time.Hour)
		if len(l.removed) > 0 || !strings.Contains(*status, "does not know this instance") {
			t.Errorf("in the wrong region: removed %q with status %q; want no removal and an explanation", l.removed, *status)
		}
	})
}

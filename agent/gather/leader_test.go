package gather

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

// fakeLeader is a node that leads, with a token that can be exchanged, in a cloud that is told what
// it knows.
type fakeLeader struct {
	Door
	mu            sync.Mutex
	token         Invitation
	tokensCreated int
	nodes         []Peer
	removed       []string
	terminated    map[string]bool
	cloudCalls    int
}

func (l *fakeLeader) Look(context.Context) (Local, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Local{Node: "a", Cluster: "c", Leader: "a", Nodes: slices.Clone(l.nodes), Votes: 3}, nil
}

func (l *fakeLeader) Invite(_ context.Context, fresh bool) (Invitation, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if fresh {
		l.tokensCreated++
		l.token = Invitation{Token: fmt.Sprintf("made %d", l.tokensCreated), Uses: 64, Ends: time.Now().Add(72 * time.Hour)}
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

func (l *fakeLeader) Answers(context.Context, string, string) error { return nil }

func (l *fakeLeader) Fate(context.Context, []string) (map[string]bool, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cloudCalls++
	return l.terminated, nil
}

// runLeader runs a leader's machine in a bubble. during looks at it, and changes it, after each
// time that it lets go by.
func runLeader(t *testing.T, l *fakeLeader, script func(t *testing.T, sim *simulation, advance func(time.Duration), status *string)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		sim, status := newSimulation(1, time.Millisecond), ""
		if l.token.Token == "" {
			l.token = Invitation{Token: "first", Uses: 16, Ends: time.Now().Add(24 * time.Hour)}
		}
		setStatus := func(s string) {
			l.mu.Lock()
			defer l.mu.Unlock()
			status = s
		}
		ctx, cancel := context.WithCancel(t.Context())
		g := New(Config{Interval: 30 * time.Second, Patience: 2 * time.Minute, Logger: slog.New(slog.DiscardHandler), Say: setStatus}, sim, l, l, l)
		done := make(chan error)
		go func() { done <- g.Run(ctx) }()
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

// TestTokenIsRenewed long before its end, and when it is used up; one that a person has made
// for a purpose of their own is left to them.
func TestTokenIsRenewed(t *testing.T) {
	l := &fakeLeader{nodes: []Peer{{ID: "a", Addr: "a:1"}}}
	runLeader(t, l, func(t *testing.T, sim *simulation, advance func(time.Duration), _ *string) {
		currentRecord := func() Notice {
			t.Helper()
			sim.mu.Lock()
			defer sim.mu.Unlock()
			n, err := Newest(t.Context(), lockedStore{sim}, 1)
			if err != nil || n.Number != 1 || n.Token != l.token.Token {
				t.Fatalf("notice %d has token %q, %v; it is %+v", n.Number, n.Token, err, l.token)
			}
			return n
		}
		for range 10 * 24 {
			advance(time.Hour)
			if n := currentRecord(); time.Until(n.Ends) < 5*time.Hour {
				t.Fatalf("the token ends at %s", n.Ends)
			}
		}
		if l.tokensCreated < 4 || l.tokensCreated > 6 {
			t.Errorf("%d tokens in 10 days", l.tokensCreated)
		}
		before := l.tokensCreated
		l.token = Invitation{Token: "a person's", Uses: 1, Ends: time.Now().Add(time.Hour)}
		advance(30 * time.Minute)
		if currentRecord(); l.tokensCreated != before {
			t.Error("a person's token was voided after half an hour")
		}
		l.token.Uses = 0
		advance(2 * time.Minute)
		if currentRecord(); l.tokensCreated != before+1 {
			t.Error("a token that is used up was not exchanged")
		}
	})
}

// TestLeaderRemovesOnlyTerminatedInstances: a node goes whose machine is terminated, or unknown for long; not one that is only
// stopped, and none where the cloud does not know who asks.
func TestLeaderRemovesOnlyTerminatedInstances(t *testing.T) {
	nodes := func() []Peer {
		return []Peer{{ID: "a"}, {ID: "alive"}, {ID: "stopped", Dead: true}, {ID: "terminated", Dead: true}, {ID: "unknown", Dead: true}}
	}
	l := &fakeLeader{nodes: nodes(), terminated: map[string]bool{"a": false, "alive": false, "stopped": false, "terminated": true}}
	runLeader(t, l, func(t *testing.T, _ *simulation, advance func(time.Duration), _ *string) {
		advance(5 * time.Minute)
		if !slices.Equal(l.removed, []string{"terminated"}) {
			t.Errorf("after five minutes %q are removed", l.removed)
		}
		advance(24 * time.Hour)
		if !slices.Equal(l.removed, []string{"terminated", "unknown"}) {
			t.Errorf("after a day %q are removed", l.removed)
		}
	})
	l = &fakeLeader{nodes: nodes(), terminated: map[string]bool{}}
	runLeader(t, l, func(t *testing.T, _ *simulation, advance func(time.Duration), status *string) {
		advance(24 * time.Hour)
		if len(l.removed) > 0 || !strings.Contains(*status, "does not know this very machine") {
			t.Errorf("in another region %q are removed; it says %q", l.removed, *status)
		}
	})
}

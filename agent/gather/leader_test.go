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

// led is a node that leads, with a token that can be exchanged, in a cloud that is told what
// it knows.
type led struct {
	Door
	mu      sync.Mutex
	now     Invitation
	made    int
	nodes   []Peer
	removed []string
	fate    map[string]bool
	asked   int
}

func (l *led) Look(context.Context) (Local, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Local{Node: "a", Cluster: "c", Leader: "a", Nodes: slices.Clone(l.nodes), Votes: 3}, nil
}

func (l *led) Invite(_ context.Context, fresh bool) (Invitation, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if fresh {
		l.made++
		l.now = Invitation{Token: fmt.Sprintf("made %d", l.made), Uses: 64, Ends: time.Now().Add(72 * time.Hour)}
	}
	return l.now, nil
}

func (l *led) Remove(_ context.Context, id string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.removed = append(l.removed, id)
	l.nodes = slices.DeleteFunc(l.nodes, func(p Peer) bool { return p.ID == id })
	return nil
}

func (l *led) Answers(context.Context, string, string) error { return nil }

func (l *led) Fate(context.Context, []string) (map[string]bool, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.asked++
	return l.fate, nil
}

// leads runs a leader's machine in a bubble. during looks at it, and changes it, after each
// time that it lets go by.
func leads(t *testing.T, l *led, during func(t *testing.T, w *world, after func(time.Duration), said *string)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w, said := newWorld(1, time.Millisecond), ""
		if l.now.Token == "" {
			l.now = Invitation{Token: "first", Uses: 16, Ends: time.Now().Add(24 * time.Hour)}
		}
		say := func(s string) {
			l.mu.Lock()
			defer l.mu.Unlock()
			said = s
		}
		ctx, cancel := context.WithCancel(t.Context())
		g := New(Config{Interval: 30 * time.Second, Patience: 2 * time.Minute, Logger: slog.New(slog.DiscardHandler), Say: say}, w, l, l, l)
		done := make(chan error)
		go func() { done <- g.Run(ctx) }()
		l.mu.Lock()
		during(t, w, func(d time.Duration) {
			l.mu.Unlock()
			time.Sleep(d)
			l.mu.Lock()
		}, &said)
		l.mu.Unlock()
		cancel()
		<-done
	})
}

// TestTokenIsRenewed long before its end, and when it is used up; one that a person has made
// for a purpose of their own is left to them.
func TestTokenIsRenewed(t *testing.T) {
	l := &led{nodes: []Peer{{ID: "a", Addr: "a:1"}}}
	leads(t, l, func(t *testing.T, w *world, after func(time.Duration), _ *string) {
		posted := func() Notice {
			t.Helper()
			w.mu.Lock()
			defer w.mu.Unlock()
			n, err := Newest(t.Context(), still{w}, 1)
			if err != nil || n.Number != 1 || n.Token != l.now.Token {
				t.Fatalf("notice %d has token %q, %v; it is %+v", n.Number, n.Token, err, l.now)
			}
			return n
		}
		for range 10 * 24 {
			after(time.Hour)
			if n := posted(); time.Until(n.Ends) < 5*time.Hour {
				t.Fatalf("the token ends at %s", n.Ends)
			}
		}
		if l.made < 4 || l.made > 6 {
			t.Errorf("%d tokens in 10 days", l.made)
		}
		before := l.made
		l.now = Invitation{Token: "a person's", Uses: 1, Ends: time.Now().Add(time.Hour)}
		after(30 * time.Minute)
		if posted(); l.made != before {
			t.Error("a person's token was voided after half an hour")
		}
		l.now.Uses = 0
		after(2 * time.Minute)
		if posted(); l.made != before+1 {
			t.Error("a token that is used up was not exchanged")
		}
	})
}

// TestBury: a node goes whose machine is terminated, or unknown for long; not one that is only
// stopped, and none where the cloud does not know who asks.
func TestBury(t *testing.T) {
	nodes := func() []Peer {
		return []Peer{{ID: "a"}, {ID: "alive"}, {ID: "stopped", Dead: true}, {ID: "terminated", Dead: true}, {ID: "unknown", Dead: true}}
	}
	l := &led{nodes: nodes(), fate: map[string]bool{"a": false, "alive": false, "stopped": false, "terminated": true}}
	leads(t, l, func(t *testing.T, _ *world, after func(time.Duration), _ *string) {
		after(5 * time.Minute)
		if !slices.Equal(l.removed, []string{"terminated"}) {
			t.Errorf("after five minutes %q are removed", l.removed)
		}
		after(24 * time.Hour)
		if !slices.Equal(l.removed, []string{"terminated", "unknown"}) {
			t.Errorf("after a day %q are removed", l.removed)
		}
	})
	l = &led{nodes: nodes(), fate: map[string]bool{}}
	leads(t, l, func(t *testing.T, _ *world, after func(time.Duration), said *string) {
		after(24 * time.Hour)
		if len(l.removed) > 0 || !strings.Contains(*said, "does not know this very machine") {
			t.Errorf("in another region %q are removed; it says %q", l.removed, *said)
		}
	})
}

package signpost

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// world is a cluster and a post, as a test has them.
type world struct {
	nodes  []Node
	facts  map[string]nodeState
	leads  bool
	cutOff bool // it leads as far as it knows
	led    []string
	fault  error
	told   int // how often the post was changed
	keeper *Keeper
}

func (w *world) Nodes(context.Context) ([]Node, bool, error) { return w.nodes, w.leads, nil }

func (w *world) Leads(context.Context) error {
	if w.cutOff {
		return errors.New("leadership lost")
	}
	return nil
}

func (w *world) Points(context.Context) ([]string, error) { return slices.Clone(w.led), w.fault }

func (w *world) Point(_ context.Context, to []string) (bool, error) {
	if w.fault != nil {
		return false, w.fault
	}
	w.told++
	w.led = to
	return true, nil
}

// bubble has a keeper for a world of three nodes, all of which clients are led to.
func bubble(t *testing.T, do func(w *world, k *Keeper)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{facts: map[string]nodeState{}, leads: true}
		for _, id := range []string{"a", "b", "c"} {
			w.nodes = append(w.nodes, Node{ID: id, Public: id, To: []string{id}})
			w.facts[id], w.led = stateServing, append(w.led, id)
		}
		w.keeper = New(Config{Name: "x", Logger: slog.New(slog.DiscardHandler), Pause: 5 * time.Second}, w, w)
		w.keeper.probe = func(_ context.Context, id string) nodeState { return w.facts[id] }
		do(w, w.keeper)
	})
}

// after has the keeper work for a while, and says whom the post leads to then.
func (w *world) after(d time.Duration) string {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(probeInterval) {
		w.keeper.recordResult(context.Background(), w.keeper.reconcile(context.Background()))
	}
	return fmt.Sprint(w.led)
}

func TestLostAndBack(t *testing.T) {
	bubble(t, func(w *world, _ *Keeper) {
		want := func(now, want string) {
			t.Helper()
			if now != want {
				t.Errorf("clients are led to %s, want %s", now, want)
			}
		}
		want(w.after(time.Minute), "[a b c]")
		if w.told > 2 {
			t.Errorf("nothing has changed, and the post was told %d times", w.told)
		}
		w.facts["c"] = stateUnreachable
		want(w.after(time.Second), "[a b c]")
		want(w.after(2*time.Second), "[a b]")
		w.facts["c"] = stateServing
		want(w.after(4*time.Second), "[a b]")
		want(w.after(2*time.Second), "[a b c]")
		w.facts["c"] = stateUnreachable // soon after: it has to last for twice as long
		want(w.after(3*time.Second), "[a b]")
		w.facts["c"] = stateServing
		want(w.after(9*time.Second), "[a b]")
		want(w.after(2*time.Second), "[a b c]")
		w.led = []string{"b", "elsewhere"} // by a person
		want(w.after(refreshInterval+6*time.Second), "[a b c]")
		w.facts["a"], w.facts["b"], w.facts["c"] = stateUnreachable, stateUnreachable, stateUnreachable
		want(w.after(time.Hour), "[a b c]")
	})
}

// TestNewLeader goes on where the old one was: who was out is not let in at once.
func TestNewLeader(t *testing.T) {
	bubble(t, func(w *world, _ *Keeper) {
		w.leads, w.facts["c"], w.led = false, stateUnreachable, []string{"a", "b"}
		w.after(time.Minute)
		w.leads, w.told = true, 0
		if now := w.after(time.Minute); now != "[a b]" {
			t.Errorf("clients are led to %s", now)
		}
		w.leads, w.facts["c"] = false, stateServing
		w.after(time.Second)
		w.leads = true
		if now := w.after(4 * time.Second); now != "[a b]" {
			t.Errorf("it is just back, and clients are led to %s", now)
		}
		w.cutOff, w.facts["a"], w.facts["b"] = true, stateUnreachable, stateUnreachable
		if now := w.after(time.Hour); now != "[a b]" {
			t.Errorf("a leader that is cut off has clients led to %s", now)
		}
	})
}

// TestTrouble is told as long as it lasts, by those too that may lead next.
func TestTrouble(t *testing.T) {
	for _, leads := range []bool{true, false} {
		bubble(t, func(w *world, k *Keeper) {
			w.leads = leads
			w.after(time.Second)
			w.fault = errors.New("the key is wrong")
			w.after(refreshInterval + 5*time.Second)
			if reason, since := k.Impaired(); !strings.Contains(reason, "the key is wrong") || time.Since(since) > refreshInterval {
				t.Errorf("leads %t: %q since %s", leads, reason, since)
			}
			w.fault = nil
			w.after(refreshInterval + 5*time.Second)
			if reason, _ := k.Impaired(); reason != "" {
				t.Errorf("leads %t: %q goes on", leads, reason)
			}
		})
	}
}

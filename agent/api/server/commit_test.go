package server

import (
	"bytes"
	"context"
	"crypto"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
	"orch/scripts/testkit/testutil"
)

// Nothing was sent, so nothing was changed, and the follower retries until there is a new leader.
func TestUnreachableLeaderIsRetried(t *testing.T) {
	leader, toLeader := startLeader(t)
	toGone := api.NewClient(testutil.ReserveAddr(), nil)
	if _, err := toGone.Propose(t.Context(), fsm.ManualScale{Service: "acts", Count: 2}); !errors.Is(err, api.ErrNoLeader) || errors.Is(err, api.ErrUnknown) {
		t.Errorf("%v, want no leader", err)
	}
	n := &changingLeaderNode{fakeNode: fakeNode{Store: leader.Store}, leaders: []*api.Client{toGone, toGone, toLeader}}
	if err := serve(t, n).Scale(t.Context(), "acts", 3); err != nil || leader.View().Services[0].Manual != 3 {
		t.Errorf("scaling while the leader changes: %v, %+v", err, leader.View().Services[0])
	}
}

// changingLeaderNode forwards each proposal to the next of its leaders, and then stays with the
// last.
type changingLeaderNode struct {
	fakeNode
	calls   atomic.Int32
	leaders []*api.Client
}

func (n *changingLeaderNode) Propose(ctx context.Context, c fsm.Command) (any, error) {
	i := min(int(n.calls.Add(1)), len(n.leaders)) - 1
	return n.leaders[i].Propose(ctx, c)
}

// This checks what is retried, for how long, and which error is returned.
func TestRetry(t *testing.T) {
	other := errors.New("other")
	for name, c := range map[string]struct {
		repeat idempotency
		errs   []error // one per attempt; the last one repeats
		want   error
		not    error
		after  time.Duration
	}{
		"at once": {notIdempotent, []error{nil}, nil, nil, 0},
		"an election": {notIdempotent, []error{api.ErrNoLeader, api.ErrNoLeader, nil}, nil, nil,
			2 * retryInterval},
		"a refusal":               {idempotent, []error{fsm.ErrStale}, fsm.ErrStale, api.ErrNoLeader, 0},
		"another error":           {idempotent, []error{api.ErrNoLeader, other}, other, nil, retryInterval},
		"no leader at all":        {idempotent, []error{api.ErrNoLeader}, api.ErrNoLeader, api.ErrUnknown, leaderWait},
		"unknown, not repeatable": {notIdempotent, []error{api.ErrUnknown, nil}, api.ErrUnknown, api.ErrNoLeader, 0},
		"unknown, repeatable":     {idempotent, []error{api.ErrUnknown, nil}, nil, nil, retryInterval},
		// The error must not claim that nothing was changed.
		"unknown, then no leader": {idempotent, []error{api.ErrUnknown, api.ErrNoLeader}, api.ErrUnknown,
			api.ErrNoLeader, leaderWait},
		"unknown, then a conflict": {idempotent, []error{api.ErrUnknown, fsm.ErrStale}, api.ErrUnknown,
			fsm.ErrStale, retryInterval},
		// Clients wait on such a refusal, and the first attempt cannot have caused it.
		"unknown, then a lock": {idempotent, []error{api.ErrUnknown, fsm.ErrLocked}, fsm.ErrLocked,
			api.ErrUnknown, retryInterval},
	} {
		synctest.Test(t, func(t *testing.T) {
			tries, began := 0, time.Now()
			err := retry(t.Context(), c.repeat, func(_ context.Context, maybeApplied bool) error {
				err := c.errs[min(tries, len(c.errs)-1)]
				if want := tries > 0 && errors.Is(c.errs[0], api.ErrUnknown); maybeApplied != want {
					t.Errorf("%s, attempt %d: maybeApplied = %v", name, tries, maybeApplied)
				}
				tries++
				return err
			})
			if took := time.Since(began); !errors.Is(err, c.want) || c.not != nil && errors.Is(err, c.not) || took != c.after || took > 5*time.Second {
				t.Errorf("%s: %v after %s, want %v after %s", name, err, took, c.want, c.after)
			}
		})
	}
}

// A leader that accepts a command and never responds blocks the user for at most 5 s.
func TestUnresponsiveLeaderTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		err := retry(t.Context(), idempotent, func(ctx context.Context, _ bool) error {
			<-ctx.Done()
			return errors.Join(api.ErrUnknown, ctx.Err())
		})
		if took := time.Since(began); !errors.Is(err, api.ErrUnknown) || took > 5*time.Second {
			t.Errorf("%v after %s", err, took)
		}
	})
}

// The first attempt succeeded, but its response was lost.
func TestRetriedDeleteSucceeds(t *testing.T) {
	n := &lostResponseNode{}
	if err := serve(t, n).Delete(t.Context(), "acts"); err != nil || n.calls.Load() != 2 {
		t.Errorf("%v after %d tries", err, n.calls.Load())
	}
}

// lostResponseNode loses the response to the first command, and no longer finds the service for the
// second.
type lostResponseNode struct {
	fakeNode
	calls atomic.Int32
}

func (n *lostResponseNode) Propose(context.Context, fsm.Command) (any, error) {
	if n.calls.Add(1) == 1 {
		return nil, api.ErrUnknown
	}
	return nil, fsm.ErrNoSuchService
}

// The first attempt succeeded, but its response was lost, and the local state shows it late.
func TestRetriedNodeRemovalSucceeds(t *testing.T) {
	n := &scriptedRemovalNode{errs: []error{api.ErrUnknown, fsm.ErrStale, fsm.ErrNoSuchNode}}
	if _, err := serve(t, n).RemoveNode(t.Context(), "n8", true); err != nil || n.calls.Load() != 3 {
		t.Errorf("%v after %d tries", err, n.calls.Load())
	}
	n = &scriptedRemovalNode{errs: []error{fsm.ErrNoSuchNode}}
	if _, err := serve(t, n).RemoveNode(t.Context(), "n8", true); !errors.Is(err, fsm.ErrNoSuchNode) {
		t.Errorf("removing an unknown node: %v, want ErrNoSuchNode", err)
	}
}

// scriptedRemovalNode returns the next error of a list from each RemoveNode.
type scriptedRemovalNode struct {
	fakeNode
	calls atomic.Int32
	errs  []error
}

func (n *scriptedRemovalNode) RemoveNode(context.Context, string, bool, string) error {
	return n.errs[n.calls.Add(1)-1]
}

// A forced removal transfers leadership and removes a voter before it writes.
func TestForcedRemovalHasLongerTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for query, want := range map[string]int{"": http.StatusGatewayTimeout, "?force=1": http.StatusOK} {
			w := httptest.NewRecorder()
			newTestServer(&slowRemovalNode{}, asAdmin).routes().ServeHTTP(w, httptest.NewRequest("DELETE", "/v1/nodes/n8"+query, nil))
			if w.Code != want {
				t.Errorf("%q: %d %s, want %d", query, w.Code, w.Body, want)
			}
		}
	})
}

// slowRemovalNode takes as long to remove a node as a forced removal can.
type slowRemovalNode struct{ fakeNode }

func (*slowRemovalNode) RemoveNode(ctx context.Context, _ string, _ bool, _ string) error {
	select {
	case <-time.After(7 * time.Second):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Two nodes each consider the other the leader. Each attempt is forwarded only once.
func TestForwardingLoopIsBroken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := &forwardingNode{fakeNode: fakeNode{Store: fsm.NewStore()}}, &forwardingNode{fakeNode: fakeNode{Store: fsm.NewStore()}}
		toA, toB := serveInMemory(t, a), serveInMemory(t, b)
		a.other, b.other = toB, toA
		if err := toA.Transfer(t.Context(), "n9"); !errors.Is(err, api.ErrNoLeader) {
			t.Errorf("error = %v, want ErrNoLeader", err)
		}
		if a.calls.Load() != b.calls.Load() || a.calls.Load() > int32(leaderWait/retryInterval)+1 {
			t.Errorf("%d tries made %d hops", a.calls.Load(), b.calls.Load())
		}
	})
}

// forwardingNode believes that the other node is the leader.
type forwardingNode struct {
	fakeNode
	other *api.Client
	calls atomic.Int32
}

func (n *forwardingNode) Transfer(ctx context.Context, to, _ string) error {
	n.calls.Add(1)
	return n.other.Transfer(ctx, to)
}

// The hint appears exactly once, even if the error passes through a second node.
func TestErrorsSayWhatToDo(t *testing.T) {
	leader, toLeader := startLeader(t)
	c := serve(t, &fakeNode{Store: leader.Store, leader: toLeader})
	err := c.Scale(t.Context(), "none", 2)
	if err == nil || strings.Count(err.Error(), "orchctl ls") != 1 {
		t.Errorf("error = %v, want exactly one hint", err)
	}
	w := httptest.NewRecorder()
	if writeError(w, fmt.Errorf("forward: %w", &api.Error{Code: "stale", Message: "stale; the leader's hint"})); strings.Count(w.Body.String(), ";") != 1 {
		t.Errorf("a second hint was added: %s", w.Body)
	}
	for _, err := range []error{fsm.ErrStale, fsm.ErrNoSuchRow, fsm.ErrNoSuchNode, fsm.ErrNodeInUse, fsm.ErrNodeDown, api.ErrUnknown, context.DeadlineExceeded, errors.New("x")} {
		w := httptest.NewRecorder()
		writeError(w, err)
		if !strings.Contains(w.Body.String(), "; ") {
			t.Errorf("%v: %s", err, w.Body)
		}
	}
}

func FuzzPropose(f *testing.F) {
	data, err := fsm.Encode(0, fsm.Note{ID: "x", What: "note", By: "root on n1"})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(data)
	n := &fakeNode{Store: fsm.NewStore(), isLeader: true}
	h := newTestServer(n, asAdmin).routes()
	f.Fuzz(func(t *testing.T, body []byte) {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest("POST", "/v1/propose", bytes.NewReader(body)))
		if w.Code == 500 || n.Fatal() != nil {
			t.Errorf("%q: %d %s %v", body, w.Code, w.Body, n.Fatal())
		}
	})
}

// laggingNode has a stale state until it has caught up lag times.
type laggingNode struct {
	*fakeNode
	lag atomic.Int32
}

func (n *laggingNode) staleIfLagging() error {
	if n.lag.Load() > 0 {
		return fsm.ErrStale
	}
	return nil
}

func (n *laggingNode) CatchUp(context.Context) error { n.lag.Add(-1); return nil }

func (n *laggingNode) Leave(context.Context, string) error { return n.staleIfLagging() }

func (n *laggingNode) RemoveNode(context.Context, string, bool, string) error {
	return n.staleIfLagging()
}

func (n *laggingNode) RotateGossip(context.Context, string) error { return n.staleIfLagging() }

func (n *laggingNode) RotateCA(context.Context, string, crypto.PublicKey) (api.Rotated, error) {
	return api.Rotated{}, n.staleIfLagging()
}

// The number of attempts is limited.
func TestStaleCommandIsRetriedAfterCatchingUp(t *testing.T) {
	n := &laggingNode{fakeNode: &fakeNode{Store: fsm.NewStore(), isLeader: true}}
	c, ctx := serve(t, n), t.Context()
	for name, command := range map[string]func() error{
		"leave":         func() error { return c.Leave(ctx) },
		"remove":        func() error { _, err := c.RemoveNode(ctx, "n2", false); return err },
		"gossip rotate": func() error { return c.RotateGossip(ctx) },
		"ca rotate":     func() error { _, err := c.RotateCA(ctx); return err },
	} {
		for lag, want := range map[int32]error{2: nil, 3: fsm.ErrStale} {
			n.lag.Store(lag)
			if err := command(); !errors.Is(err, want) {
				t.Errorf("%s, stale %d times: %v, want %v", name, lag, err, want)
			}
		}
	}
}

// lostRollbackNode loses the response to the first rollback, and applies it only when it catches up.
type lostRollbackNode struct {
	*fakeNode
	retryErr error
	pending  fsm.Command
}

func (n *lostRollbackNode) Propose(_ context.Context, c fsm.Command) (any, error) {
	if n.pending == nil {
		n.pending = c
		return nil, api.ErrUnknown
	}
	return nil, n.retryErr
}

func (n *lostRollbackNode) CatchUp(ctx context.Context) error {
	if n.pending != nil {
		n.ProposeHere(ctx, n.pending) // only the first takes effect
	}
	return nil
}

func rollBackWithLostResponse(t *testing.T, retryErr error) error {
	n := newLeader(t)
	c := serveInMemory(t, n)
	for _, image := range []string{"web:1", "web:2"} {
		if err := c.Apply(t.Context(), appspec.Spec{Name: "web", Image: image, Private: true}.WithDefaults(), api.ApplyOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	_, err := serveInMemory(t, &lostRollbackNode{fakeNode: n, retryErr: retryErr}).RollBack(t.Context(), "web", 1, "")
	return err
}

func TestRetriedRollbackSucceedsOnALaggingNode(t *testing.T) {
	if err := rollBackWithLostResponse(t, fsm.ErrStale); err != nil {
		t.Errorf("error = %v, want none, because the first attempt has succeeded", err)
	}
}

// A second rollback without --to would return to the revision that the first has left.
func TestRollbackWithUnknownOutcomeIsNotCalledSafeToRepeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		err := rollBackWithLostResponse(t, api.ErrNoLeader)
		if !errors.Is(err, api.ErrUnknown) || strings.Contains(err.Error(), "which is safe") || !strings.Contains(err.Error(), "--to 1") {
			t.Errorf("error = %v, want an unknown outcome with the advice to pass --to 1", err)
		}
	})
}

// A client sends a request again after ErrNoLeader.
func TestRequestThatIsHalfDoneDoesNotReportNoLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := api.WithEffectRecorder(t.Context(), http.Header{})
		write := func(result error) error {
			return retry(ctx, idempotent, func(context.Context, bool) error { return result })
		}

		if err := write(nil); err != nil {
			t.Fatal(err)
		}
		if err := write(api.ErrNoLeader); !errors.Is(err, api.ErrUnknown) || errors.Is(err, api.ErrNoLeader) {
			t.Errorf("error = %v, want an unknown outcome", err)
		}
	})
}

// proposalScript is a Proposer that has one scripted result for each proposal.
type proposalScript struct {
	Proposer
	results []string
}

func (p *proposalScript) Propose(ctx context.Context, _ fsm.Command) (any, error) {
	result := p.results[0]
	p.results = p.results[1:]
	switch result {
	case "changed", "unchanged":
		api.RecordChange(ctx, result == "changed")
	case "no header":
		withoutHeader := clientOfHandler(func(http.ResponseWriter, *http.Request) {})
		return nil, withoutHeader.UndrainNode(ctx, "n1")
	case "lost":
		return nil, api.ErrUnknown
	case "no leader":
		return nil, api.ErrNoLeader
	}
	return nil, nil
}

func (p *proposalScript) CatchUp(context.Context) error { return nil }

func TestChangedHeaderIsSetOnlyIfKnown(t *testing.T) {
	for proposals, want := range map[string]string{
		"changed":             "true",
		"unchanged":           "false",
		"no leader,unchanged": "false",
		"changed,unchanged":   "true",
		"lost,changed":        "true",
		"lost,unchanged":      "",
		"no header":           "",
		"unchanged,no header": "",
		"not recorded":        "",
	} {
		script := &proposalScript{results: strings.Split(proposals, ",")}
		s, response := &Server{backend: Backend{Proposer: script}}, httptest.NewRecorder()
		recordEffects(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var err error
			for err == nil && len(script.results) > 0 {
				err = s.commitCommand(r.Context(), idempotent, fsm.LabelNode{})
			}
			reply(w, struct{}{}, err)
		})).ServeHTTP(response, httptest.NewRequest(http.MethodPost, "/", nil))
		if got := response.Result().Header.Get("Orch-Changed"); got != want || response.Code != http.StatusOK {
			t.Errorf("%s: status %d with header %q, want 200 with %q", proposals, response.Code, got, want)
		}
	}
}

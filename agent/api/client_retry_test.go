package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
	"orch/scripts/testkit/memnet"
)

var errDropConnection = errors.New("drop the connection")

// scriptedNode responds to each write with the next of its errors, and then stays with the last. nil is a change.
type scriptedNode struct {
	*Client
	server *http.Server
	writes atomic.Int32
}

func startScriptedNode(t *testing.T, sequence *Sequence, script ...error) *scriptedNode {
	const addr = "10.0.0.1:7480"
	host := memnet.New().Host("10.0.0.1")
	l, err := host.Listen(addr)
	if err != nil {
		t.Fatal(err)
	}

	dial := func(ctx context.Context, _, addr string) (net.Conn, error) { return host.Dial(ctx, addr) }
	n := &scriptedNode{Client: NewClient(addr, &http.Transport{DialContext: dial, DisableKeepAlives: true})}
	n.server = &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if r.URL.Path == "/v1/services" && len(body) == 0 {
			t.Error("a spec has arrived without its body")
		}

		var err error
		if r.Method != http.MethodGet {
			err = script[min(int(n.writes.Add(1)), len(script))-1]
		}
		if err == errDropConnection {
			panic(http.ErrAbortHandler)
		}

		w.Header().Set(changedHeader, "true")
		var response any = Restarted{Revision: 2}
		if err != nil {
			e, status := EncodeError(err)
			w.WriteHeader(status)
			response = map[string]*Error{"error": e}
		}
		json.NewEncoder(w).Encode(response)
	})}
	go n.server.Serve(l)
	t.Cleanup(func() { n.server.Close() })

	sequence.Add(n.Client)
	if err := n.Healthy(t.Context()); err != nil {
		t.Fatal(err)
	}
	return n
}

func applyWith(o ApplyOptions) func(context.Context, *Client) error {
	return func(ctx context.Context, c *Client) error { return c.Apply(ctx, appspec.Spec{Name: "web"}, o) }
}

func TestSequenceRepeatsOnlyWhatCannotTakeEffectTwice(t *testing.T) {
	apply := applyWith(ApplyOptions{})
	restart := func(ctx context.Context, c *Client) error { return c.Restart(ctx, "web", "") }
	forced, forcedWithBase := applyWith(ApplyOptions{Restart: true}), applyWith(ApplyOptions{Restart: true, Base: 1})

	for name, tt := range map[string]struct {
		plain   bool // without RideOutElections
		request func(context.Context, *Client) error
		script  []error
		want    error
		writes  int32
	}{
		"an election":                   {false, restart, []error{ErrNoLeader, ErrNoLeader, nil}, nil, 3},
		"an election, by default":       {true, apply, []error{ErrNoLeader, nil}, ErrNoLeader, 1},
		"a node that catches up":        {true, restart, []error{ErrNotReady, ErrNotReady, nil}, nil, 3},
		"a refusal":                     {false, apply, []error{fsm.ErrStale, nil}, fsm.ErrStale, 1},
		"an unknown apply":              {false, apply, []error{ErrUnknown, ErrNoLeader, nil}, nil, 3},
		"a dropped apply":               {false, apply, []error{errDropConnection, nil}, nil, 2},
		"an apply that is dropped ever": {false, apply, []error{errDropConnection}, ErrUnreachable, 2},
		"an unknown restart":            {false, restart, []error{ErrUnknown, nil}, ErrUnknown, 1},
		"a dropped restart":             {false, restart, []error{errDropConnection, nil}, ErrUnreachable, 1},
		"an unknown forced apply":       {false, forced, []error{ErrUnknown, nil}, ErrUnknown, 1},
		"the same with a base":          {false, forcedWithBase, []error{ErrUnknown, fsm.ErrStale}, ErrUnknown, 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			var sequence Sequence
			if !tt.plain {
				sequence.RideOutElections(t.Context())
			}

			n := startScriptedNode(t, &sequence, tt.script...)
			if err := tt.request(t.Context(), n.Client); !errors.Is(err, tt.want) || n.writes.Load() != tt.writes {
				t.Errorf("%s: %v after %d attempts, want %v after %d", name, err, n.writes.Load(), tt.want, tt.writes)
			}
		})
	}
}

func TestSequenceClaimsNoChangeOnlyIfThereWasNone(t *testing.T) {
	noLeader := fmt.Errorf("%w was found in time, so nothing was changed", ErrNoLeader)
	lock := func(ctx context.Context, c *Client) error { return c.LockProject(ctx, "shop", "id", false) }
	stop := func(ctx context.Context, c *Client) error { return c.StopService(ctx, "web") }

	for name, tt := range map[string]struct {
		first     func(context.Context, *Client) error
		outcome   error
		unchanged bool
	}{
		"after a lock":             {lock, nil, true},
		"after a refusal":          {stop, fsm.ErrStale, true},
		"after a change":           {stop, nil, false},
		"after an unknown outcome": {stop, ErrUnknown, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := startScriptedNode(t, &Sequence{}, tt.outcome, noLeader)
			tt.first(t.Context(), n.Client) // the script decides its result

			err := stop(t.Context(), n.Client)
			if !errors.Is(err, ErrNoLeader) || strings.Contains(err.Error(), "nothing was changed") != tt.unchanged {
				t.Errorf("%s: error = %v, want no leader, and a claim of no change: %t", name, err, tt.unchanged)
			}
		})
	}
}

func TestLostQuorumCostsASequenceOneWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sequence Sequence
		sequence.RideOutElections(t.Context())
		n := startScriptedNode(t, &sequence, ErrUnknown, ErrNoLeader)
		apply, start := applyWith(ApplyOptions{}), time.Now()

		if err := apply(t.Context(), n.Client); !errors.Is(err, ErrUnknown) || errors.Is(err, ErrNoLeader) {
			t.Errorf("first error = %v, want the unknown outcome", err)
		}
		if err := apply(t.Context(), n.Client); !errors.Is(err, ErrNoLeader) {
			t.Errorf("second error = %v, want no leader", err)
		}
		if waited := time.Since(start); waited.Round(time.Second) != outageWait {
			t.Errorf("waited %s, want %s", waited, outageWait)
		}
	})
}

func TestSequenceReportsTheOutageRatherThanItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sequence Sequence
		sequence.RideOutElections(t.Context())
		n := startScriptedNode(t, &sequence, ErrNoLeader)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()

		if err := n.Delete(ctx, "web"); !errors.Is(err, ErrNoLeader) || ctx.Err() != nil {
			t.Errorf("error = %v, want no leader before the deadline", err)
		}
	})
}

func TestSequenceContinuesThroughAnotherNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		other := startScriptedNode(t, nil, nil)
		sequence := Sequence{Reconnect: func(context.Context, *Client) *Client { return other.Client }}
		sequence.RideOutElections(t.Context())
		killed := startScriptedNode(t, &sequence, nil)
		killed.server.Close()

		for range 2 {
			if err := killed.Restart(t.Context(), "web", ""); err != nil {
				t.Error(err)
			}
		}
		if writes := other.writes.Load(); writes != 2 {
			t.Errorf("the other node got %d requests, want 2", writes)
		}
	})
}

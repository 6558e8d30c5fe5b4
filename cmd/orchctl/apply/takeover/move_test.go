package takeover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/fsm"
)

// newTestMove returns a move of the shop, whose node responds to each request with the result of respond.
func newTestMove(t *testing.T, respond func() any) *Move {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		json.NewEncoder(w).Encode(respond())
	}))
	t.Cleanup(server.Close)
	client := api.NewClient(server.Listener.Addr().String(), nil)
	t.Cleanup(client.Close)
	config := Config{Session: &cli.Session{Timeout: time.Minute}, Client: client}
	return &Move{config: config, facts: shop(), plan: newPlan(shop())}
}

func TestLocalNodeMustHaveReported(t *testing.T) {
	for level, want := range map[int]string{0: "did not report", fsm.IntegrityLevel: "<nil>"} {
		m := newTestMove(t, func() any {
			return api.Status{Nodes: []api.NodeInfo{{ID: "n1", Addr: "127.0.0.1", Level: level}}}
		})
		if err := m.readNodes(t.Context()); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("error at level %d = %v, want %q", level, err, want)
		}
	}
}

func TestOpenPortsFinishesOnceBegun(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	m := newTestMove(t, func() any {
		interrupt()
		return struct{}{}
	})
	m.facts.localNode = api.NodeInfo{ID: "n1", PortsDeferred: true}
	if err := m.OpenPorts(ctx); err != nil {
		t.Errorf("interrupted during the request: %v, want success", err)
	}
	if err := m.OpenPorts(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("interrupted before the request: %v, want it canceled", err)
	}
}

func TestFullDiskNamesOnlyUnfinishedCopies(t *testing.T) {
	for _, mounted := range []bool{false, true} {
		m := newTestMove(t, func() any { return api.ImportPlan{Node: "n1", Room: 1} })
		mark := fsm.TakeOver{Project: "shop", Mounted: mounted}
		m.facts.volumes = []api.VolumeInfo{{Name: "db", Node: "n1", Recorded: true, TakeOver: mark}}
		err := m.ChooseNodes(t.Context(), func(string, map[string]string) string { return "" })
		if err == nil || strings.Contains(err.Error(), "volume rm db") == mounted {
			t.Errorf("mounted = %t: %v, want a refusal that offers to remove only an unused copy", mounted, err)
		}
	}
}

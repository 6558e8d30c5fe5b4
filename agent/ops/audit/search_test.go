package audit

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/api"
	"orch/agent/api/server"
	"orch/fsm"
)

// pipeListener serves the connections that its dial makes.
type pipeListener struct {
	conns  chan net.Conn
	closed context.Context
	close  context.CancelFunc
}

func (p pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.closed.Done():
		return nil, net.ErrClosed
	}
}
func (p pipeListener) Close() error   { p.close(); return nil }
func (p pipeListener) Addr() net.Addr { return &net.UnixAddr{} }

func (p pipeListener) dial(context.Context, string, string) (net.Conn, error) {
	client, srv := net.Pipe()
	p.conns <- srv
	return client, nil
}

type emptyState struct{ *fsm.Store }

func (s emptyState) LeaderView(context.Context) (*fsm.State, error) { return s.View(), nil }

// serveNode serves a node's API. Without a log, it refuses the request; frozen, it never reads a request.
func serveNode(t *testing.T, log server.Auditor, frozen bool) *api.Client {
	p := pipeListener{conns: make(chan net.Conn, 100)}
	p.closed, p.close = context.WithCancel(t.Context())
	if !frozen {
		asNode := server.WithIdentify(func(*http.Request) api.Identity { return api.Identity{Name: "node n1", Node: "n1"} })
		go server.New(server.Backend{State: emptyState{fsm.NewStore()}, Audit: log}, slog.New(slog.DiscardHandler), asNode).Run(t.Context(), p)
	}
	return api.NewClient("127.0.0.1:1", &http.Transport{DialContext: p.dial, DisableKeepAlives: true})
}

func TestSearchMergesNodesAndNamesTheMissing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		other := openLog(t, "n2")
		clients := map[string]*api.Client{"n2": serveNode(t, other, false), "refusing": serveNode(t, nil, false),
			"frozen": serveNode(t, nil, true)}
		v := &fsm.State{Nodes: []fsm.Node{{ID: "n1"}, {ID: "n2"}, {ID: "left", Status: fsm.NodeLeft}}}
		l := openLog(t, "n1", func(c *Config) {
			c.View, c.Client = func() *fsm.State { return v }, func(id string) (*api.Client, error) { return clients[id], nil }
		})
		for i, subject := range []string{"a", "b", "c", "d"} {
			e := entry(subject, api.AuditOK)
			e.Project, e.Index = "shop", uint64(i)
			[]*Log{l, other}[i%2].Record(e)
			time.Sleep(time.Second)
		}
		wantFound(t, l, api.AuditQuery{}, "a:ok b:ok c:ok d:ok")
		wantFound(t, l, api.AuditQuery{Scope: map[string]uint64{"shop": 2}}, "c:ok d:ok")
		wantFound(t, l, api.AuditQuery{Scope: map[string]uint64{}}, "")
		for _, missing := range []string{"refusing", "frozen"} {
			v.Nodes[2] = fsm.Node{ID: missing}
			wantFound(t, l, api.AuditQuery{Tail: 3}, missing+":incomplete b:ok c:ok d:ok")
		}
	})
}

package proxy

import (
	"context"
	"fmt"
	"io"
	"testing"

	"orch/scripts/testutil"
)

// startUntilTakenOver runs a proxy, and returns a function that shuts it down as in a handover
// whose time for undeclared ports is up.
func startUntilTakenOver(t *testing.T, cfg Config, table Table) (p *testProxy, takeOver func()) {
	p = &testProxy{Proxy: New(cfg, nodeTurns{&turnCounter{}, cfg.Node}, &suspectRecorder{})}
	p.SetTable(table)

	ctx, stop := context.WithCancelCause(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- p.Run(ctx) }()

	expired, expire := context.WithCancel(context.Background())
	expire()
	takeOver = func() { stop(TakenOver{Until: t.Context(), UndeclaredUntil: expired}) }
	t.Cleanup(func() {
		takeOver()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return p, takeOver
}

func TestHandoverEndsOnlyUndeclaredPortsBetweenNodes(t *testing.T) {
	for _, replaced := range []string{"caller", "callee"} {
		t.Run(replaced, func(t *testing.T) {
			declared, undeclared := echoPort(t, 1), echoPort(t, 2)
			callee, replaceCallee := startUntilTakenOver(t, Config{Node: "n2"}, targetTable(1, declared, localTarget("n2")))
			caller, replaceCaller := startUntilTakenOver(t, Config{Node: "n1", Nodes: &relayNode{testProxy: callee}},
				targetTable(1, declared, Target{Number: 1, Generation: 1, Node: "n2"}))

			remote, remoteIn, _ := dialTCPService(t, addPortListener(t, caller, declared))
			local, localIn, _ := dialTCPService(t, addPortListener(t, callee, undeclared))
			dialTCPService(t, addPortListener(t, caller, undeclared))

			map[string]func(){"caller": replaceCaller, "callee": replaceCallee}[replaced]()
			testutil.WaitFor(t, "the callee has ended one of its three connections", func() bool {
				return callee.metrics.conns.Load() == 2
			})

			fmt.Fprint(remote, "remote ")
			fmt.Fprint(local, "local ")
			remote.CloseWrite()
			local.CloseWrite()
			got, err := io.ReadAll(io.MultiReader(remoteIn, localIn))
			if string(got) != "remote byelocal bye" {
				t.Errorf("read %q, %v, want the echoes of both connections", got, err)
			}
		})
	}
}

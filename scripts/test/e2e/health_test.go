package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// Containers are checked by TCP connection, by a command that their own node runs, or not at all.
// This also works for containers that are not on the leader.
func TestHealthCheckTypes(t *testing.T) {
	runParallel(t)
	if binaries.Engine != "docker" {
		testutil.Missing(t, "health commands need a Docker Engine")
	}
	c, ctx := startCluster(t, 2, "")
	apply := func(name, health string) {
		c.applyFile(name, siteSpec(name, "routes: [/"+name+"]", "strip_prefix: true", "health: "+health))
	}
	// A busy engine can take many seconds to run a command, which must replace no container.
	apply("by-tcp", "{type: tcp, start_timeout: 5m}")
	apply("by-command", "{command: [/acts, --version], start_timeout: 5m, failures: 100}")
	apply("unchecked", "{type: none}")
	for _, name := range []string{"by-tcp", "by-command", "unchecked"} {
		waitForRow(t, c.Nodes[1], stepContext(t, ctx, time.Minute), name, func(r testcluster.Row) error {
			if !r.Status || r.Generation != 1 {
				return fmt.Errorf("row = %+v, want healthy in generation 1", r)
			}
			return nil
		})
		for _, n := range c.Nodes {
			err := testcluster.Poll(stepContext(t, ctx, 20*time.Second), 20*time.Millisecond, func() error {
				resp, err := c.HTTP.Get(n.URL("/" + name + "/api/v1/_health"))
				if err == nil {
					resp.Body.Close()
					if resp.StatusCode != http.StatusOK {
						err = fmt.Errorf("%s through %s: %s", name, n.ID, resp.Status)
					}
				}
				return err
			})
			if err != nil {
				t.Error(err)
			}
		}
	}
	// These come last, because their restarts keep the engine busy.
	apply("failing", "{command: [/acts, --help-me], start_timeout: 2s}")
	apply("wrong-port", "{type: tcp, start_timeout: 2s}\ncontainer_port: 81") // Docker's proxy accepts connections even though the container does not
	for name, want := range map[string]string{"failing": "health.command exited with code 1: acts: unknown flag: --help-me", "wrong-port": "does it listen on container_port 81?"} {
		waitForRow(t, c.Nodes[1], stepContext(t, ctx, time.Minute), name, func(r testcluster.Row) error {
			if r.Status || !strings.Contains(r.Reason, want) {
				return fmt.Errorf("row = %+v, want the reason %s", r, want)
			}
			return nil
		})
	}
}

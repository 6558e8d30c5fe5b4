package e2e

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
)

// publishForeign starts a container that orch does not manage, and returns its address as a row.
func (nn *netNamespace) publishForeign(c *cluster, hostIP, port string) testcluster.Row {
	nn.t.Helper()
	id, err := testcluster.Docker(nn.t.Context(), "create", "--tmpfs", "/data:mode=1777", "-e", "ACTS_DATA=/data",
		"-p", hostIP+":"+port+":8000", binaries.Image)
	c.must(err)
	id = strings.TrimSpace(id)
	nn.t.Cleanup(func() { testcluster.Docker(context.Background(), "rm", "-fv", id) })
	_, err = testcluster.Docker(nn.t.Context(), "start", id)
	c.must(err)
	row := testcluster.Row{Addr: nn.hostIP + ":" + port}
	c.await("an outsider reaches "+row.Addr, func() error { return nn.checkReachable(nn.outsiderIP, row, time.Second) })
	return row
}

func TestPortsOfOtherContainersStayReachable(t *testing.T) {
	runAlone(t, needsHostFirewall)
	nn := newNetNamespace(t)
	ctx := stepContext(t, t.Context(), 3*time.Minute)
	dir, err := os.MkdirTemp("", "e2e")
	if err != nil {
		t.Fatal(err)
	}
	c := newCluster(t, ctx, testcluster.New(binariesFor(t), dir, 0))
	cleanUpCluster(t, c)
	n := nn.addNodes(c)
	c.Nodes = c.Nodes[:1]
	foreign := nn.publishForeign(c, "0.0.0.0", "8940")
	path, err := c.WriteSpec("acts", actsSpec(1, 1)+"port_base: 8940\n")
	c.must(err)
	c.must(c.Up(ctx, path))
	check := func() {
		t.Helper()
		rows, err := n.WaitHealthy(ctx, 1)
		c.must(err)
		c.must(nn.checkReachable(nn.outsiderIP, foreign, 10*time.Second))
		if nn.checkReachable(nn.outsiderIP, rows[0], connectTimeout) == nil {
			t.Errorf("an outsider reaches our container at %s", rows[0].Addr)
		}
	}
	check()

	n.Kill()
	c.must(n.Start(ctx))
	nn.publishForeign(c, nn.hostIP, "8950")
	check()

	n.Kill()
	c.must(os.Remove(filepath.Join(n.Dir, "data", "allow-foreign-ports"))) // as on a node of an earlier release
	c.must(n.Start(ctx))
	c.await("the whole range is closed", func() error {
		if nn.checkReachable(nn.outsiderIP, foreign, connectTimeout) == nil {
			return errors.New("an outsider reaches " + foreign.Addr)
		}
		return nil
	})
}

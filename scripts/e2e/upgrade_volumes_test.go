package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/scripts/testcluster"
)

// upgradeScenario is a cluster of two nodes with separate volume directories that is upgraded from
// a release. Each service has one volume with the service's name.
type upgradeScenario struct {
	t       *testing.T
	ctx     context.Context
	cluster *testcluster.Cluster
	first   *testcluster.Node
	// files are the paths of the specs, by service.
	files map[string]string
	// dataOn names the nodes that had the data of each service before the upgrade.
	dataOn map[string][]string
}

// TestUpgradeAdoptsVolumes upgrades from each release with four services: "single" has scale.max:
// 1, "deleted" has left only its data, "plain" has no scale settings, and "acts" is
// deploy/acts.yaml with data on both nodes.
func TestUpgradeAdoptsVolumes(t *testing.T) {
	built := map[string]string{firstRelease: buildRelease(t, firstRelease),
		secondRelease: buildRelease(t, secondRelease)}
	t.Parallel()
	// The first release never queries registries and has no flag for that.
	for release, flags := range map[string][]string{firstRelease: nil, secondRelease: {"--registries=off"}} {
		t.Run(release, func(t *testing.T) {
			runParallelIdle(t)
			c, ctx := startClusterWith(t, 2, "", func(n *testcluster.Node) { n.Binary, n.ExtraArgs = built[release], flags })
			s := &upgradeScenario{t: t, ctx: ctx, cluster: c, first: c.Nodes[0], files: map[string]string{}, dataOn: map[string][]string{}}
			s.deployOnRelease()
			before := s.containers(4)

			s.upgradeNode(c.Nodes[0])
			cache, err := c.WriteSpec("cache", "name: cache\nimage: IMAGE\nroutes: [/cache]\nport_base: 8500\nvolumes: [{name: cache, target: /data, scope: node}]\n")
			s.must(err)
			for _, n := range c.Nodes { // a new one and an old one
				s.expect(n, "scope is ignored", "apply", "--dry-run", "-f", cache)
				s.expect(n, "scope is ignored", "apply", "--yes", "-f", s.files["acts"])
				s.expect(n, "rollout.max_errors is ignored", "apply", "--dry-run", "-f", s.files["acts"])
			}
			s.upgradeNode(c.Nodes[1])
			s.eventually("upgrade finished", "upgrade", "--finish")

			s.checkAdopted("single")
			s.eventually("service plain: volume plain: it has no scope", "status")
			s.expect(s.first, "becomes the cluster-wide directory", "apply", "--yes", "--wait", "2m", "-f", s.files["plain"])
			s.checkAdopted("plain")
			if out := s.expect(s.first, "service acts: volume acts: it has no scope", "status"); strings.Contains(out, "service plain: volume") || strings.Contains(out, "service single: volume") {
				t.Errorf("status has a note on a cluster volume:\n%s", out)
			}
			expectRejected(t, ctx, s.first, "--data-from", "apply", "--yes", "-f", s.files["acts"])
			if after := s.containers(4); !maps.Equal(after, before) {
				t.Errorf("containers after the upgrade = %v, want %v as before", after, before)
			}

			// The plan knows the directory once every node has reported.
			s.eventually("the existing directory on "+s.dataOn["deleted"][0], "apply", "--dry-run", "-f", s.files["deleted"])
			s.expect(s.first, "service deleted applied", "apply", "--yes", "-f", s.files["deleted"])
			s.awaitService("deleted", s.dataOn["deleted"][0])
			s.expect(s.first, "the data on n1 is kept", "apply", "--yes", "--data-from", "n2", "-f", s.files["acts"])
			s.awaitService("acts", "n2", "n2")
			s.checkDataUntouched()
		})
	}
}

func (s *upgradeScenario) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// deployOnRelease starts the services, leaves a file in each of their directories, and deletes one.
func (s *upgradeScenario) deployOnRelease() {
	s.t.Helper()
	shipped, err := os.ReadFile("../../deploy/acts.yaml")
	s.must(err)
	// A busy machine must not cause a restart.
	specs := map[string]string{"acts": strings.NewReplacer("acts:latest", "IMAGE", "min: 1\n", "min: 2\n",
		"failures: 1\n", "failures: 10\n", "healthy_within: 30s", "healthy_within: 5m").Replace(string(shipped))}
	for i, service := range []struct{ name, scale string }{{"single", "scale: {max: 1}"}, {"deleted", "scale: {max: 1}"}, {"plain", ""}} {
		specs[service.name] = fmt.Sprintf(`name: %s
image: IMAGE
user: "10001:10001"
routes: [/%[1]s]
port_base: %d
env: {ACTS_DATA: /data}
volumes: [{name: %[1]s, target: /data}]
health: {failures: 10}
rollout: {healthy_within: 5m}
%[3]s
`, service.name, 8100+100*i, service.scale)
	}
	for _, name := range slices.Sorted(maps.Keys(specs)) {
		s.files[name], err = s.cluster.WriteSpec(name, specs[name])
		s.must(err)
		s.expect(s.first, "service "+name+" applied", "apply", "--yes", "-f", s.files[name])
	}
	rows, err := s.first.WaitHealthy(stepContext(s.t, s.ctx, time.Minute), 5)
	s.must(err)
	for _, row := range rows {
		s.dataOn[row.Service] = append(s.dataOn[row.Service], row.Node)
		s.must(os.WriteFile(s.markerFile(row.Node, row.Service), []byte(row.Node), 0o644))
	}
	if nodes := s.dataOn["acts"]; nodes[0] == nodes[1] {
		s.t.Fatalf("acts runs on %v, want both nodes", nodes)
	}
	s.expect(s.first, "deleted", "delete", "--yes", "deleted")
}

// markerFile returns the path of a file in a node's volume directory that holds the node's name.
func (s *upgradeScenario) markerFile(node, volume string) string {
	i := slices.IndexFunc(s.cluster.Nodes, func(n *testcluster.Node) bool { return n.ID == node })
	return filepath.Join(s.cluster.Nodes[i].VolumeDir(), volume, "witness")
}

func (s *upgradeScenario) checkDataUntouched() {
	s.t.Helper()
	for volume, nodes := range s.dataOn {
		for _, node := range nodes {
			if got, err := os.ReadFile(s.markerFile(node, volume)); err != nil || string(got) != node {
				s.t.Errorf("the file in volume %s on %s has %q, %v; want %q", volume, node, got, err, node)
			}
		}
	}
}

func (s *upgradeScenario) upgradeNode(n *testcluster.Node) {
	s.t.Helper()
	s.must(n.Stop(time.Minute))
	n.Binary, n.ExtraArgs = "", nil
	s.must(n.Start(s.ctx))
	for _, n := range s.cluster.Nodes {
		ctx := stepContext(s.t, s.ctx, 30*time.Second)
		s.must(testcluster.Poll(ctx, 50*time.Millisecond, func() error {
			status, err := n.Status(ctx)
			if err == nil && !status.Quorum {
				err = fmt.Errorf("%s has no quorum", n.ID)
			}
			return err
		}))
	}
}

// containers waits for count healthy containers and describes each in a way that reveals a restart.
func (s *upgradeScenario) containers(count int) map[string]string {
	s.t.Helper()
	rows, err := s.first.WaitHealthy(stepContext(s.t, s.ctx, time.Minute), count)
	s.must(err)
	described := map[string]string{}
	for _, row := range rows {
		text := fmt.Sprintf("%s generation %d", row.Node, row.Generation)
		if binaries.Engine == "docker" {
			id, err := testcluster.ContainerID(s.ctx, row)
			s.must(err)
			started, err := testcluster.Docker(s.ctx, "inspect", "-f", "{{.State.StartedAt}}", id)
			s.must(err)
			text += " started " + started
		}
		described[fmt.Sprintf("%s/%d", row.Service, row.Number)] = text
	}
	return described
}

// awaitService waits until the containers of a service are healthy and on exactly these nodes.
func (s *upgradeScenario) awaitService(service string, nodes ...string) {
	s.t.Helper()
	s.must(testcluster.Poll(stepContext(s.t, s.ctx, time.Minute), 100*time.Millisecond, func() error {
		rows, err := s.first.PS(s.ctx)
		var got []string
		for _, row := range rows {
			if row.Service == service && row.Status {
				got = append(got, row.Node)
			} else if row.Service == service {
				got = append(got, row.Node+" (not healthy: "+row.Reason+")")
			}
		}
		if err == nil && !slices.Equal(got, nodes) {
			err = fmt.Errorf("%s runs on %v, want %v", service, got, nodes)
		}
		return err
	}))
}

// checkAdopted waits until a volume is a cluster volume that its node has confirmed.
func (s *upgradeScenario) checkAdopted(volume string) {
	s.t.Helper()
	s.must(testcluster.Poll(stepContext(s.t, s.ctx, 30*time.Second), 100*time.Millisecond, func() error {
		out, err := s.first.Ctl(s.ctx, "volume", "ls", "-o", "json")
		if err != nil {
			return err
		}
		type listed struct{ Name, Scope, Node, Status string }
		var all []listed
		if err := json.Unmarshal([]byte(out), &all); err != nil {
			return err
		}
		if want := (listed{volume, "cluster", s.dataOn[volume][0], "ready"}); !slices.Contains(all, want) {
			return fmt.Errorf("volumes = %v, want %v among them", all, want)
		}
		return nil
	}))
}

// expect runs orchctl, which has to succeed and print want.
func (s *upgradeScenario) expect(n *testcluster.Node, want string, command ...string) string {
	s.t.Helper()
	out, err := n.Ctl(s.ctx, command...)
	if err != nil || !strings.Contains(out, want) {
		s.t.Fatalf("%v on %s: %v, want %q in:\n%s", command, n.ID, err, want, out)
	}
	return out
}

// eventually repeats a command until it succeeds and prints want.
func (s *upgradeScenario) eventually(want string, command ...string) {
	s.t.Helper()
	s.must(testcluster.Poll(stepContext(s.t, s.ctx, 30*time.Second), 100*time.Millisecond, func() error {
		out, err := s.first.Ctl(s.ctx, command...)
		if err == nil && !strings.Contains(out, want) {
			err = fmt.Errorf("%v: want %q in:\n%s", command, want, out)
		}
		return err
	}))
}

package e2e

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
)

// upgradeScenario is a cluster of two nodes with separate volume directories that is upgraded from
// a release. Each service has one volume with the service's name.
type upgradeScenario struct {
	*cluster
	// files are the paths of the specs, by service.
	files map[string]string
	// dataOn names the nodes that had the data of each service before the upgrade.
	dataOn map[string][]string
}

// TestUpgradeAdoptsVolumes upgrades from each release with four services: "single" has scale.max:
// 1, "deleted" has left only its data, "plain" has no scale settings, and "acts" is
// deploy/acts.yaml with data on both nodes.
func TestUpgradeAdoptsVolumes(t *testing.T) {
	releases := map[string]func(*testcluster.Node){
		firstRelease: useRelease(t, firstRelease), secondRelease: useRelease(t, secondRelease),
	}
	t.Parallel()
	for release, configure := range releases {
		t.Run(release, func(t *testing.T) {
			runParallelIdle(t)
			c, _ := startClusterWith(t, 2, "", configure)
			s := &upgradeScenario{cluster: c, files: map[string]string{}, dataOn: map[string][]string{}}
			s.deployOnRelease()
			before := s.describeContainers(4)

			s.upgradeStopped()
			s.writeActsSpec()
			cache, err := c.WriteSpec("cache", "name: cache\nimage: IMAGE\nroutes: [/cache]\nport_base: 8500\nvolumes: [{name: cache, target: /data, scope: node}]\n")
			s.must(err)
			for _, n := range c.Nodes {
				s.on(n).expectOutput("scope is ignored", "apply", "--dry-run", "-f", cache)
				s.on(n).expectOutput("scope is ignored", "apply", "--yes", "--wait", "0", "-f", s.files["acts"])
				s.on(n).expectOutput("rollout.max_errors is ignored", "apply", "--dry-run", "-f", s.files["acts"])
			}
			s.awaitSuccess("upgrade finished", "upgrade", "--finish")
			s.expectEqualStates()

			s.checkAdopted("single")
			s.awaitSuccess("service plain: volume plain: it has no scope", "status")
			s.expectOutput("becomes the cluster-wide directory", "apply", "--yes", "--wait", "2m", "-f", s.files["plain"])
			s.checkAdopted("plain")
			if out := s.expectOutput("service acts: volume acts: it has no scope", "status"); strings.Contains(out, "service plain: volume") || strings.Contains(out, "service single: volume") {
				t.Errorf("status has a note on a cluster volume:\n%s", out)
			}
			s.expectRejected("--data-from", "apply", "--yes", "-f", s.files["acts"])
			if after := s.describeContainers(4); !maps.Equal(after, before) {
				t.Errorf("containers after the upgrade = %v, want %v as before", after, before)
			}

			// The plan knows the directory once every node has reported.
			s.awaitSuccess("the existing directory on "+s.dataOn["deleted"][0], "apply", "--dry-run", "-f", s.files["deleted"])
			s.expectOutput("service deleted applied", "apply", "--yes", "--wait", "0", "-f", s.files["deleted"])
			s.awaitService("deleted", s.dataOn["deleted"][0])
			s.expectOutput("the data on n1 is kept",
				"apply", "--yes", "--wait", "0", "--data-from", "n2", "-f", s.files["acts"])
			s.awaitService("acts", "n2", "n2")
			s.checkDataUntouched()
		})
	}
}

// writeActsSpec writes deploy/acts.yaml without some of its lines.
func (s *upgradeScenario) writeActsSpec(omitKeys ...string) {
	s.t.Helper()
	shipped, err := os.ReadFile("../../../deploy/acts.yaml")
	s.must(err)

	// A busy machine must not cause a restart.
	spec := strings.NewReplacer("acts:latest", "IMAGE", "min: 1\n", "min: 2\n",
		"failures: 1\n", "failures: 10\n", "healthy_within: 30s", "healthy_within: 5m").Replace(string(shipped))
	for _, key := range omitKeys {
		spec = regexp.MustCompile(`(?m)^ *`+key+`:.*\n`).ReplaceAllString(spec, "")
	}

	s.files["acts"], err = s.WriteSpec("acts", spec)
	s.must(err)
}

// deployOnRelease starts the services, leaves a file in each of their directories, and deletes one.
func (s *upgradeScenario) deployOnRelease() {
	s.t.Helper()
	s.writeActsSpec("scope", "max_errors") // the releases do not know these keys
	for i, service := range []struct{ name, scale string }{{"single", "scale: {max: 1}"}, {"deleted", "scale: {max: 1}"}, {"plain", ""}} {
		spec := fmt.Sprintf(`name: %s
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
		path, err := s.WriteSpec(service.name, spec)
		s.must(err)
		s.files[service.name] = path
	}
	for _, name := range slices.Sorted(maps.Keys(s.files)) {
		s.expectOutput("service "+name+" applied", "apply", "--yes", "--wait", "0", "-f", s.files[name])
	}
	rows, err := s.via.WaitHealthy(stepContext(s.t, s.ctx, time.Minute), 5)
	s.must(err)
	for _, row := range rows {
		s.dataOn[row.Service] = append(s.dataOn[row.Service], row.Node)
		s.must(os.WriteFile(s.markerFile(row.Node, row.Service), []byte(row.Node), 0o644))
	}
	if nodes := s.dataOn["acts"]; nodes[0] == nodes[1] {
		s.t.Fatalf("acts runs on %v, want both nodes", nodes)
	}
	s.expectOutput("deleted", "delete", "deleted") // the first release has no --yes
}

// markerFile returns the path of a file in a node's volume directory that holds the node's name.
func (s *upgradeScenario) markerFile(node, volume string) string {
	i := slices.IndexFunc(s.Nodes, func(n *testcluster.Node) bool { return n.ID == node })
	return filepath.Join(s.Nodes[i].VolumeDir(), volume, "witness")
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

// describeContainers waits for count healthy containers and describes each in a way that reveals a restart.
func (c *cluster) describeContainers(count int) map[string]string {
	c.t.Helper()
	rows, err := c.via.WaitHealthy(stepContext(c.t, c.ctx, time.Minute), count)
	c.must(err)
	described := map[string]string{}
	for _, row := range rows {
		text := fmt.Sprintf("%s generation %d", row.Node, row.Generation)
		if binaries.Engine == "docker" {
			id, err := testcluster.ContainerID(c.ctx, row)
			c.must(err)
			started, err := testcluster.Docker(c.ctx, "inspect", "-f", "{{.State.StartedAt}}", id)
			c.must(err)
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
		rows, err := s.via.PS(s.ctx)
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
		out, err := s.via.Ctl(s.ctx, "volume", "ls", "-o", "json")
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

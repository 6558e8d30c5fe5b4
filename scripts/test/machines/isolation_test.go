package machines_test

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"orch/scripts/test/machines"
	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// releasedPostgres is the release whose postgres script must work with this orchctl.
const releasedPostgres = "dff53afc"

// probeAll runs the probe of testdata/shop in every container of a machine, without orchd.
const probeAll = `for id in $(docker ps -q --filter label=orch.number); do docker exec $id shop probe 2>&1 || true; done`

// TestIsolation runs testdata/shop as production and as staging. No container of one copy connects to
// the other, whatever happens to the machines, and both keep working.
func TestIsolation(t *testing.T) {
	deb := testutil.ProofPackage(t)
	s := newScenario(t, deb)
	s.waitForCluster()
	first, second, third := s.Machines[0], s.Machines[1], s.Machines[2]
	image := s.deployShops(first)
	s.logProgress("production is open, and staging is isolated")
	if out := s.checkShops(); !strings.Contains(out, "; 7 own host ports") { // the probe can connect at all
		t.Errorf("an open project should reach the host ports of its 6 containers and of acts:\n%s", out)
	}
	s.whileProbing("orchd restarts", func() {
		s.runOn(second, "systemctl restart orchd")
		s.runOn(third, "systemctl kill -s KILL orchd\nsleep 5\nsystemctl start orchd")
	})

	s.runOn(first, "orchctl calls\norchctl project isolate shop --yes")
	s.logProgress("production is isolated too")
	s.checkShops()
	s.whileProbing("a machine reboots", func() { s.must(second.Reboot(s.ctx)) })
	s.whileProbing("a machine is drained", func() {
		s.runOn(first, "orchctl drain "+third.Instance)
		s.waitFor(func() error {
			_, err := third.Exec(s.ctx, `test -z "$(docker ps -q)"`)
			return err
		})
		s.runOn(first, "orchctl undrain "+third.Instance)
	})

	s.runOn(first, "for project in staging shop; do orchctl down -p $project --volumes --yes; orchctl project rm $project; done")
	s.waitFor(func() error {
		_, err := first.Exec(s.ctx, "! docker network ls | grep orch-")
		return err
	})
	s.shell(`git archive $1:deploy/postgres --prefix=postgres/ | docker exec -i $0 tar -xC /opt`, first.Name, releasedPostgres)
	s.runOn(first, "/opt/postgres/postgres start --image "+image+"\n/opt/postgres/postgres psql -XAtc 'SELECT 6 * 7' | grep -x 42")
	s.logProgress("the released postgres script works")
}

// shell runs a script in the repository. Its arguments begin with $0.
func (s *scenario) shell(script string, args ...string) string {
	s.t.Helper()
	cmd := exec.CommandContext(s.ctx, "bash", append([]string{"-euo", "pipefail", "-c", script}, args...)...)
	var log strings.Builder
	cmd.Dir, cmd.Stderr = "../../..", &log
	out, err := cmd.Output()
	if err != nil {
		s.t.Fatalf("%s: %v\n%s", script, err, &log)
	}
	return strings.TrimSpace(string(out))
}

// deployShops applies one Compose file as the open project shop and as staging, and returns its image.
func (s *scenario) deployShops(m *machines.Machine) (image string) {
	image = s.Name + "-shop:1"
	s.t.Cleanup(func() { testcluster.Docker(context.Background(), "rmi", image) })
	s.shell(`docker build -q --network host --build-arg BASE=$(scripts/test/machines/postgres-image) -t $1 scripts/test/machines/testdata/shop
docker save $1 | docker exec -i $0 docker load -q
docker exec -i $0 tee /tmp/compose.yaml <scripts/test/machines/testdata/shop/compose.yaml`, m.Name, image)
	s.waitForService() // the machines deploy acts by themselves, and the probe counts on it being first
	s.runOn(m, testcluster.OpenProjectCommand(testcluster.PackagedSocket, "shop"))
	s.runOn(m, fmt.Sprintf(`cd /tmp
export IMAGE=%s NODES='%s %s' DEFAULT_BRIDGE=$(ip -4 -br address show docker0 | grep -oP '(\d+\.){3}')
orchctl push $IMAGE
COPY=shop PORT_BASE=8000 orchctl apply -p shop --yes --wait 10m
orchctl project create staging
COPY=staging PORT_BASE=8100 orchctl apply -p staging --yes --wait 10m`, image, m.IP, strings.Join(m.Peers(), " ")))
	return image
}

// waitForShops waits until each copy serves its own data through every machine.
func (s *scenario) waitForShops() {
	s.t.Helper()
	s.waitForCluster()
	for _, m := range s.Machines {
		for _, project := range []string{"shop", "staging"} {
			var body string
			s.waitFor(func() (err error) {
				body, err = testcluster.Docker(s.ctx, "exec", s.Client, "curl", "-fsS", "-m", "20", "-H", "Host: "+project+".example.com", "http://"+m.IP+"/")
				return err
			})
			if body != project+" "+project {
				s.t.Fatalf("%s uses the database and the cache of %q", project, body)
			}
		}
	}
}

// checkShops probes from every container, from a one-off container and from a job.
func (s *scenario) checkShops() (out string) {
	s.t.Helper()
	s.waitForShops()
	for _, m := range s.Machines {
		out += s.output(m, probeAll) + "\n"
	}
	for _, project := range []string{"shop", "staging"} {
		out += s.output(s.Machines[0], "export ORCH_PROJECT="+project+"\norchctl run web -- shop probe\norchctl job run worker/probe\norchctl job logs worker/probe") + "\n"
	}
	if strings.Contains(out, "CONNECTED") || strings.Count(out, "foreign addresses") < 16 {
		s.t.Fatalf("want 16 probes that reach only their own copy:\n%s", out)
	}
	return out
}

// whileProbing keeps probing from every container during a disruption, until both copies work again.
func (s *scenario) whileProbing(what string, disrupt func()) {
	s.t.Helper()
	var done atomic.Bool
	var probes atomic.Int64
	var probing sync.WaitGroup
	for _, m := range s.Machines {
		probing.Go(func() {
			for last := false; !last; {
				last = done.Load()
				out, _ := m.Exec(s.ctx, "sleep 1\n"+probeAll) // the machine may be down
				probes.Add(int64(strings.Count(out, "foreign addresses")))
				if strings.Contains(out, "CONNECTED") {
					s.t.Errorf("while %s, on %s:\n%s", what, m.Name, out)
				}
			}
		})
	}
	defer func() {
		done.Store(true)
		probing.Wait()
		s.logProgress(fmt.Sprintf("%d probes while %s", probes.Load(), what))
	}()
	disrupt()
	s.waitForShops()
}

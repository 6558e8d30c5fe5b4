package machines_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/scripts/test/machines"
	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// scenario runs test steps against the machines of one lab.
type scenario struct {
	*machines.Lab
	t     *testing.T
	ctx   context.Context
	start time.Time
}

// newScenario boots three machines with a package and removes them when the test ends.
func newScenario(t *testing.T, deb string) *scenario {
	t.Helper()
	deadline, ok := t.Deadline()
	if !ok {
		deadline = time.Now().Add(time.Hour)
	}
	// The last minute is for the cleanup.
	ctx, cancel := context.WithDeadline(testutil.InterruptibleContext(t), deadline.Add(-time.Minute))
	t.Cleanup(cancel)
	s := &scenario{t: t, ctx: ctx, start: time.Now()}
	name := fmt.Sprintf("lab-test-%d", os.Getpid())
	l, err := machines.Up(ctx, name, "../../..", deb, 3)
	s.must(err)
	s.Lab = l
	t.Cleanup(func() {
		if t.Failed() {
			for _, m := range l.Machines {
				t.Logf("%s:\n%s", m.Name, m.Log(context.Background()))
			}
		}
		if err := machines.Down(context.Background(), name); err != nil {
			t.Error(err)
		}
		for _, kind := range []string{"ps -aq --filter name=", "network ls -q --filter name="} {
			if left, err := testcluster.Docker(context.Background(), strings.Fields(kind+name)...); err != nil || left != "" {
				t.Errorf("docker %s%s: %q, %v", kind, name, left, err)
			}
		}
	})
	return s
}

func (s *scenario) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// logProgress logs a step with the elapsed time.
func (s *scenario) logProgress(what string) {
	s.t.Logf("%3.0f s: %s", time.Since(s.start).Seconds(), what)
}

// waitFor waits for a condition until the test's deadline, because booting three machines on a busy
// host is slow.
func (s *scenario) waitFor(f func() error) {
	s.t.Helper()
	s.must(testcluster.Poll(s.ctx, 500*time.Millisecond, f))
}

// runOn runs shell commands on a machine.
func (s *scenario) runOn(m *machines.Machine, lines string) {
	s.t.Helper()
	out, err := m.Exec(s.ctx, "set -e\n"+lines)
	s.must(err)
	s.t.Logf("%s:\n%s\n%s", m.Name, lines, out)
}

// waitForCluster waits until the machines form one cluster with no other nodes.
func (s *scenario) waitForCluster() {
	s.t.Helper()
	s.must(s.WaitForCluster(s.ctx))
}

// waitForService waits until the client can reach the photo service.
func (s *scenario) waitForService() {
	s.t.Helper()
	s.must(s.WaitForService(s.ctx))
}

// expectNoImpairedNode checks that no node was ever marked as half working, and that no status names one.
func (s *scenario) expectNoImpairedNode() {
	s.t.Helper()
	for _, m := range s.Machines {
		s.runOn(m, `reports=$(orchctl events; orchctl status)
if grep -E 'node-impaired|IMPAIRED +(network|engine)' <<<"$reports" >&2; then exit 1; fi`)
	}
}

// otherMachine returns a machine other than the given instance.
func (s *scenario) otherMachine(instance string) *machines.Machine {
	return s.Machines[slices.IndexFunc(s.Machines, func(m *machines.Machine) bool { return m.Instance != instance })]
}

// listRows returns the rows of a service as a machine sees them.
func listRows(ctx context.Context, by *machines.Machine, service string) (all []testcluster.Row, err error) {
	out, err := by.Exec(ctx, "orchctl ps -o json "+service)
	return all, errors.Join(err, json.Unmarshal([]byte(out), &all))
}

// waitForRescheduling waits until all containers of the stateless service are healthy and none is
// on the lost machine.
func (s *scenario) waitForRescheduling(lost *machines.Machine) {
	s.t.Helper()
	s.waitFor(func() error {
		all, err := listRows(s.ctx, s.otherMachine(lost.Instance), "stateless")
		if err != nil {
			return err
		}
		healthy := slices.DeleteFunc(slices.Clone(all), func(r testcluster.Row) bool { return !r.Status || r.Node == lost.Instance })
		if len(healthy) != 3 || len(all) != 3 {
			return fmt.Errorf("rows = %v, want three healthy ones that are not on %s", all, lost.Instance)
		}
		return nil
	})
}

// documentedCommands returns the commands that docs/aws.md tells users to run on a machine.
func documentedCommands(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile("../../../docs/aws.md")
	if err != nil {
		t.Fatal(err)
	}
	found := regexp.MustCompile(`(?m)^    ssh admin@ADDRESS\n((?:    .+\n)+)`).FindSubmatch(text)
	if found == nil {
		t.Fatal("docs/aws.md has no 'ssh admin@ADDRESS' line followed by commands")
	}
	return string(found[1])
}

// applyStateless applies a service whose containers can run on any node.
const applyStateless = `orchctl apply --yes --wait 5m -f - <<END
name: stateless
image: acts:latest
user: "10001:10001"
hosts: [stateless.example.com]
port_base: 8100
env: {ACTS_DATA: /tmp}
scale: {min: 3, max: 3}
rollout: {steady: 1s, healthy_within: 5m}
END`

// TestMachines checks that the module's user data turns three machines into a cluster that runs
// acts as docs/aws.md describes, and that the cluster survives a machine being lost, replaced,
// upgraded, rebooted or disconnected.
func TestMachines(t *testing.T) {
	deb := testutil.MachinesPackage(t)
	s := newScenario(t, deb)
	s.logProgress("three machines are booting")
	s.waitForCluster()
	s.logProgress("they have formed a cluster")
	for _, m := range s.Machines {
		s.runOn(m, "if ip route get 169.254.169.254; then exit 1; fi # the host metadata service must be unroutable")
	}

	s.offerBackupRepository()
	s.runOn(s.Machines[0], documentedCommands(t))
	s.waitForService()
	s.logProgress("acts is reachable through every machine and by its domain")

	s.pullAfterDockerLogin()
	s.logProgress("an image is pulled with the credentials of docker login")

	s.checkBackupRepository()
	s.logProgress("the backup repository is set up")

	s.moveVolume()
	s.logProgress("a backup of it is restored")

	s.reachUndeclaredPort()
	s.logProgress("an undeclared port is reachable by name and where it is published")

	s.runOn(s.Machines[0], applyStateless)
	acts, err := listRows(s.ctx, s.Machines[0], "acts")
	s.must(err)
	lost := s.otherMachine(acts[0].Node) // the only copy of the data of acts is on that node
	s.must(lost.Kill(s.ctx))
	s.waitForRescheduling(lost)
	s.logProgress("recovered from a power cut")
	_, err = s.Replace(s.ctx, lost)
	s.must(err)
	s.waitForCluster()
	s.logProgress("the lost machine is replaced")

	file := filepath.Base(deb)
	// Reinstalling the same version restarts orchd as an upgrade does.
	s.runOn(s.Machines[0], "cd /tmp\ncurl -fsSO $PACKAGES/"+file+"\napt-get install -qq --reinstall ./"+file+"\norchctl status --check")
	s.logProgress("a machine is upgraded")
	s.must(s.Machines[1].Reboot(s.ctx))
	s.waitForCluster()
	s.expectNoImpairedNode()
	s.logProgress("a machine has rebooted")

	disconnected := s.Machines[2]
	measure := s.openBrowser(disconnected)
	s.must(disconnected.Disconnect(s.ctx))
	measure()
	s.waitForRescheduling(disconnected)
	s.must(disconnected.Reconnect(s.ctx))
	s.waitForCluster()
	s.waitForService()
	s.logProgress("a disconnected machine is back")

	s.runOn(s.Machines[0], "orchctl delete --yes stateless")
	s.runChaosCases("container-killed", "leader-killed")

	s.runOn(s.Machines[0], "orchctl delete --yes chaos\norchctl delete --yes ledger")
	s.loseDatabasePrimary()
	s.logProgress("the database has survived the loss of its primary")
}

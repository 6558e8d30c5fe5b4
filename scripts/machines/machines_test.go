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

	"orch/scripts/machines"
	"orch/scripts/testcluster"
)

// scenario is what happens to the machines of one lab.
type scenario struct {
	*machines.Lab
	t     *testing.T
	ctx   context.Context
	start time.Time
}

// newScenario boots three machines with a package, and removes them with the test.
func newScenario(t *testing.T, deb string) *scenario {
	t.Helper()
	deadline, ok := t.Deadline()
	if !ok {
		deadline = time.Now().Add(time.Hour)
	}
	ctx, cancel := context.WithDeadline(t.Context(), deadline.Add(-time.Minute)) // which is for the clean-up
	t.Cleanup(cancel)
	s := &scenario{t: t, ctx: ctx, start: time.Now()}
	name := fmt.Sprintf("lab-test-%d", os.Getpid())
	l, err := machines.Up(ctx, name, "../..", deb, 3)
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

// logProgress says when it came to something.
func (s *scenario) logProgress(what string) {
	s.t.Logf("%3.0f s: %s", time.Since(s.start).Seconds(), what)
}

// waitFor waits for a condition, as long as the test may last: three machines that boot beside
// other work take their time.
func (s *scenario) waitFor(f func() error) {
	s.t.Helper()
	s.must(testcluster.Poll(s.ctx, 500*time.Millisecond, f))
}

// runOn has a person type lines on a machine.
func (s *scenario) runOn(m *machines.Machine, lines string) {
	s.t.Helper()
	out, err := m.Exec(s.ctx, "set -e\n"+lines)
	s.must(err)
	s.t.Logf("%s:\n%s\n%s", m.Name, lines, out)
}

// waitForCluster waits until the machines are one cluster, and nothing else is in it.
func (s *scenario) waitForCluster() {
	s.t.Helper()
	s.must(s.WaitForCluster(s.ctx))
}

// waitForService waits until the photo service answers the client.
func (s *scenario) waitForService() {
	s.t.Helper()
	s.must(s.WaitForService(s.ctx))
}

// otherMachine is a machine that is not the one of that instance.
func (s *scenario) otherMachine(instance string) *machines.Machine {
	return s.Machines[slices.IndexFunc(s.Machines, func(m *machines.Machine) bool { return m.Instance != instance })]
}

// listRows of a service, as a machine knows them.
func listRows(ctx context.Context, by *machines.Machine, service string) (all []testcluster.Row, err error) {
	out, err := by.Exec(ctx, "orchctl ps -o json "+service)
	return all, errors.Join(err, json.Unmarshal([]byte(out), &all))
}

// waitForRescheduling waits until all containers of roams are healthy, and none of them on the machine that
// is lost.
func (s *scenario) waitForRescheduling(lost *machines.Machine) {
	s.t.Helper()
	s.waitFor(func() error {
		all, err := listRows(s.ctx, s.otherMachine(lost.Instance), "roams")
		if err != nil {
			return err
		}
		healthy := slices.DeleteFunc(slices.Clone(all), func(r testcluster.Row) bool { return !r.Status || r.Node == lost.Instance })
		if len(healthy) != 3 || len(all) != 3 {
			return fmt.Errorf("%v without %s", all, lost.Instance)
		}
		return nil
	})
}

// documentedCommands are the lines that docs/install.md has people type on a machine of the module.
func documentedCommands(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile("../../docs/install.md")
	if err != nil {
		t.Fatal(err)
	}
	found := regexp.MustCompile(`(?m)^    ssh admin@ADDRESS\n((?:    .+\n)+)`).FindSubmatch(text)
	if found == nil {
		t.Fatal("docs/install.md has no line 'ssh admin@ADDRESS' with what to type there")
	}
	return string(found[1])
}

// applyStateless is a service whose containers may be anywhere.
const applyStateless = `orchctl apply --yes --wait 5m -f - <<END
name: roams
image: acts:latest
user: "10001:10001"
hosts: [roams.example.com]
port_base: 8100
env: {ACTS_DATA: /tmp}
scale: {min: 3, max: 3}
rollout: {steady: 1s, healthy_within: 5m}
END`

// TestMachines: from the module's user data alone three machines are one cluster, which runs acts
// as docs/install.md says, and goes on while one is lost, replaced, upgraded, rebooted or
// cut off.
func TestMachines(t *testing.T) {
	deb := os.Getenv("PACKAGE")
	if deb == "" {
		t.Skip("PACKAGE names no .deb: make package")
	}
	s := newScenario(t, deb)
	s.logProgress("three machines boot")
	s.waitForCluster()
	s.logProgress("they are one cluster")
	for _, m := range s.Machines {
		s.runOn(m, "if ip route get 169.254.169.254; then exit 1; fi # the metadata of the machine below")
	}

	s.runOn(s.Machines[0], documentedCommands(t))
	s.waitForService()
	s.logProgress("acts answers on all, and by its name")

	s.pullAfterDockerLogin()
	s.logProgress("an image is pulled with the credentials of docker login")

	s.moveVolume()
	s.logProgress("a volume has moved")

	s.runOn(s.Machines[0], applyStateless)
	acts, err := listRows(s.ctx, s.Machines[0], "acts")
	s.must(err)
	lost := s.otherMachine(acts[0].Node) // there are the only data of acts
	s.must(lost.Kill(s.ctx))
	s.waitForRescheduling(lost)
	s.logProgress("healed around one without power")
	_, err = s.Replace(s.ctx, lost)
	s.must(err)
	s.waitForCluster()
	s.logProgress("another one has its place")

	file := filepath.Base(deb)
	// The same version again: orchd is restarted as for a newer one.
	s.runOn(s.Machines[0], "cd /tmp\ncurl -fsSO $PACKAGES/"+file+"\napt-get install -qq --reinstall ./"+file+"\norchctl status --check")
	s.logProgress("one is upgraded")
	s.must(s.Machines[1].Reboot(s.ctx))
	s.waitForCluster()
	s.logProgress("one is back from a reboot")

	away := s.Machines[2]
	measure := s.openBrowser(away)
	s.must(away.Disconnect(s.ctx))
	measure()
	s.waitForRescheduling(away)
	s.must(away.Reconnect(s.ctx))
	s.waitForCluster()
	s.waitForService()
	s.logProgress("one is back that was cut off")

	s.runOn(s.Machines[0], "orchctl delete --yes roams")
	s.runChaosCases("container-killed", "leader-killed")
}

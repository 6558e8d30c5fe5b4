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

// story is what happens to the machines of one lab.
type story struct {
	*machines.Lab
	t     *testing.T
	ctx   context.Context
	began time.Time
}

// begin boots three machines with a package, and removes them with the test.
func begin(t *testing.T, deb string) *story {
	t.Helper()
	ends, ok := t.Deadline()
	if !ok {
		ends = time.Now().Add(time.Hour)
	}
	ctx, cancel := context.WithDeadline(t.Context(), ends.Add(-time.Minute)) // which is for the clean-up
	t.Cleanup(cancel)
	s := &story{t: t, ctx: ctx, began: time.Now()}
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

func (s *story) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// done says when it came to something.
func (s *story) done(what string) {
	s.t.Logf("%3.0f s: %s", time.Since(s.began).Seconds(), what)
}

// until waits for a condition, as long as the test may last: three machines that boot beside
// other work take their time.
func (s *story) until(f func() error) {
	s.t.Helper()
	s.must(testcluster.Poll(s.ctx, 500*time.Millisecond, f))
}

// on has a person type lines on a machine.
func (s *story) on(m *machines.Machine, lines string) {
	s.t.Helper()
	out, err := m.Exec(s.ctx, "set -e\n"+lines)
	s.must(err)
	s.t.Logf("%s:\n%s\n%s", m.Name, lines, out)
}

// gathered waits until the machines are one cluster, and nothing else is in it.
func (s *story) gathered() {
	s.t.Helper()
	s.must(s.WaitForCluster(s.ctx))
}

// serves waits until the photo service answers the client.
func (s *story) serves() {
	s.t.Helper()
	s.must(s.WaitForService(s.ctx))
}

// other is a machine that is not the one of that instance.
func (s *story) other(instance string) *machines.Machine {
	return s.Machines[slices.IndexFunc(s.Machines, func(m *machines.Machine) bool { return m.Instance != instance })]
}

// rows of a service, as a machine knows them.
func rows(ctx context.Context, by *machines.Machine, service string) (all []testcluster.Row, err error) {
	out, err := by.Exec(ctx, "orchctl ps -o json "+service)
	return all, errors.Join(err, json.Unmarshal([]byte(out), &all))
}

// healed waits until all containers of roams are healthy, and none of them on the machine that
// is lost.
func (s *story) healed(lost *machines.Machine) {
	s.t.Helper()
	s.until(func() error {
		all, err := rows(s.ctx, s.other(lost.Instance), "roams")
		if err != nil {
			return err
		}
		well := slices.DeleteFunc(slices.Clone(all), func(r testcluster.Row) bool { return !r.Status || r.Node == lost.Instance })
		if len(well) != 3 || len(all) != 3 {
			return fmt.Errorf("%v without %s", all, lost.Instance)
		}
		return nil
	})
}

// documented are the lines that docs/install.md has people type on a machine of the module.
func documented(t *testing.T) string {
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

// roams is a service whose containers may be anywhere.
const roams = `orchctl apply --yes --wait 5m -f - <<END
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
	s := begin(t, deb)
	s.done("three machines boot")
	s.gathered()
	s.done("they are one cluster")
	for _, m := range s.Machines {
		s.on(m, "if ip route get 169.254.169.254; then exit 1; fi # the metadata of the machine below")
	}

	s.on(s.Machines[0], documented(t))
	s.serves()
	s.done("acts answers on all, and by its name")

	s.pullAfterDockerLogin()
	s.done("an image is pulled with the credentials of docker login")

	s.moveVolume()
	s.done("a volume has moved")

	s.on(s.Machines[0], roams)
	acts, err := rows(s.ctx, s.Machines[0], "acts")
	s.must(err)
	lost := s.other(acts[0].Node) // there are the only data of acts
	s.must(lost.Kill(s.ctx))
	s.healed(lost)
	s.done("healed around one without power")
	_, err = s.Replace(s.ctx, lost)
	s.must(err)
	s.gathered()
	s.done("another one has its place")

	file := filepath.Base(deb)
	// The same version again: orchd is restarted as for a newer one.
	s.on(s.Machines[0], "cd /tmp\ncurl -fsSO $PACKAGES/"+file+"\napt-get install -qq --reinstall ./"+file+"\norchctl status --check")
	s.done("one is upgraded")
	s.must(s.Machines[1].Reboot(s.ctx))
	s.gathered()
	s.done("one is back from a reboot")

	away := s.Machines[2]
	look := s.opened(away)
	s.must(away.Disconnect(s.ctx))
	look()
	s.healed(away)
	s.must(away.Reconnect(s.ctx))
	s.gathered()
	s.serves()
	s.done("one is back that was cut off")

	s.on(s.Machines[0], "orchctl delete --yes roams")
	s.breaks("container-killed", "leader-killed")
}

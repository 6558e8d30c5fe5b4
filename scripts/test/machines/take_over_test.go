package machines_test

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"orch/scripts/test/machines"
	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

const (
	takeOverCommand = "orchctl apply --take-over --yes --wait 10m"
	// extraDowntimeTarget is what a take-over may add to stopping, copying and starting.
	extraDowntimeTarget = 10 * time.Second
)

// takeOverScenario has an application under Docker Compose in /srv/app of the old server.
type takeOverScenario struct {
	*bareScenario
	oldHost       string
	oldContainers string // their IDs
	visitor       *visitor
	secondAddr    string // at which the application must respond too, or ""
}

// TestTakeOver moves applications from real Docker Compose to orch and back, while a visitor writes to them.
func TestTakeOver(t *testing.T) {
	deb := testutil.ProofPackage(t)
	for _, c := range []struct {
		name    string
		prepare func(*testing.T, string) *takeOverScenario
		move    func(*takeOverScenario) (output string)
	}{
		{"same-server", shopOnSameServer, (*takeOverScenario).moveAndMeasure},
		{"kills-shop", shopOnSameServer, (*takeOverScenario).moveWithKills},
		{"new-machines", wordPressAndNewMachines, (*takeOverScenario).moveAndMeasure},
		{"kills-wordpress", wordPressAndNewMachines, (*takeOverScenario).moveWithKills},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := c.prepare(t, deb)
			s.recordStarts()
			output := c.move(s)
			stoppedAt := s.expectNoOverlap()
			s.expectWritesUntil(time.Now())

			s.rebootOldServer()
			if last := s.oldStopTime(); !last.Equal(stoppedAt) {
				t.Errorf("an old container ran until %s, want none after %s", last, stoppedAt)
			}
			s.expectWritesUntil(time.Now())

			s.followWayBack(output)
			s.rebootOldServer()
			s.expectWritesUntil(stoppedAt)
		})
	}

	t.Run("shared-proxy", func(t *testing.T) { moveFromSharedProxy(t, deb) })
}

// shopOnSameServer makes a node of the server on which the shop has ports 80 and 8000.
func shopOnSameServer(t *testing.T, deb string) *takeOverScenario {
	s := &takeOverScenario{bareScenario: newBareScenario(t, "take-over", deb, 1), oldHost: "n1"}
	image := s.Name + "-orders:base"
	t.Cleanup(func() { exec.Command("docker", "rmi", image).Run() })
	s.shell(`cd scripts/test/machines/testdata/orders
docker build -q --network host --build-arg BASE=$(../../postgres-image) -t $0 -f base.Dockerfile .`, image)
	s.startCompose("scripts/test/machines/testdata/orders", image, "mv take-over.yaml compose.yaml")
	s.visitor = newVisitor(s.Machines[0].IP + ":80")
	s.secondAddr = s.Machines[0].IP + ":8000"
	s.startWriting(s.visitor.placeOrder)

	s.expectUndisturbed(func() {
		s.run("client", "orchctl setup root@n1", "leaving ports 80 and 443 to Docker")
		s.onOld("grep -e --listen-all /etc/default/orchd; systemctl reload orchd")
	})
	s.rebootOldServer()
	// The node must not take the ports even if it starts while they are free.
	s.onOld("docker-compose stop web; systemctl restart orchd; docker-compose start web")
	s.waitForWrites()
	s.eventually("n1", "orchctl status --check")
	s.onOld("orchctl status", "leaves ports 80 and 443 to Docker")

	s.expectUndisturbed(func() {
		s.onOld("docker run -d --name bystander -l com.docker.compose.project=other -p 443:443 " + image + " sleep 1d")
		s.onOld("! "+takeOverCommand, "bystander")
		s.onOld("docker rm -f bystander; orchctl apply --take-over --dry-run")
	})
	return s
}

// wordPressAndNewMachines uses the lab's client as the old server.
func wordPressAndNewMachines(t *testing.T, deb string) *takeOverScenario {
	s := &takeOverScenario{bareScenario: newBareScenario(t, "take-over", deb, 3), oldHost: "client"}
	s.startCompose("scripts/test/e2e/testdata/wordpress", s.shell("scripts/test/machines/wordpress-image"),
		`printf 'WEB_PORT=80\nDB_PASS=not-a-secret\n' >>.env`)
	// By address, because the client loses its /etc/hosts in a reboot.
	s.onOld(fmt.Sprintf("orchctl setup --packages /dist root@%s root@%s root@%s",
		s.Machines[0].IP, s.Machines[1].IP, s.Machines[2].IP))
	s.visitor = newVisitor(strings.TrimSpace(s.onOld("hostname -i"))+":80", s.Machines[0].IP+":80")
	s.must(s.visitor.installWordPress(s.ctx))
	s.startWriting(s.visitor.uploadToWordPress)
	return s
}

func (s *takeOverScenario) oldServer() *machines.Machine {
	return &machines.Machine{Name: s.Name + "-" + s.oldHost}
}

func (s *takeOverScenario) onOld(script string, want ...string) string {
	s.t.Helper()
	return s.run(s.oldHost, "cd /srv/app; "+script, want...)
}

func (s *takeOverScenario) startCompose(dir, image, configure string) {
	s.shell(`docker save $2 | docker exec -i $0 docker load -q
tar -cC $1 . | docker exec -i $0 sh -c 'mkdir /srv/app && tar -xC /srv/app'`, s.oldServer().Name, dir, image)
	s.onOld("echo IMAGE=" + image + " >.env; " + configure + "; docker-compose build -q; docker-compose up -d")
	s.oldContainers = strings.Join(strings.Fields(s.onOld("docker ps -q")), " ")
}

func (s *takeOverScenario) startWriting(write writeFunc) {
	ctx, cancel := context.WithCancel(s.ctx)
	var writer sync.WaitGroup
	writer.Go(func() { s.visitor.keepWriting(ctx, write) })
	s.t.Cleanup(func() { cancel(); writer.Wait() })
	s.waitForWrites()
}

// waitForWrites waits for new acknowledgements. The shop must then also respond at its second port.
func (s *takeOverScenario) waitForWrites() {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.ctx, 5*time.Minute)
	defer cancel()
	want := len(s.visitor.acknowledged()) + 3
	s.must(testcluster.Poll(ctx, 500*time.Millisecond, func() error {
		writes := s.visitor.acknowledged()
		if len(writes) < want {
			return fmt.Errorf("%d writes are acknowledged, want %d", len(writes), want)
		}
		if s.secondAddr != "" {
			return newVisitor(s.secondAddr).readBack(ctx, writes[len(writes)-1:])
		}
		return nil
	}))
}

// expectUndisturbed requires that an action fails no request, and restarts neither Docker nor a container.
func (s *takeOverScenario) expectUndisturbed(action func()) {
	s.t.Helper()
	processes := "systemctl show -p MainPID docker; docker inspect -f '{{.State.Pid}}' " + s.oldContainers
	before, failures := s.onOld(processes), s.visitor.failures()
	action()
	s.waitForWrites()
	if after := s.onOld(processes); after != before {
		s.t.Errorf("processes = %q, want still %q", after, before)
	}
	if failed := s.visitor.failures() - failures; failed > 0 {
		s.t.Errorf("%d requests failed, want none", failed)
	}
}

func (s *takeOverScenario) rebootOldServer() {
	s.t.Helper()
	s.must(s.oldServer().Reboot(s.ctx))
	s.eventually(s.oldHost, "systemctl is-active multi-user.target")
	s.waitForWrites()
}

// moveAndMeasure only reports the downtime, because it depends on the host's load.
func (s *takeOverScenario) moveAndMeasure() (output string) {
	downtime := func(script string) time.Duration {
		start := time.Now()
		output = s.onOld(script)
		s.waitForWrites()
		return s.visitor.longestGap(start)
	}
	byHand := downtime(`docker-compose stop
cp -a /var/lib/docker/volumes/app_* . $(mktemp -dp /var/tmp); sync -f /var/tmp
docker-compose up -d`)
	moved := downtime(takeOverCommand)
	s.t.Logf("downtime: %.1f s, and %.1f s to stop, copy locally and start under Compose; at most %s more: %t",
		moved.Seconds(), byHand.Seconds(), extraDowntimeTarget, moved-byHand <= extraDowntimeTarget)
	return output
}

// moveWithKills kills orchctl in each step, and then lets it finish.
func (s *takeOverScenario) moveWithKills() string {
	s.expectUndisturbed(func() {
		s.killAt("^take-over of")
		s.killAt("^step 2")
	})
	const containerProgress = "^service .* on n[0-9] is " // orchctl may not see each state of a container
	for _, line := range []string{"^step 3", "^step 4", "^  copied", "^step 5", containerProgress} {
		s.killAt(line)
	}
	return s.onOld(takeOverCommand)
}

// killAt kills a take-over as soon as it prints a line that matches a regular expression.
func (s *takeOverScenario) killAt(pattern string) {
	s.t.Helper()
	s.onOld(fmt.Sprintf(`exec 3< <(exec %s 2>&1)
sed -Eu '/%s/q' <&3
kill -KILL $!
wait $! || echo "exit code $?"`, takeOverCommand, pattern), "exit code 137")
}

// recordStarts makes each node record when it starts a container, even one that it removes again.
func (s *takeOverScenario) recordStarts() {
	for _, m := range s.Machines {
		s.run(m.Instance, "systemd-run -p StandardOutput=file:/run/starts "+
			"docker events --since 1m -f event=start -f label=orch.service --format '{{.TimeNano}}'")
	}
}

// oldStopTime returns when the last old container stopped, and requires that none runs.
func (s *takeOverScenario) oldStopTime() time.Time {
	s.t.Helper()
	const format = "{{if .State.Running}}running{{else}}{{.State.FinishedAt}}{{end}}"
	var stops []time.Time
	for text := range strings.FieldsSeq(s.onOld("docker inspect -f '" + format + "' " + s.oldContainers)) {
		at, err := time.Parse(time.RFC3339Nano, text)
		if err != nil {
			s.t.Fatalf("an old container is %s, want it stopped", text)
		}
		stops = append(stops, at)
	}
	return slices.MaxFunc(stops, time.Time.Compare)
}

// expectNoOverlap returns when the old application stopped. All machines have the host's clock.
func (s *takeOverScenario) expectNoOverlap() time.Time {
	s.t.Helper()
	stoppedAt := s.oldStopTime()
	var starts []int64
	for _, m := range s.Machines {
		for text := range strings.FieldsSeq(s.run(m.Instance, "cat /run/starts")) {
			at, err := strconv.ParseInt(text, 10, 64)
			s.must(err)
			starts = append(starts, at)
		}
	}
	if len(starts) == 0 || slices.Min(starts) < stoppedAt.UnixNano() {
		s.t.Errorf("new containers started at %d, want some, and all after %d", starts, stoppedAt.UnixNano())
	}
	return stoppedAt
}

func (s *takeOverScenario) expectWritesUntil(end time.Time) {
	s.t.Helper()
	s.waitForWrites()
	writes := slices.DeleteFunc(s.visitor.acknowledged(), func(w storedWrite) bool { return w.at.After(end) })
	s.must(s.visitor.readBack(s.ctx, writes))
	s.logProgress(fmt.Sprintf("all %d acknowledged writes and their uploads are there", len(writes)))
}

// followWayBack runs the indented commands with which a take-over's output ends.
func (s *takeOverScenario) followWayBack(output string) {
	s.t.Helper()
	var commands strings.Builder
	for line := range strings.Lines(output[max(0, strings.LastIndex(output, "Compose")):]) {
		if strings.HasPrefix(line, "  ") {
			commands.WriteString(line)
		}
	}
	s.onOld(commands.String())
	s.waitForWrites()
	s.onOld("docker inspect -f '{{.State.Status}} {{.HostConfig.RestartPolicy.Name}}' $(docker-compose ps -q)",
		"running always\nrunning always\n")
	for _, m := range s.Machines {
		s.run(m.Instance, `test -z "$(docker ps -qf label=orch.service)"`)
	}
}

package machines_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"orch/scripts/test/machines"
	"orch/scripts/testkit/testutil"
)

// applyWriter runs a container that appends the time to a file five times a second, and ignores its
// stop signal. The machines share the host's clock, so their times can be compared.
const applyWriter = `cd $(mktemp -d)
cat >write <<'END'
trap 'echo "stopping $EPOCHREALTIME" >>/data/log' TERM
echo "started $EPOCHREALTIME" >>/data/log
while :; do echo "wrote $EPOCHREALTIME" >>/data/log; sleep 0.2; done
END
tar -ch write /bin/bash /bin/sleep $(ldd /bin/bash | grep -o '/[^ ]*') | docker import - writer:1
orchctl push writer:1
orchctl apply --yes --wait 5m -f - <<END
name: store
image: writer:1
command: [/bin/bash, /write]
user: "10001:10001"
protocol: tcp
port_base: 8300
grace: 1s
health: {command: [/bin/sleep, "0"], timeout: 1m, start_timeout: 2m}
volumes: [{name: store, target: /data, backup: {every: 24h}, if_lost: restore, restore_after: 2m}]
rollout: {steady: 1s, healthy_within: 5m}
END`

const (
	storeDir     = "/var/lib/orchd/volumes/store"
	storeState   = `docker ps --no-trunc --filter label=orch.service=store --format '{{.State}} {{.ID}}'`
	storeHealthy = storeState + " | grep running && orchctl ps store -o wide | grep True"
	copyStore    = "orchctl volume backup store --wait 5m"
	watchdogPID  = `systemctl show --value -p MainPID 'orchd-watchdog@*' | grep '^[1-9]'`
	// awaitFreeze starts a copy and returns when the container is paused. A large file that keeps
	// changing makes the pause long enough.
	awaitFreeze = `cd ` + storeDir + `
head -c 200M /dev/zero | tr '\0' x >large
while sleep 0.05; do echo >>large; done & writer=$!
trap 'kill $writer; rm large' EXIT
since=$(date +%s.%N)
until orchctl volume backup store --wait 0; do sleep 1; done
read -r -t 300 < <(timeout 300 docker events --since $since --filter event=pause 2>/dev/null)
`
)

// leaseScenario has a service whose volume has if_lost: restore.
type leaseScenario struct {
	*scenario
	owner   *machines.Machine
	running string // the output of storeState for its first container
}

// TestWatchdog kills, stops and cuts off the owner of a volume, under the packaged units.
func TestWatchdog(t *testing.T) {
	deb := testutil.ProofPackage(t)
	s := leaseScenario{scenario: newScenario(t, deb)}
	s.waitForCluster()
	s.runOn(s.Machines[0], applyWriter)
	s.owner = s.waitForStore(s.Machines[0], nil)
	s.waitForSuccess(s.owner, copyStore) // the first copy would otherwise pause it at some later time
	s.running = s.output(s.owner, storeState)

	s.restartDaemons()
	s.logProgress("restarts of orchd and of its watchdog stop nothing")
	s.execInFreeze()
	s.logProgress("exec and health commands wait for a freeze")
	s.runOn(s.owner, `mkdir /run/systemd/system/orchd.service.d
printf '[Service]\nRestart=no\n' >/run/systemd/system/orchd.service.d/stay-dead.conf; systemctl daemon-reload`)
	for _, signal := range []string{"KILL", "STOP"} {
		s.signalInFreeze(signal)
		s.logProgress("a freeze ends although orchd got SIG" + signal)
	}
	s.disconnectBriefly()
	s.logProgress("an owner that is cut off stops its container, and starts it when it is back in time")
	successor := s.disconnectUntilRestored()
	s.logProgress("an owner that is cut off without its orchd stops writing before the restored copy starts")
	s.returnAfterRestore(successor)
	s.logProgress("it sets its directory aside when it is back")

	s.runOn(successor, "orchctl delete --yes store")
	for _, m := range s.Machines {
		s.waitForSuccess(m, "! "+watchdogPID)
	}
	s.logProgress("each watchdog exits with its last lease")
}

// waitForStore returns the machine, other than not, on which the service is healthy.
func (s leaseScenario) waitForStore(via, not *machines.Machine) (found *machines.Machine) {
	s.t.Helper()
	s.waitFor(func() error {
		rows, err := listRows(s.ctx, via, "store")
		i := slices.IndexFunc(s.Machines, func(m *machines.Machine) bool {
			return m != not && len(rows) == 1 && rows[0].Status && rows[0].Node == m.Instance
		})
		if i < 0 {
			return fmt.Errorf("containers of store = %+v, %v", rows, err)
		}
		found = s.Machines[i]
		return nil
	})
	return found
}

func (s leaseScenario) restartDaemons() {
	pid := s.output(s.owner, watchdogPID)
	for _, command := range []string{"restart", "reload", "kill", "kill --signal KILL"} {
		s.runOn(s.owner, "systemctl "+command+" orchd; sleep 2")
		s.waitForCluster()
		s.expectOutput(s.owner, storeState, s.running)
		s.expectOutput(s.owner, watchdogPID, pid)
	}
	s.runOn(s.owner, "kill -9 "+pid)
	s.waitForSuccess(s.owner, watchdogPID+" | grep -vx "+pid)
	s.expectOutput(s.owner, storeState, s.running)
}

// execInFreeze relies on Docker, which refuses to run a command in a paused container.
func (s leaseScenario) execInFreeze() {
	s.runOn(s.owner, awaitFreeze+"orchctl exec store -- /bin/sleep 0")
	s.waitForSuccess(s.owner, copyStore)
	s.expectOutput(s.owner, storeState, s.running)
}

func (s leaseScenario) signalInFreeze(signal string) {
	s.runOn(s.owner, awaitFreeze+"systemctl kill --signal STOP orchd\n"+storeState+" | grep paused\nsystemctl kill --signal "+signal+" orchd")
	s.waitForSuccess(s.owner, storeState+" | grep running")
	s.runOn(s.owner, "systemctl kill --signal CONT orchd || true; systemctl start orchd")
	s.waitForCluster()
	s.waitForSuccess(s.owner, storeHealthy)
	s.waitForSuccess(s.owner, storeState+" | grep -x '"+s.running+"'") // the failed copy is repeated, and pauses it again
}

func (s leaseScenario) disconnectBriefly() {
	s.must(s.owner.Disconnect(s.ctx))
	s.waitForSuccess(s.owner, `test -z "$(`+storeState+`)"`)
	s.runOn(s.owner, `orchctl ps store | grep 'no lease for volume store'
orchctl status | grep 'volume store has no lease'
journalctl -t orchd | grep 'lease of volume store expired'`)
	s.must(s.owner.Reconnect(s.ctx))
	s.waitForCluster()
	s.waitForSuccess(s.owner, storeHealthy)
}

// disconnectUntilRestored leaves the watchdog alone on the owner, and returns the new owner.
func (s leaseScenario) disconnectUntilRestored() *machines.Machine {
	s.waitForSuccess(s.owner, copyStore)
	s.must(s.owner.Disconnect(s.ctx))
	s.runOn(s.owner, "systemctl kill --signal KILL orchd")
	successor := s.waitForStore(s.otherMachine(s.owner.Instance), s.owner)

	s.expectOutput(s.owner, storeState, "")
	signaled, lastWrite := s.lastTime(s.owner, "stopping"), s.lastTime(s.owner, "wrote")
	if started := s.lastTime(s.owner, "started"); signaled < started {
		s.t.Errorf("the container of %f got no stop signal; the last was at %f", started, signaled)
	}
	margin := s.lastTime(successor, "started") - lastWrite
	if margin <= 0 {
		s.t.Fatalf("the old owner wrote %.1f s after the restored copy had started", -margin)
	}
	s.t.Logf("the old owner wrote for %.1f s after its stop signal; the restored copy started %.1f s later", lastWrite-signaled, margin)
	s.runOn(successor, fmt.Sprintf("grep -x 'started %.6f' %s/log # from the standby copy", s.lastTime(s.owner, "started"), storeDir))
	return successor
}

// returnAfterRestore starts orchd while it is still cut off, so that its state names it as the owner.
func (s leaseScenario) returnAfterRestore(successor *machines.Machine) {
	written, running := s.output(s.owner, "sha256sum <"+storeDir+"/log"), s.output(successor, storeState)
	s.runOn(s.owner, "systemctl start --no-block orchd")
	s.waitForSuccess(s.owner, "orchctl status | grep 'volume store has no lease'")
	s.must(s.owner.Reconnect(s.ctx))
	s.waitForCluster()
	s.waitForSuccess(s.owner, "test ! -e "+storeDir)
	s.expectOutput(s.owner, "sha256sum </var/lib/orchd/volumes/.previous/store_*_kept/log", written)
	s.expectOutput(s.owner, storeState, "")
	s.expectOutput(successor, storeState, running)
}

// lastTime returns the time of the last line of that kind which the container wrote on a machine.
func (s leaseScenario) lastTime(m *machines.Machine, kind string) float64 {
	s.t.Helper()
	seconds, err := strconv.ParseFloat(s.output(m, "sed -n 's/^"+kind+" //p' "+storeDir+"/log | tail -n 1"), 64)
	s.must(err)
	return seconds
}

func (s leaseScenario) output(m *machines.Machine, command string) string {
	s.t.Helper()
	out, err := m.Exec(s.ctx, command)
	s.must(err)
	return strings.TrimSpace(out)
}

func (s *scenario) waitForSuccess(m *machines.Machine, command string) {
	s.t.Helper()
	s.waitFor(func() error {
		_, err := m.Exec(s.ctx, command)
		return err
	})
}

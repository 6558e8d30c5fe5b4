package machines_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"orch/scripts/machines"
)

const applyLeased = `orchctl apply --yes --wait 5m -f - <<END
name: store
image: acts:latest
user: "10001:10001"
hosts: [store.example.com]
port_base: 8300
env: {ACTS_DATA: /data}
volumes: [{name: store, target: /data, backup: {every: 24h}, if_lost: restore, restore_after: 2m}]
rollout: {steady: 1s, healthy_within: 5m}
END`

const (
	storeState = `docker ps --no-trunc --filter label=orch.service=store --format '{{.State}} {{.ID}}'`
	// signalInFreeze starts a copy, and sends a signal to orchd's whole unit when the container is
	// paused. A large file that keeps changing makes the pause long enough.
	signalInFreeze = `cd /var/lib/orchd/volumes/store
truncate -s 0 large; head -c 200M /dev/zero | tr '\0' x >large
while sleep 0.05; do echo >>large; done & writer=$!
trap 'kill $writer' EXIT
since=$(date +%%s)
until orchctl volume backup store --wait 0; do sleep 1; done
read -r -t 300 < <(timeout 300 docker events --since $since --filter event=pause)
systemctl kill --signal STOP orchd
` + storeState + ` | grep paused
systemctl kill --signal %s orchd`
)

// TestWatchdog kills, stops and cuts off the owner of a volume, under the packaged units.
func TestWatchdog(t *testing.T) {
	deb := os.Getenv("WATCHDOG_PACKAGE")
	if deb == "" {
		t.Skip("run make test-watchdog")
	}
	s := newScenario(t, deb)
	s.waitForCluster()
	s.waitForService()
	s.runOn(s.Machines[0], applyLeased)
	rows, err := listRows(s.ctx, s.Machines[0], "store")
	s.must(err)
	owner := s.Machines[slices.IndexFunc(s.Machines, func(m *machines.Machine) bool { return m.Instance == rows[0].Node })]
	running, err := owner.Exec(s.ctx, storeState)
	s.must(err)
	running = strings.TrimSpace(running)
	const watchdog = `systemctl show --value -p MainPID 'orchd-watchdog@*' | grep '^[1-9]'`
	pid, err := owner.Exec(s.ctx, watchdog)
	s.must(err)

	s.logProgress("restarts of orchd stop nothing")
	for _, command := range []string{"restart", "reload", "kill", "kill --signal KILL"} {
		s.runOn(owner, "systemctl "+command+" orchd; sleep 2")
		s.waitForCluster()
		s.expectOutput(owner, storeState, running)
		s.expectOutput(owner, watchdog, strings.TrimSpace(pid))
	}

	s.logProgress("orchd restarts its watchdog")
	s.runOn(owner, "kill -9 "+pid)
	s.waitForSuccess(owner, watchdog+" | grep -vx "+pid)

	s.logProgress("a freeze ends without orchd")
	s.runOn(owner, `mkdir /run/systemd/system/orchd.service.d
printf '[Service]\nRestart=no\n' >/run/systemd/system/orchd.service.d/stay-dead.conf; systemctl daemon-reload`)
	for _, signal := range []string{"KILL", "STOP"} {
		s.runOn(owner, fmt.Sprintf(signalInFreeze, signal))
		s.logProgress("sent " + signal)
		s.waitForSuccess(owner, storeState+" | grep -v paused")
		s.logProgress("resumed")
		s.runOn(owner, "systemctl kill --signal CONT orchd || true; systemctl start orchd")
		s.waitForCluster()
		s.waitForSuccess(owner, "orchctl ps store | grep True")
		s.expectOutput(owner, storeState, running)
	}

	s.logProgress("an owner that is cut off stops its container")
	s.must(owner.Disconnect(s.ctx))
	s.waitForSuccess(owner, `test -z "$(`+storeState+`)"`)
	s.logProgress("stopped")
	s.runOn(owner, `orchctl ps store | grep 'no lease for volume store'
orchctl status | grep 'volume store has no lease'
journalctl -t orchd | grep 'lease of volume store expired'`)
	s.must(owner.Reconnect(s.ctx))
	s.waitForSuccess(owner, storeState+" | grep running && orchctl ps store | grep True")

	s.logProgress("the watchdog exits with the last lease")
	s.runOn(owner, "orchctl delete --yes store")
	s.waitForSuccess(owner, "! "+watchdog)
}

func (s *scenario) waitForSuccess(m *machines.Machine, command string) {
	s.t.Helper()
	s.waitFor(func() error {
		_, err := m.Exec(s.ctx, command)
		return err
	})
}

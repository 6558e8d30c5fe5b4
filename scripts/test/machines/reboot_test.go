package machines_test

import (
	"fmt"
	"testing"
	"time"

	"orch/scripts/test/machines"
	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

const (
	recordBoots = `cat >/etc/systemd/system/record-boot.service <<END
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/sh -c "date >>/var/log/boots"
[Install]
WantedBy=multi-user.target
END
systemctl enable record-boot`
	countBoots = "wc -l </var/log/boots"
	rebootAll  = "orchctl node reboot --all --yes --traffic-delay 5s --deadline 5m"
)

// TestRollingReboot reboots three machines while clients write to acts and the replicated PostgreSQL.
func TestRollingReboot(t *testing.T) {
	deb := testutil.ProofPackage(t)
	s := newScenario(t, deb)
	s.waitForCluster()
	s.waitForService()
	for _, m := range s.Machines {
		s.runOn(m, recordBoots)
		_, err := testcluster.Docker(s.ctx, "update", "--restart", "always", m.Name)
		s.must(err)
	}
	first, store := s.Machines[0], leaseScenario{scenario: s}
	d, stop := s.startDatabase()
	defer stop()
	s.runOn(first, applyWriter)
	owner := store.waitForStore(first, nil)
	s.waitForSuccess(owner, copyStore)
	s.runOn(owner, "touch /run/reboot-required")
	s.waitForSuccess(first, "orchctl status | grep 'node "+owner.Instance+" needs a reboot'")
	s.runOn(first, rebootAll+" --dry-run | tee /dev/stderr | grep 'pauses store until "+owner.Instance+"'")

	s.cancelReboot(first)
	s.logProgress("a canceled reboot releases its node")

	start := time.Now()
	_, err := first.Exec(s.ctx, rebootAll)
	t.Logf("orchctl ends with its own machine: %v", err)
	s.waitForSuccess(first, "orchctl events | grep reboot- | tail -n 1 | grep -E 'finished|stopped'")
	s.runOn(first, `orchctl events | grep -E 'reboot|died'; orchctl events | grep reboot-finished
! orchctl status | grep -E 'needs a reboot|draining|drained'`)
	for _, m := range s.Machines {
		s.expectOutput(m, countBoots, "1")
	}
	d.waitForHealth()
	s.expectNoImpairedNode()
	s.expectOutput(owner, "grep -v wrote "+storeDir+"/log | cut -d' ' -f1 | xargs", "started stopping started")
	s.logProgress(fmt.Sprintf("rebooted in %s: %d rows written, %d writes lost, longest gap %s", time.Since(start).Round(time.Second),
		len(d.client.rows.since(start)), d.countLostWrites(first), d.client.rows.longestGap(start).Round(100*time.Millisecond)))
	if d.client.rows.longestGap(start) > plannedStopBound {
		// A long pause is rare, and its cause would be removed with the machines.
		s.runOn(first, "orchctl logs db --timestamps --since "+start.Format(time.RFC3339)+" | grep -v 'no action'")
	}

	s.must(s.Machines[2].Freeze(s.ctx))
	s.waitForSuccess(first, "orchctl nodes | grep dead")
	s.runOn(first, "orchctl node reboot --yes "+s.Machines[1].Instance+" 2>&1 | grep 'nothing was done.*would lose'")
	s.must(s.Machines[2].Thaw(s.ctx))
}

// cancelReboot also checks that load balancers are told to leave the node, and to return.
func (s *scenario) cancelReboot(m *machines.Machine) {
	const alive = "curl -s -o /dev/null -w '%{http_code}' http://"
	s.runOn(m, "orchctl node reboot --yes --traffic-delay 1h --wait 0 "+m.Instance)
	s.waitForSuccess(m, alive+m.IP+"/-/alive | grep 503")
	s.runOn(m, "orchctl status; orchctl node reboot --cancel")
	s.waitForSuccess(m, alive+m.IP+"/-/alive | grep 200")
	s.waitForCluster()
}

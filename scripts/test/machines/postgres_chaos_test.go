package machines_test

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"orch/scripts/test/machines"
	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// The longest time without an acknowledged write that docs/postgres.md promises.
const (
	lossBound        = 45 * time.Second
	plannedStopBound = 10 * time.Second
)

// databaseCase is a fault of the primary's machine. inject also reverts it.
type databaseCase struct {
	name   string
	bound  time.Duration // 0 if the fault affects every machine
	inject func(d *databaseScenario, primary *machines.Machine)
}

var databaseCases = []databaseCase{
	{"lost", lossBound, (*databaseScenario).cutPower},
	{"cut-off", lossBound, func(d *databaseScenario, m *machines.Machine) { d.partition(m, false) }},
	{"cut-off-etcd-later", lossBound, func(d *databaseScenario, m *machines.Machine) { d.partition(m, true) }},
	{"wiped", lossBound, (*databaseScenario).wipe},
	{"drained", plannedStopBound, (*databaseScenario).drain},
	{"updated", plannedStopBound, (*databaseScenario).update},
	{"all-rebooted", 0, (*databaseScenario).rebootAll},
	{"etcd-recreated", 0, (*databaseScenario).recreateEtcd},
}

// waitForFailover waits until the other machines have a new primary. acts cannot work meanwhile, so
// its visitors must have got the waiting page.
func (d *databaseScenario) waitForFailover(lost *machines.Machine) {
	d.t.Helper()
	before := d.client.waitingPages.Load()
	d.waitForWrites(lost.Others()...)
	if d.client.waitingPages.Load() == before {
		d.t.Error("no visitor got the waiting page during the failover")
	}
}

func (d *databaseScenario) cutPower(m *machines.Machine) {
	d.must(m.Kill(d.ctx))
	d.waitForFailover(m)
	d.must(m.Start(d.ctx))
}

// partition cuts the machine off from the others. The client still reaches it, so it would notice
// if the old primary acknowledged a write. With staleEtcd, the old primary then reaches the other
// machines for a while, but its etcd member still says that it is the leader. Patroni 3.0.2 lost
// writes in that situation.
func (d *databaseScenario) partition(m *machines.Machine, staleEtcd bool) {
	peers := strings.Join(m.Peers(), ",")
	rules := "iptables -w -t raw %[1]s PREROUTING -s " + peers + " -j DROP; iptables -w -t mangle %[1]s POSTROUTING -d " + peers + " -j DROP"
	d.output(m, fmt.Sprintf(rules, "-I"))
	d.waitForFailover(m)
	if !staleEtcd {
		d.output(m, fmt.Sprintf(rules, "-D"))
		return
	}
	// The rules are in the container's network namespace, and block only the traffic between members.
	inEtcd := "nsenter -n -t " + d.output(m, "docker inspect -f '{{.State.Pid}}' $(docker ps -q --filter label=orch.service=etcd)")
	etcdRules := "for chain in INPUT OUTPUT; do " + inEtcd + " iptables -w %s $chain -p tcp -m multiport --ports 2380 -j DROP; done"
	d.output(m, fmt.Sprintf(etcdRules, "-I"))
	d.output(m, fmt.Sprintf(rules, "-D"))
	d.waitForCluster()
	d.waitForWrites(d.Machines...)
	d.output(m, "sleep 20") // the lifetime of the leader key
	d.output(m, fmt.Sprintf(etcdRules, "-D"))
}

// wipe erases the node, and replaces it as docs/postgres.md describes.
func (d *databaseScenario) wipe(m *machines.Machine) {
	replica := fmt.Sprint("db/", d.replicaOn(m, "db"))
	other := m.Others()[0]
	d.output(m, "systemctl kill --signal=STOP orchd; docker ps -aq | xargs docker rm -f\n"+
		"systemctl stop --no-block orchd; systemctl kill --signal=KILL orchd; systemctl stop orchd\n"+
		"find /var/lib/orchd -mindepth 1 ! -path /var/lib/orchd/volumes -delete") // that may be a mount point
	d.waitForFailover(m)
	d.waitFor(func() error {
		_, err := other.Exec(d.ctx, "orchctl node rm "+m.Instance)
		return err
	})
	d.output(m, "systemctl start orchd")
	d.waitForHealth()
	d.expectOutput(other, "orchctl exec "+replica+` -- sh -c 'echo $ORCH_VOLUME_HISTORY; grep ^bootstrap: /tmp/patroni.yml || true'`, "lost")
}

func (d *databaseScenario) drain(m *machines.Machine) {
	d.runOn(m, "orchctl node drain "+m.Instance)
	d.waitFor(func() error {
		left, err := m.Exec(d.ctx, "docker ps --filter label=orch.service --format '{{.Names}}'")
		if err == nil && left != "" {
			err = fmt.Errorf("%s still runs %s", m.Name, left)
		}
		return err
	})
	d.waitForWrites(m.Others()...)
	d.runOn(m, "orchctl node undrain "+m.Instance)
}

// update runs the update command with an image that differs only by a label.
func (d *databaseScenario) update(*machines.Machine) {
	m := d.Machines[0]
	before := slices.Concat(d.rows(m, "db"), d.rows(m, "etcd"))
	image := fmt.Sprint("orch-test-postgres:update-", time.Now().Unix())
	d.output(m, fmt.Sprintf("printf 'FROM %s\\nLABEL release=%s\\n' | docker build -q -t %[2]s -", d.loadPostgresImage(m), image))
	d.runOn(m, postgresCommand+" update --image "+image)
	for i, after := range slices.Concat(d.rows(m, "db"), d.rows(m, "etcd")) {
		if after.Generation == before[i].Generation {
			d.t.Errorf("%s/%d was not replaced", after.Service, after.Number)
		}
	}
}

func (d *databaseScenario) rebootAll(*machines.Machine) {
	errs := make([]error, len(d.Machines))
	var wg sync.WaitGroup
	for i, m := range d.Machines {
		wg.Go(func() { errs[i] = m.Reboot(d.ctx) })
	}
	wg.Wait()
	d.must(errors.Join(errs...))
}

// recreateEtcd follows docs/postgres.md for an etcd that has lost its quorum for good.
func (d *databaseScenario) recreateEtcd(m *machines.Machine) {
	d.runOn(m, "orchctl service rm etcd --yes")
	for n := range 3 {
		d.waitFor(func() error { // the containers may still be stopping
			_, err := m.Exec(d.ctx, fmt.Sprintf("orchctl volume rm postgres-etcd.%d --yes", n+1))
			return err
		})
	}
	d.runOn(m, postgresCommand+" start")
}

// databaseResult is a line of the table that `make chaos-postgres` prints.
type databaseResult struct {
	databaseCase
	rows, photos, lost int
	waitingPages       int64
	rowGap, photoGap   time.Duration
}

const databaseHeader = "CASE                ROWS  PHOTOS  LOST  WAITING PAGES  GAP (ROWS)  GAP (PHOTOS)  BOUND"

func (r databaseResult) String() string {
	bound := "-"
	if r.bound > 0 {
		bound = r.bound.String()
	}
	if r.bound > 0 && r.rowGap > r.bound {
		bound += " EXCEEDED"
	}
	return fmt.Sprintf("%-18s %5d %7d %5d %14d %9.1f s %11.1f s  %s", r.name, r.rows, r.photos, r.lost, r.waitingPages,
		r.rowGap.Seconds(), r.photoGap.Seconds(), bound)
}

// runCase injects a fault, waits for the repair, and checks the result.
func (d *databaseScenario) runCase(c databaseCase) databaseResult {
	d.t.Helper()
	primary := d.primary()
	identity := d.query("SELECT system_identifier FROM pg_control_system()")
	acts := d.actsElsewhere(primary)
	start, pages := time.Now(), d.client.waitingPages.Load()
	c.inject(d, primary)
	d.waitForHealth()
	r := databaseResult{
		databaseCase: c, rows: len(d.client.rows.since(start)), photos: len(d.client.photos.since(start)),
		waitingPages: d.client.waitingPages.Load() - pages, rowGap: d.client.rows.longestGap(start), photoGap: d.client.photos.longestGap(start),
	}
	r.lost = d.countLostWrites(primary)
	if got := d.query("SELECT system_identifier FROM pg_control_system()"); got != identity {
		d.t.Errorf("%s: system identifier = %s, want %s: the database was created again", c.name, got, identity)
	}
	if c.bound > 0 { // the other machines stayed up
		d.checkNotReplaced(primary, acts)
	}
	return r
}

// countLostWrites checks all acknowledged rows and the new photos, and fails the test if one is lost.
func (d *databaseScenario) countLostWrites(through *machines.Machine) int {
	d.t.Helper()
	var rows, photos []int64
	now := time.Now()
	d.waitFor(func() (err error) {
		if rows, err = d.client.lostRows(d.ctx, through.IP); err == nil {
			photos, err = d.client.lostPhotos(d.ctx, through.IP, d.photosChecked)
		}
		return err
	})
	d.photosChecked = now
	if len(rows)+len(photos) > 0 {
		d.t.Errorf("acknowledged writes are lost: rows %v, photos %v", rows, photos)
	}
	return len(rows) + len(photos)
}

// actsElsewhere returns the containers of acts on the other machines.
func (d *databaseScenario) actsElsewhere(m *machines.Machine) []testcluster.Row {
	d.t.Helper()
	return slices.DeleteFunc(d.rows(m, "acts"), func(r testcluster.Row) bool { return r.Node == m.Instance })
}

// checkNotReplaced allows a container to move, because the cluster rebalances when a machine returns.
func (d *databaseScenario) checkNotReplaced(by *machines.Machine, before []testcluster.Row) {
	d.t.Helper()
	after := d.rows(by, "acts")
	for _, old := range before {
		if i := slices.IndexFunc(after, func(r testcluster.Row) bool { return r.Number == old.Number }); i >= 0 &&
			after[i].Node == old.Node && after[i].Generation != old.Generation {
			d.t.Errorf("acts/%d was replaced: %+v, before: %+v", old.Number, after[i], old)
		}
	}
}

// TestPostgresChaos implements `make chaos-postgres`. The cases run one after another on one cluster.
func TestPostgresChaos(t *testing.T) {
	deb, selected := testutil.ProofPackage(t), cmp.Or(testutil.ProofCase(), "all")
	var cases []databaseCase
	var names []string
	for _, c := range databaseCases {
		names = append(names, c.name)
		if selected == "all" || slices.Contains(strings.Split(selected, ","), c.name) {
			cases = append(cases, c)
		}
	}
	if selected != "all" && len(cases) != len(strings.Split(selected, ",")) {
		t.Fatalf("CASE=%s: expected one or more of %s", selected, strings.Join(names, ","))
	}
	s := newScenario(t, deb)
	s.waitForCluster()
	s.waitForService()
	d, stop := s.startDatabase()
	defer stop()
	d.checkAccess()
	table := []string{databaseHeader}
	defer func() { t.Logf("\n%s", strings.Join(table, "\n")) }()
	for _, c := range cases {
		result := d.runCase(c)
		s.checkNoOutdatedVolumes()
		s.logProgress(result.String())
		table = append(table, result.String())
	}
}

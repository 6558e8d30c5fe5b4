package machines_test

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/scripts/test/machines"
	"orch/scripts/testkit/testutil"
)

const openCommand = "orchctl backup open -p shop"

// openingScenario has the shop of testdata/orders/compose.yaml.
type openingScenario struct{ *rehearsalScenario }

type openedBackup struct {
	Name, Project, Node string
	Volumes             []struct{ From string }
	took                time.Duration
}

// TestOpenBackup copies orders back from a backup and from the data that a rollback has set aside, under a load of
// orders. No copy reaches anything outside itself, or stays after Ctrl-C or the loss of its node.
func TestOpenBackup(t *testing.T) {
	shop := &rollbackScenario{scenario: newScenario(t, testutil.ProofPackage(t))}
	s := openingScenario{&rehearsalScenario{rollbackScenario: shop}}
	s.deployShop()
	stopOrders := s.startOrders()
	s.recoverDeletedOrders()
	s.recoverOrdersSetAside()
	stopOrders()
	s.compareWithRestore()
	s.interruptOpening()
	s.loseNodeOfCopy()
}

func (s openingScenario) open(command string) (b openedBackup) {
	s.t.Helper()
	began := time.Now()
	out := s.output(s.via, command+" -o json 2>/tmp/errors || { cat /tmp/errors; exit 1; }")
	b.took = time.Since(began)
	s.t.Logf("%s\n%s\n%s", command, s.output(s.via, "cat /tmp/errors"), out)
	s.must(json.Unmarshal([]byte(out), &b))
	s.logProgress(fmt.Sprintf("the backup is open after %.1fs", b.took.Seconds()))
	return b
}

// copyBack copies the orders that meet a condition into production, and removes the copy.
func (s openingScenario) copyBack(b openedBackup, condition string) {
	s.t.Helper()
	s.runOn(s.via, fmt.Sprintf(`query='copy (select * from orders_order where %s) to stdout'
orchctl exec -p %s db -- psql -Xc "$query" postgres >/tmp/orders.tsv
orchctl exec -i -p shop db -- psql -Xc 'copy orders_order from stdin' postgres </tmp/orders.tsv
orchctl preview rm %s -p shop --yes`, condition, b.Project, b.Name))
}

func (s openingScenario) recoverDeletedOrders() {
	first := s.waitForOrdersThroughAll()
	ten := fmt.Sprintf("id between %d and %d", first, first+9)
	testutil.WaitFor(s.t, "ten orders are stored", func() bool {
		return strings.TrimSpace(s.query("select count(*) from orders_order where "+ten)) == "10"
	})
	s.runOn(s.via, "orchctl volume backup data -p shop")
	if out := s.query("delete from orders_order where " + ten); !strings.Contains(out, "DELETE 10") {
		s.t.Fatalf("the deletion printed %q, want ten rows", out)
	}
	state := func() string {
		return s.productionState() + s.output(s.via, "orchctl volume backups data -p shop -o json")
	}
	before := state()
	b := s.open(openCommand)
	s.checkClosed(b)
	s.copyBack(b, ten)
	s.checkEveryOrder(first)
	if after := state(); after != before {
		s.t.Errorf("production or its backups have changed from\n%s\nto\n%s", before, after)
	}
}

// checkClosed calls the shop's public port, which production's database reaches.
func (s openingScenario) checkClosed(b openedBackup) {
	for _, m := range s.Machines {
		call := fmt.Sprintf(` db -- python3 -c 'import socket; socket.create_connection(("%s", 80), 5)' 2>&1`, m.IP)
		s.output(s.via, "orchctl exec -p shop"+call)
		s.expectFailure("orchctl exec -p "+b.Project+call, "in create_connection")
	}
}

// missingOrders returns the acknowledged orders that production lacks.
func (s openingScenario) missingOrders() (numbers []string) {
	acknowledged := s.orders.since(time.Time{})
	stored := s.storedOrders(oldSchema)
	for _, a := range acknowledged {
		if !stored[a.number] {
			numbers = append(numbers, fmt.Sprint(a.number))
		}
	}
	return numbers
}

func (s openingScenario) recoverOrdersSetAside() {
	rollback := s.failRelease()
	out := s.output(s.via, rollback)
	printed := regexp.MustCompile(`'(orchctl backup open [^']*)'`).FindStringSubmatch(out)
	if printed == nil {
		s.t.Fatalf("want the command that opens what was set aside in:\n%s", out)
	}
	testutil.WaitFor(s.t, "the rollback is good", func() bool { return s.deployments()[0].Outcome == "good" })
	s.waitForOrders()
	first := s.highestOrder() + 1
	setAside := s.missingOrders()
	if len(setAside) == 0 {
		s.t.Fatal("the rollback has set no order aside")
	}
	s.copyBack(s.open(printed[1]), "id in ("+strings.Join(setAside, ",")+")")
	if missing := s.missingOrders(); len(missing) > 0 {
		s.t.Errorf("production still lacks the orders %v", missing)
	}
	s.logProgress(fmt.Sprintf("%d orders that were set aside are back", len(setAside)))
	s.checkEveryOrder(first)
}

// compareWithRestore logs how much longer it takes to open a backup than to restore it and start a database on it.
func (s openingScenario) compareWithRestore() {
	b := s.open(openCommand)
	s.runOn(s.via, "orchctl preview rm -p shop --yes "+b.Name)
	began := time.Now()
	s.runOn(s.via, fmt.Sprintf(`orchctl volume restore data --from %s --as earlier --node %s --wait 5m
cat >/tmp/compose.yaml <<END
name: manual
services:
  reader:
    image: %s:app
    command: [start-db]
    expose: [5432]
    volumes: ["earlier:/data"]
    healthcheck: {test: [CMD, pg_isready, -h, 127.0.0.1], interval: 2s, start_period: 2m}
    x-orch: {rollout: {steady: 1s}}
volumes: {earlier: {external: true}}
END
orchctl apply -f /tmp/compose.yaml --yes --wait 5m`, b.Volumes[0].From, b.Node, s.image))
	s.logProgress(fmt.Sprintf("opening took %.1fs, and a restore with the start of a database %.1fs",
		b.took.Seconds(), time.Since(began).Seconds()))
}

func (s openingScenario) interruptOpening() {
	s.startUntil(openCommand, "grep -q 'gets the data of' /tmp/output", `kill -INT $pid
if wait $pid; then exit 1; fi
grep -q 'the backup was not opened' /tmp/output`)
	s.awaitNoCopy("shop-backup-", time.Now())
}

// loseNodeOfCopy removes a copy while its node has no power. The node deletes the rest when it returns.
func (s openingScenario) loseNodeOfCopy() {
	b := s.open(openCommand)
	lost := s.Machines[slices.IndexFunc(s.Machines, func(m *machines.Machine) bool { return m.Instance == b.Node })]
	s.via = lost.Others()[0]
	s.must(lost.Kill(s.ctx))
	s.waitForNewLeader(lost)
	s.runOn(s.via, "orchctl preview rm -p shop --yes "+b.Name)
	removed := time.Now()
	s.must(lost.Start(s.ctx))
	s.waitForCluster()
	s.awaitNoCopy("shop-backup-", removed)
}

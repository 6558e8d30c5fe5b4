package machines_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"orch/scripts/test/machines"
	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// rehearsalSteady is the longest rollout.steady in testdata/orders/rehearsal.yaml.
const rehearsalSteady = 5 * time.Second

// rehearsalScenario has the shop of testdata/orders/rehearsal.yaml.
type rehearsalScenario struct {
	*rollbackScenario
	targets []string // what the worker calls: a server of the test, and the shop at each machine
	callers sync.Map // the releases whose workers have reached that server
}

// TestRehearsal rehearses releases of a shop under a load of orders. The bad ones never reach production, no copy
// reaches anything outside itself or stays behind, and the good release is deployed.
func TestRehearsal(t *testing.T) {
	s := &rehearsalScenario{rollbackScenario: &rollbackScenario{scenario: newScenario(t, testutil.ProofPackage(t))}}
	s.deployShopWithWorker()
	s.startOrders()
	firstOrder := s.waitForOrdersThroughAll()
	before := s.productionState()

	s.killRehearsal()
	killed := time.Now()
	s.failRehearsal("unique", "5m", "is duplicated")
	s.failRehearsal("crashing", "45s", "this release crashes")
	s.awaitNoCopy("rehearsal", killed)
	if after := s.productionState(); after != before {
		t.Errorf("the rehearsals have changed production from\n%s\nto\n%s", before, after)
	}
	s.checkWorker("production", s.output(s.via, "orchctl logs -p shop worker 2>&1"), "reached", "blocked")
	for release, want := range map[string]bool{"app": true, "renamed": false, "unique": false, "crashing": false} {
		if _, called := s.callers.Load(release); called != want {
			t.Errorf("the worker of release %s has reached the test's server: %t, want %t", release, called, want)
		}
	}

	s.deployGoodRelease()
	s.awaitNoCopy("rehearsal", time.Now())
	s.checkEveryOrder(firstOrder)
}

// deployShopWithWorker builds all releases, and deploys the first.
func (s *rehearsalScenario) deployShopWithWorker() {
	s.image, s.via = s.Name+"-orders", s.Machines[0]
	var images []string
	for _, release := range []string{"app", "renamed", "unique", "crashing", "coupons"} {
		images = append(images, s.image+":"+release)
	}
	s.t.Cleanup(func() {
		exec.Command("docker", slices.Concat([]string{"rmi"}, images, []string{s.image + ":base"})...).Run()
	})
	s.shell(`cd scripts/test/machines/testdata/orders
docker build -q --network host --build-arg BASE=$(../../postgres-image) -t $0:base -f base.Dockerfile .
for image; do
  docker build -q --build-arg BASE=$0:base --build-arg RELEASE=${image##*:} -t $image .
done`, append([]string{s.image}, images...)...)
	s.waitForCluster()
	s.shell(`docker save "$@" | docker exec -i $0 docker load -q`, append([]string{s.via.Name}, images...)...)
	s.must(machines.CopyFile(s.ctx, "testdata/orders/rehearsal.yaml", s.via.Name, "/srv/compose.yaml"))
	s.runOn(s.via, "orchctl push "+strings.Join(images, "\norchctl push "))

	listener, err := net.Listen("tcp", s.HostIP()+":0")
	s.must(err)
	server := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		s.callers.Store(r.URL.RawQuery, true)
	})}
	go server.Serve(listener)
	s.t.Cleanup(func() { server.Close() })
	s.targets = []string{listener.Addr().String()}
	for _, m := range s.Machines {
		s.targets = append(s.targets, m.IP+":80")
	}
	s.runOn(s.via, s.releaseCommand("app", "5m", ""))
	s.logProgress("the shop is deployed")
}

func (s *rehearsalScenario) releaseCommand(release, patience, flag string) string {
	return fmt.Sprintf("env STEADY=%s TARGETS='%s' %s %s", rehearsalSteady, strings.Join(s.targets, " "),
		s.applyCommand(release, patience), flag)
}

// waitForOrdersThroughAll returns the number from which on every order must succeed.
func (s *rehearsalScenario) waitForOrdersThroughAll() int64 {
	s.t.Helper()
	s.waitFor(func() error {
		for _, m := range s.Machines {
			if !slices.ContainsFunc(s.orders.since(time.Time{}), func(a ack) bool { return a.machine == m.Name }) {
				return fmt.Errorf("no order has succeeded through %s", m.Name)
			}
		}
		return nil
	})
	return s.highestOrder() + 1
}

func (s *rehearsalScenario) highestOrder() (highest int64) {
	for _, a := range s.orders.since(time.Time{}) {
		highest = max(highest, a.number)
	}
	return highest
}

// productionState returns the shop's schema, the start of its database, and its latest deployment.
func (s *rehearsalScenario) productionState() string {
	s.t.Helper()
	return fmt.Sprintf("%s\ndeployment %d", s.query(`select 'migration ' || name from django_migrations
union select 'column ' || column_name from information_schema.columns where table_name = 'orders_order'
union select indexdef from pg_indexes where tablename = 'orders_order'
union select 'started ' || pg_postmaster_start_time()::text order by 1`), s.deployments()[0].Number)
}

// killRehearsal kills orchctl once the worker of its rehearsal has tried every target. That rehearsal cannot end
// earlier, because its migration waits for new orders.
func (s *rehearsalScenario) killRehearsal() {
	s.t.Helper()
	s.killOrchctl(s.releaseCommand("renamed", "5m", "--rehearse"), `sleep 2
project=$(sed -n 's/^rehearsing .* in project //p' /tmp/output)
test -n "$project" && orchctl logs -p "$project" worker >/tmp/worker 2>&1 && grep -q 'end of round' /tmp/worker`)
	s.checkWorker("the rehearsal", s.output(s.via, "cat /tmp/worker"), "blocked", "reached")
}

// checkWorker checks the outcomes in the log of a worker.
func (s *rehearsalScenario) checkWorker(where, log, want, unwanted string) {
	s.t.Helper()
	rounds := strings.Split(log, "end of round")
	last := rounds[max(0, len(rounds)-2)]
	s.t.Logf("the worker in %s:\n%s", where, last)
	for _, target := range s.targets {
		if !strings.Contains(last, want+" "+target+":") || strings.Contains(last, unwanted+" "+target+":") {
			s.t.Errorf("the worker in %s: want %s %s", where, want, target)
		}
	}
}

// failRehearsal expects a release to stop at its rehearsal, with its last output in the error.
func (s *rehearsalScenario) failRehearsal(release, patience, lastOutput string) {
	s.t.Helper()
	out := s.expectFailure(s.releaseCommand(release, patience, "--rehearse-first 2>&1"), "project shop was not changed")
	if !strings.Contains(out, "the rehearsal has failed") || !strings.Contains(out, lastOutput) {
		s.t.Errorf("release %s: want a failed rehearsal with the output %q", release, lastOutput)
	}
	s.logProgress("release " + release + " has stopped at its rehearsal")
}

// awaitNoCopy waits until no machine has a project, container, network or volume with a text in its name.
func (s *rehearsalScenario) awaitNoCopy(text string, since time.Time) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.ctx, 5*time.Minute)
	defer cancel()
	err := testcluster.Poll(ctx, 2*time.Second, func() error {
		for _, m := range s.Machines {
			out, err := m.Exec(s.ctx, `set -e
orchctl project ls
docker ps -a --format '{{.Names}}'
docker network ls --format '{{.Name}}'
ls /var/lib/orchd/volumes /var/lib/orchd/volumes/.incoming/* 2>/dev/null || true`)
			if err != nil {
				return err
			} else if strings.Contains(out, text) {
				return fmt.Errorf("%s still has a copy:\n%s", m.Name, out)
			}
		}
		return nil
	})
	if err != nil {
		s.t.Error(err)
		return
	}
	s.logProgress(fmt.Sprintf("no copy is left, %s after orchctl ended", time.Since(since).Round(time.Second)))
}

// deployGoodRelease also logs where the time of its rehearsal went.
func (s *rehearsalScenario) deployGoodRelease() {
	s.t.Helper()
	out := s.output(s.via, s.releaseCommand("coupons", "5m", "--rehearse-first")+
		` 2>&1 | while IFS= read -r line; do echo "${EPOCHREALTIME}s $line"; done`)
	s.t.Log(out)
	duration := func(pattern string) time.Duration {
		found := regexp.MustCompile("(?m)" + pattern).FindStringSubmatch(out)
		if found == nil {
			s.t.Errorf("the output has no line like %s", pattern)
			return 0
		}
		d, err := time.ParseDuration(found[1])
		s.must(err)
		return d
	}
	began := duration(`^(\S+) rehearsing on a copy`)
	total := duration(`^(\S+) the rehearsal succeeded`) - began
	copying := duration(`^(\S+) copied .* into volume`) - began
	migration := duration(`the before command of web took (\S+)`)
	s.logProgress(fmt.Sprintf("the rehearsal took %.1fs: copy %.1fs, migration %.1fs, rollout.steady %s, rest %.1fs",
		total.Seconds(), copying.Seconds(), migration.Seconds(), rehearsalSteady,
		(total - copying - migration - rehearsalSteady).Seconds()))
	if state := s.productionState(); !strings.Contains(state, "column coupon") {
		s.t.Errorf("after the good release, production has\n%s\nwant the column coupon", state)
	}
}

// checkEveryOrder checks that each order so far was acknowledged, and is stored as it was written.
func (s *rehearsalScenario) checkEveryOrder(first int64) {
	s.t.Helper()
	last := s.highestOrder()
	ctx, cancel := context.WithTimeout(s.ctx, clientTimeout) // some are in flight
	defer cancel()
	lacking := func(orders map[int64]bool) (numbers []int64) {
		for n := first; n <= last; n++ {
			if !orders[n] {
				numbers = append(numbers, n)
			}
		}
		return numbers
	}
	s.must(testcluster.Poll(ctx, time.Second, func() error {
		acknowledged := map[int64]bool{}
		for _, a := range s.orders.since(time.Time{}) {
			acknowledged[a.number] = true
		}
		if failed := lacking(acknowledged); len(failed) > 0 {
			return fmt.Errorf("of the orders %d to %d, these have failed: %v", first, last, failed)
		}
		return nil
	}))
	if lost := lacking(s.storedOrders(oldSchema)); len(lost) > 0 {
		s.t.Errorf("production has lost or changed the orders %v", lost)
	}
	s.logProgress(fmt.Sprintf("all %d orders have succeeded and are stored", last-first+1))
}

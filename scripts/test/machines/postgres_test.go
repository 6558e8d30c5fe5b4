package machines_test

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	"orch/scripts/test/machines"
	"orch/scripts/testkit/testcluster"
)

const postgresCommand = "orchctl postgres"

// databaseScenario is a lab that runs the replicated PostgreSQL, with acts on it, and a client of both.
type databaseScenario struct {
	*scenario
	client *databaseClient
	// photosChecked is the time up to which the photos are checked. Fetching all after each case takes too long.
	photosChecked time.Time
}

// startDatabase follows docs/postgres.md, except that the image is built outside, because the
// machines have no internet access. The client writes until stop is called.
func (s *scenario) startDatabase() (d *databaseScenario, stop func()) {
	s.t.Helper()
	first, second := s.Machines[0], s.Machines[1]
	s.runOn(first, postgresCommand+" start --image "+s.loadPostgresImage(first))
	s.logProgress("the database has started")
	address := s.output(first, postgresCommand+" url")
	s.runOn(second, `orchctl get db | grep -q '^public_port:' ||
{ orchctl get db; echo 'public_port: 5432'; } | orchctl apply -f - --yes --wait 0`)
	before := s.output(second, "orchctl get db etcd")
	s.runOn(second, postgresCommand+" start")
	if s.output(second, "orchctl get db etcd") != before {
		s.t.Fatal("a second start on another machine changed the specs")
	}
	s.runOn(second, postgresCommand+" acts-spec | orchctl apply -f - --yes --wait 5m\norchctl scale acts 3")

	parsed, err := url.Parse(address)
	s.must(err)
	transport := &http.Transport{}
	d = &databaseScenario{scenario: s, client: &databaseClient{url: parsed, http: &http.Client{Transport: transport}}}
	s.waitFor(func() error { return d.client.prepare(s.ctx, first.IP) })
	ctx, cancel := context.WithCancel(s.ctx)
	var wg sync.WaitGroup
	all := slices.Clone(s.Machines)
	wg.Go(func() { d.client.run(ctx, all) })
	d.waitForHealth()
	s.logProgress("acts runs on the database")
	return d, func() {
		cancel()
		wg.Wait()
		transport.CloseIdleConnections()
	}
}

func (s *scenario) loadPostgresImage(m *machines.Machine) string {
	s.t.Helper()
	load := exec.CommandContext(s.ctx, "bash", "-c", `set -eo pipefail; image=$(./postgres-image)
docker exec "$0" docker image inspect "$image" >/dev/null 2>&1 || docker save "$image" | docker exec -i "$0" docker load -q >&2
echo "$image"`, m.Name)
	var log strings.Builder
	load.Stderr = &log
	image, err := load.Output()
	if err != nil {
		s.t.Fatalf("build and load the image: %v\n%s", err, &log)
	}
	s.must(m.Sync(s.ctx))
	return strings.TrimSpace(string(image))
}

func (s *scenario) output(m *machines.Machine, command string) string {
	s.t.Helper()
	out, err := m.Exec(s.ctx, "set -eo pipefail\n"+command)
	s.must(err)
	return out
}

func (s *scenario) rows(by *machines.Machine, service string) (all []testcluster.Row) {
	s.t.Helper()
	s.waitFor(func() (err error) {
		all, err = listRows(s.ctx, by, service)
		return err
	})
	return all
}

// replicaOn returns the number of the replica that runs on a machine.
func (s *scenario) replicaOn(m *machines.Machine, service string) int {
	s.t.Helper()
	all := s.rows(m, service)
	i := slices.IndexFunc(all, func(r testcluster.Row) bool { return r.Node == m.Instance })
	if i < 0 {
		s.t.Fatalf("containers of %s = %+v, want one on %s", service, all, m.Instance)
	}
	return all[i].Number
}

// query returns the value of an expression on the primary.
func (d *databaseScenario) query(expression string) (value string) {
	d.t.Helper()
	d.waitFor(func() error {
		conn, err := d.client.connect(d.ctx, d.Machines[0].IP)
		if err != nil {
			return err
		}
		defer conn.Close(d.ctx)
		return conn.QueryRow(d.ctx, "SELECT ("+expression+")::text").Scan(&value)
	})
	return value
}

// primary returns the machine of the primary.
func (d *databaseScenario) primary() *machines.Machine {
	d.t.Helper()
	name := strings.TrimSpace(d.output(d.Machines[0], postgresCommand+` psql --superuser -XAtc "SELECT pg_read_file('/proc/sys/kernel/hostname')"`))
	for _, m := range d.Machines {
		if name == fmt.Sprint("db-", d.replicaOn(m, "db")) {
			return m
		}
	}
	d.t.Fatalf("the primary %q is on no machine", name)
	return nil
}

// waitForWrites waits until a row and a photo are acknowledged through each of the machines.
func (d *databaseScenario) waitForWrites(through ...*machines.Machine) {
	d.t.Helper()
	start := time.Now().Add(time.Second) // ignores responses that are already under way
	d.waitFor(func() error {
		for kind, log := range map[string]*ackLog{"row": &d.client.rows, "photo": &d.client.photos} {
			acks := log.since(start)
			for _, m := range through {
				if !slices.ContainsFunc(acks, func(a ack) bool { return a.machine == m.IP }) {
					return fmt.Errorf("no %s was acknowledged through %s", kind, m.Name)
				}
			}
		}
		return nil
	})
}

// waitForHealth waits until any machine can be lost again.
func (d *databaseScenario) waitForHealth() {
	d.t.Helper()
	d.waitForCluster()
	d.waitFor(func() error {
		for _, service := range []string{"etcd", "db", "acts"} {
			all := d.rows(d.Machines[0], service)
			if len(all) != 3 || slices.ContainsFunc(all, func(r testcluster.Row) bool { return !r.Status }) {
				return fmt.Errorf("containers of %s = %+v, want three healthy ones", service, all)
			}
		}
		_, err := d.Machines[0].Exec(d.ctx, "orchctl exec etcd -- etcdctl --endpoints "+
			"https://etcd-1.etcd.orch:2379,https://etcd-2.etcd.orch:2379,https://etcd-3.etcd.orch:2379 endpoint health")
		return err
	})
	d.output(d.Machines[0], postgresCommand+" start") // waits for both standbys
	d.waitForWrites(d.Machines...)
}

// probeFromOutside uses no certificate and no password, like any other service. It prints
// the HTTP status of each request, or "closed" if there is no response.
const probeFromOutside = `
import ssl, urllib.request, urllib.error
for method, url in [("GET", "http://etcd-1.etcd.orch:2381/livez"), ("GET", "https://etcd-1.etcd.orch:2379/version"),
        ("GET", "http://etcd-1.etcd.orch:2379/version"), ("GET", "https://etcd-1.etcd.orch:2380/members"),
        ("GET", "http://etcd-1.etcd.orch:2380/members"), ("POST", "http://etcd-1.etcd.orch:2381/v3/kv/range"),
        ("POST", "http://db-1.db.orch:8008/reload")]:
    try:
        print(urllib.request.urlopen(urllib.request.Request(url, method=method), timeout=60, context=ssl._create_unverified_context()).status)
    except urllib.error.HTTPError as e:
        print(e.code if e.code != 400 else "closed")
    except Exception:
        print("closed")
`

// checkAccess checks what a client without the secrets of db can do, and what the application can.
func (d *databaseScenario) checkAccess() {
	d.t.Helper()
	m := d.Machines[0]
	d.expectOutput(m, "orchctl exec -i db -- python3 - <<'END'"+probeFromOutside+"END", "200\nclosed\nclosed\nclosed\nclosed\n404\n401")
	if got := d.query("SELECT rolsuper OR rolcreaterole OR rolcreatedb OR rolreplication FROM pg_roles WHERE rolname = user"); got != "false" {
		d.t.Errorf("the application's role has privileges: %s", got)
	}
	password, _ := d.client.url.User.Password()
	for _, role := range []string{"postgres", "replicator"} {
		other := databaseClient{url: new(*d.client.url)}
		other.url.User = url.UserPassword(role, password)
		if _, err := other.connect(d.ctx, m.IP); err == nil || !strings.Contains(err.Error(), "28P01") {
			d.t.Errorf("log in as %s with the application's password: %v, want error 28P01 (invalid password)", role, err)
		}
	}
	if strings.Contains(d.output(m, "orchctl get; orchctl logs db; cat /proc/[0-9]*/cmdline 2>/dev/null || true"), password) {
		d.t.Error("the application's password is in a spec, a log or a command line")
	}
}

// loseDatabasePrimary is the case that `make test-machines` runs. To save time, the machine stays down.
func (s *scenario) loseDatabasePrimary() {
	s.t.Helper()
	d, stop := s.startDatabase()
	defer stop()
	d.checkAccess()
	primary, start := d.primary(), time.Now()
	survivor := primary.Others()[0]
	acts := d.actsElsewhere(primary)
	s.must(primary.Kill(s.ctx))
	d.waitForFailover(primary)
	d.countLostWrites(survivor)
	d.checkNotReplaced(survivor, acts)
	s.t.Logf("longest time without an acknowledged row: %v", d.client.rows.longestGap(start))
}

package e2e

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// postgresSpec sets neither scale nor scope. Its drain timeout is longer than the test's, so a
// pause that waited for an idle connection would fail the test.
const postgresSpec = `name: db
image: IMAGE
protocol: tcp
container_port: 5432
public_port: 15432
drain: 1h
health: {start_timeout: 5m}
volumes: [{name: pg, target: /data}]
` + fastRollout + "\n"

// TestPostgresKeepsAcknowledgedRows inserts numbered rows through an update, a drain, a delete with
// a new apply, and a leave.
func TestPostgresKeepsAcknowledgedRows(t *testing.T) {
	runParallel(t)
	useRaceDetector(t)
	c := newVolumeCluster(t, 3, postgresImage(t))
	checkOneServer := c.watchOneContainer("db")
	if plan := c.apply(postgresSpec); !strings.Contains(plan, "pg") || !strings.Contains(plan, "cluster") {
		t.Errorf("the plan does not name volume pg with scope cluster:\n%s", plan)
	}
	waitForRevision(t, stepContext(t, c.ctx, volumeWait), c.via, "db", 1, "good")
	_, err := connectPostgres(c).Exec(c.ctx, "create table numbers (n int primary key)")
	c.must(err)
	c.expectRejected("scope: replica", "scale", "db", "2")
	writer := c.startWriter(postgresInserter(c))
	// step runs a change that replaces the server while a connection is idle, and returns its node.
	step := func(name string, change func(owner *testcluster.Node)) *testcluster.Node {
		t.Helper()
		owner, servers := c.owner("pg"), checkOneServer()
		c.via = c.others(owner)[0]
		writer.awaitMore()
		idle := connectPostgres(c)
		change(owner)
		owner = c.owner("pg")
		c.awaitHealthy("db", 1, owner)
		writer.verify(name, func() []string { return postgresNumbers(c) })
		if idle.Ping(c.ctx) == nil || checkOneServer() == servers {
			t.Fatalf("%s: the server was not replaced", name)
		}
		c.awaitDirectories("pg", owner)
		return owner
	}

	first := c.owner("pg")
	if now := step("update", func(*testcluster.Node) {
		c.apply(postgresSpec + "env: {RELEASE: two}\n")
		waitForRevision(t, stepContext(t, c.ctx, volumeWait), c.via, "db", 2, "good")
	}); now != first {
		t.Errorf("the update moved the volume from %s to %s", first.ID, now.ID)
	}
	second := step("drain", func(owner *testcluster.Node) {
		c.ctl("drain", owner.ID, "--deadline", "1s") // a deadline never skips the copy
		c.awaitHealthy("db", 1, c.others(owner)...)
		c.ctl("undrain", owner.ID)
	})
	if now := step("delete and apply", func(*testcluster.Node) {
		c.delete("db")
		c.apply(postgresSpec) // on a cluster without containers, as the first time
	}); now != second {
		t.Errorf("delete and apply moved the volume from %s to %s", second.ID, now.ID)
	}
	step("leave", func(owner *testcluster.Node) {
		_, err := owner.Ctl(c.ctx, "leave")
		c.must(err)
		c.await(owner.ID+" has left", func() error {
			if owner.Running() {
				return errors.New("its orchd is still running")
			}
			return nil
		})
	})
}

func dialPostgres(ctx context.Context, n *testcluster.Node) (*pgx.Conn, error) {
	return pgx.Connect(ctx, "postgres://postgres@"+n.IP+":15432/postgres?sslmode=disable")
}

func connectPostgres(c *cluster) (conn *pgx.Conn) {
	c.t.Helper()
	c.await("PostgreSQL accepts a connection", func() (err error) {
		conn, err = dialPostgres(c.ctx, c.via)
		return err
	})
	c.t.Cleanup(func() { conn.Close(context.Background()) })
	return conn
}

// postgresInserter keeps its connection until it fails, and then tries another node.
func postgresInserter(c *cluster) func(context.Context, int) error {
	var conn *pgx.Conn
	c.t.Cleanup(func() {
		if conn != nil {
			conn.Close(context.Background())
		}
	})
	return func(ctx context.Context, number int) (err error) {
		if conn == nil || conn.IsClosed() {
			if conn, err = dialPostgres(ctx, c.Nodes[number%len(c.Nodes)]); err != nil {
				return err
			}
		}
		_, err = conn.Exec(ctx, "insert into numbers values ($1)", number)
		return err
	}
}

func postgresNumbers(c *cluster) []string {
	c.t.Helper()
	rows, err := connectPostgres(c).Query(c.ctx, "select n::text from numbers")
	c.must(err)
	numbers, err := pgx.CollectRows(rows, pgx.RowTo[string])
	c.must(err)
	return numbers
}

// postgresImage builds an image from the files of Debian's PostgreSQL on this machine. Like the
// official image, it has a USER who owns the data directory, and stops on SIGINT.
func postgresImage(t *testing.T) string {
	t.Helper()
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb") // the pattern is valid
	if len(found) == 0 || binaries.Engine != "docker" {
		testutil.Missing(t, "needs a Docker Engine and a PostgreSQL server (apt-get install postgresql)")
	}
	return sharedImage(t, "postgres", func(dir, image string) error {
		return runBuild(".", "sh", "testdata/postgres.sh", filepath.Dir(found[len(found)-1]), dir, image)
	})
}

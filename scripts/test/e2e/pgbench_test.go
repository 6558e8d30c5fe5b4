package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"orch/scripts/testkit/testcluster"
)

// The public ports of postgresSpec, and of the server that runs on a restored copy.
const databasePort, copyPort = "15432", "15433"

// query repeats a statement until it succeeds, and stores its only row in values, if there are any.
func (c *cluster) query(port, sql string, values ...any) {
	c.t.Helper()
	c.await(sql, func() error {
		ctx, cancel := context.WithTimeout(c.ctx, volumeWait)
		defer cancel()
		conn, err := pgx.Connect(ctx, "postgres://postgres@"+c.via.IP+":"+port+"/postgres?sslmode=disable")
		if err != nil {
			return err
		}
		defer conn.Close(ctx)
		if len(values) > 0 {
			return conn.QueryRow(ctx, sql).Scan(values...)
		}
		_, err = conn.Exec(ctx, sql)
		return err
	})
}

func pgbench(ctx context.Context, n *testcluster.Node, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, "pgbench", append(args, "-h", n.IP, "-p", databasePort, "-U", "postgres", "postgres")...)
}

// startPgbench runs transfers and two checkpoints a second until the test ends. A copy that spans a
// checkpoint lacks changes that recovery does not repeat, so an inconsistent one can have wrong sums.
func (c *cluster) startPgbench() {
	c.t.Helper()
	for _, sql := range []string{ // keep the volume small
		"update pg_database set datistemplate = false", "drop database template0", "drop database template1",
		"alter system set min_wal_size = '32MB'", "alter system set max_wal_size = '32MB'", "select pg_reload_conf()",
	} {
		c.query(databasePort, sql)
	}
	if out, err := pgbench(c.ctx, c.via, "--initialize").CombinedOutput(); err != nil {
		c.t.Fatalf("pgbench --initialize: %v\n%s", err, out)
	}
	checkpoint := filepath.Join(c.Dir, "checkpoint.sql")
	c.must(os.WriteFile(checkpoint, []byte("checkpoint;\n"), 0o600))
	ctx, cancel := context.WithCancel(c.ctx)
	var running sync.WaitGroup
	running.Go(func() {
		retry := time.NewTicker(250 * time.Millisecond)
		defer retry.Stop()
		for attempt := 0; ctx.Err() == nil; attempt++ {
			// It fails whenever its node or the server ends. awaitTransfers notices if it never works.
			_ = pgbench(ctx, c.Nodes[attempt%len(c.Nodes)], "--no-vacuum", "--rate=40", "--latency-limit=1000", "--time=3600",
				"--builtin=tpcb-like@19", "--file="+checkpoint+"@1").Run()
			<-retry.C
		}
	})
	c.t.Cleanup(func() { cancel(); running.Wait() })
}

// awaitTransfers waits until pgbench commits a transfer, and returns how many there are.
func (c *cluster) awaitTransfers() (count int) {
	c.t.Helper()
	const sql = "select count(*) from pgbench_history"
	var before int
	c.query(databasePort, sql, &before)
	c.await("pgbench commits", func() error {
		if c.query(databasePort, sql, &count); count <= before {
			return fmt.Errorf("still %d transfers", count)
		}
		return nil
	})
	return count
}

// wantRightSums checks that each of at least minTransfers transfers is in all four tables.
func (c *cluster) wantRightSums(port string, minTransfers int) {
	c.t.Helper()
	var accounts, tellers, branches, history, transfers int
	c.query(port, `select (select sum(abalance) from pgbench_accounts), (select sum(tbalance) from pgbench_tellers),
		(select sum(bbalance) from pgbench_branches), coalesce(sum(delta), 0), count(*) from pgbench_history`,
		&accounts, &tellers, &branches, &history, &transfers)
	if accounts != history || tellers != history || branches != history || transfers < minTransfers {
		c.t.Fatalf("sums: accounts %d, tellers %d, branches %d, history %d in %d transfers; want equal sums and at least %d transfers",
			accounts, tellers, branches, history, transfers, minTransfers)
	}
	c.t.Logf("all sums are %d after %d transfers", history, transfers)
}

// wantGoodCopy restores volume pg under a new name, and checks the sums with a server of its own.
func (c *cluster) wantGoodCopy(from string, minTransfers int) {
	c.t.Helper()
	source, _, _ := strings.Cut(c.ctl("volume", "restore", "pg", "--from", from, "--as", "copy"), "\n")
	c.t.Log(source)
	c.apply(strings.NewReplacer("name: db", "name: copy", "name: pg", "name: copy", databasePort, copyPort).Replace(postgresSpec))
	c.wantRightSums(copyPort, minTransfers)
	c.delete("copy")
	c.ctl("volume", "rm", "copy", "--yes")
}

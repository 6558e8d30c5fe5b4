package acts

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

// postgresServer is a PostgreSQL server started for one test.
type postgresServer struct{ *testutil.Postgres }

func (s *postgresServer) dsn() string { return s.DSN(s.Dir) }

// startPgBouncer starts a PgBouncer with a pool of three connections in transaction mode, and
// returns its DSN. Without PgBouncer the test is skipped, or fails in CI.
func (s *postgresServer) startPgBouncer(t *testing.T) string {
	t.Helper()
	path, err := exec.LookPath("pgbouncer")
	if err != nil {
		testutil.Missing(t, "no PgBouncer is installed (apt-get install pgbouncer)")
	}
	config := filepath.Join(s.Dir, "pgbouncer.ini")
	err = os.WriteFile(config, []byte(fmt.Sprintf("[databases]\npostgres = host=%s user=acts\n[pgbouncer]\npool_mode = transaction\ndefault_pool_size = 3\nmax_client_conn = 500\nlisten_port = 6432\nlisten_addr =\nunix_socket_dir = %s\nauth_type = any\n", s.Dir, s.Dir)), 0o644)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(path, config)
	cmd.Dir, cmd.SysProcAttr = s.Dir, s.ProcAttr
	wait, err := testutil.Start(cmd)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cmd.Process.Kill()
		wait()
	})
	testutil.WaitFor(t, "PgBouncer is listening", func() bool {
		// The socket's file exists before it accepts connections.
		conn, err := net.Dial("unix", filepath.Join(s.Dir, ".s.PGSQL.6432"))
		if err == nil {
			conn.Close()
		}
		return err == nil
	})
	return s.dsn() + "&port=6432&default_query_exec_mode=exec"
}

// waitReady waits until the server accepts connections.
func (s *postgresServer) waitReady(t testing.TB) {
	t.Helper()
	deadline := time.Now().Add(30 * time.Second)
	for {
		p, err := openPostgres(t.Context(), s.dsn())
		if err == nil {
			if err := p.Close(); err != nil {
				t.Fatal(err)
			}
			return
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}

// wipe empties the database between tests.
func (s *postgresServer) wipe(t testing.TB) {
	t.Helper()
	p, err := openPostgres(t.Context(), s.dsn())
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	if _, err := p.db.ExecContext(t.Context(), "TRUNCATE users, categories, acts, counts, photos, pieces CASCADE"); err != nil {
		t.Fatal(err)
	}
}

// TestPostgres runs everything that needs the server.
func TestPostgres(t *testing.T) {
	t.Parallel()
	s := &postgresServer{testutil.NewPostgres(t)}
	t.Run("ten start at once", func(t *testing.T) {
		s.waitSocket(t)
		var wg sync.WaitGroup
		for range 10 {
			wg.Go(func() {
				p, err := openPostgres(t.Context(), s.dsn())
				if err != nil {
					t.Error(err)
					return
				}
				if err := p.ping(t.Context()); err != nil {
					t.Error(err)
				}
				p.Close()
			})
		}
		wg.Wait()
	})
	s.waitReady(t)
	t.Run("behind a pooler", func(t *testing.T) {
		dsn := s.startPgBouncer(t)
		var wg sync.WaitGroup
		for range 10 {
			wg.Go(func() {
				p, err := openPostgres(t.Context(), dsn)
				if err != nil {
					t.Error(err)
					return
				}
				p.Close()
			})
		}
		wg.Wait()
		runContract(t, Config{Data: t.TempDir(), Database: dsn}, Config{Data: t.TempDir(), Database: dsn})
		s.wipe(t)
		testPhotoLifecycle(t, newTestService(t, Config{Data: t.TempDir(), Database: dsn, Photos: PhotosInDatabase}))
	})
	t.Run("store", func(t *testing.T) {
		runStoreTests(t, func(t *testing.T) store {
			s.wipe(t)
			p, err := openPostgres(t.Context(), s.dsn())
			if err != nil {
				t.Fatal(err)
			}
			return p
		})
	})
	t.Run("contract", func(t *testing.T) {
		s.wipe(t)
		runContract(t, Config{Data: t.TempDir(), Database: s.dsn()}, Config{Data: t.TempDir(), Database: s.dsn()})
	})
	t.Run("contract with photos", func(t *testing.T) {
		s.wipe(t)
		c := Config{Database: s.dsn(), Photos: PhotosInDatabase}
		one, other := c, c
		one.Data, other.Data = t.TempDir(), t.TempDir()
		runContract(t, one, other)
	})
	t.Run("photos", func(t *testing.T) { s.wipe(t); s.testPhotosInDatabase(t) })
	t.Run("cancelled upload", func(t *testing.T) { s.wipe(t); s.testCancelledUpload(t) })
	t.Run("blob store", func(t *testing.T) { s.wipe(t); s.testBlobStore(t) })
	t.Run("unresponsive server", func(t *testing.T) { s.testUnresponsiveServer(t) })
	t.Run("paused writes", s.testPausedWrites)
	t.Run("connection limit", s.testConnectionLimit)
	t.Run("older release", func(t *testing.T) { s.testOlderReleaseStarts(t) })
	t.Run("plan", func(t *testing.T) { s.wipe(t); s.testQueryPlans(t) })
	t.Run("long names", func(t *testing.T) {
		s.wipe(t)
		testLongNames(t, Config{Data: t.TempDir(), Database: s.dsn()}, 400)
	})
	t.Run("names at the limit", func(t *testing.T) { s.wipe(t); s.testNameLengthLimit(t) })
	t.Run("rolling update", func(t *testing.T) { s.testRollingUpdate(t) })
	t.Run("storage limit", func(t *testing.T) {
		s.wipe(t)
		testStorageLimit(t, Config{Data: t.TempDir(), Database: s.dsn()})
	})
	t.Run("invalid paths", func(t *testing.T) { testInvalidPaths(t, Config{Data: t.TempDir(), Database: s.dsn()}) })
	t.Run("no server errors", func(t *testing.T) {
		s.wipe(t)
		x := newTestService(t, Config{Data: t.TempDir(), Database: s.dsn()})
		for _, r := range fuzzSeeds {
			checkNoServerError(t, x, r.method, r.path, r.body)
		}
	})
	t.Run("counts", func(t *testing.T) { s.wipe(t); s.testRequestCounts(t) })
	t.Run("crash", func(t *testing.T) { s.wipe(t); s.testServerCrash(t) })
	t.Run("server down", func(t *testing.T) { s.testServerDown(t) })
}

// waitSocket waits until the server is listening, without running migrations.
func (s *postgresServer) waitSocket(t testing.TB) {
	t.Helper()
	deadline := time.Now().Add(30 * time.Second)
	for {
		cmd := exec.Command("psql", "-h", s.Dir, "-U", "acts", "postgres", "-c", "SELECT 1")
		if cmd.Run() == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatal("the server is not listening")
		}
	}
}

// testQueryPlans checks that the first page of 100,000 acts is read from an index.
func (s *postgresServer) testQueryPlans(t *testing.T) {
	p, err := openPostgres(t.Context(), s.dsn())
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	ctx := t.Context()
	for _, statement := range []string{
		"INSERT INTO categories VALUES ('big', 100000), ('small', 10)",
		"INSERT INTO acts (id, username, category, at, timestamp, caption, photo, photo_type, photo_size) SELECT n, 'ann', 'big', n, '', '', 'k' || n, '', 0 FROM generate_series(1, 100000) n",
		"ANALYZE acts",
	} {
		if _, err := p.db.ExecContext(ctx, statement); err != nil {
			t.Fatal(err)
		}
	}
	plan := func(index, statement string, args ...any) {
		t.Helper()
		lines, err := scanStrings(p.db.QueryContext(ctx, "EXPLAIN ANALYZE "+p.rebind(statement), args...))
		if plan := strings.Join(lines, "\n"); err != nil || !strings.Contains(plan, "using "+index) ||
			strings.Contains(plan, "Sort") || strings.Contains(plan, "Seq Scan on acts") {
			t.Errorf("the first page is not read from the index %s: %v\n%s", index, err, plan)
		}
	}
	plan("acts_newest", selectNewestActs, "big", 20, 0, longTextThreshold)
	for _, w := range []feedQuery{{}, {category: "small"}, {user: "bob"}} {
		w.before, w.limit = feedCursor{math.MaxInt64, math.MaxInt64}, 20
		statement, args := feedStatement(w)
		plan("acts_recent", statement, args...)
	}
}

// testRequestCounts checks that the counts of exited processes are kept, in a single row.
func (s *postgresServer) testRequestCounts(t *testing.T) {
	open := func() (*postgresStore, *postgresCounter) {
		p, err := openPostgres(t.Context(), s.dsn())
		if err != nil {
			t.Fatal(err)
		}
		c, err := openPostgresCounter(t.Context(), p)
		if err != nil {
			t.Fatal(err)
		}
		return p, c
	}
	liveStore, c := open()
	defer func() {
		if err := errors.Join(c.Close(), liveStore.Close()); err != nil {
			t.Error(err)
		}
	}()
	c.add()
	for i := range 5 {
		p, x := open()
		x.add()
		if err := x.flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		if i < 3 { // clean shutdown
			if err := x.Close(); err != nil {
				t.Error(err)
			}
		} else { // simulate a process that was killed long ago
			x.stop()
			<-x.done
			if _, err := p.db.ExecContext(t.Context(), "UPDATE counts SET at = at - $1 WHERE process = $2", int64(2*counterExpiry/time.Second), x.process); err != nil {
				t.Error(err)
			}
		}
		p.Close()
	}
	p, last := open() // merges the expired rows
	if err := errors.Join(last.Close(), p.Close()); err != nil {
		t.Error(err)
	}
	if n, err := c.read(t.Context()); n != 6 || err != nil {
		t.Errorf("count = %d, %v; want 6", n, err)
	}
	var rows int
	if err := liveStore.db.QueryRowContext(t.Context(), "SELECT count(*) FROM counts").Scan(&rows); err != nil || rows > 2 {
		t.Errorf("%d rows for one running process and seven exited ones, error %v; want at most 2", rows, err)
	}
	c.add()
	if err := c.reset(t.Context()); err != nil {
		t.Error(err)
	}
	c.add()
	if n, err := c.read(t.Context()); n != 1 || err != nil {
		t.Errorf("count after a reset and one request = %d, %v; want 1", n, err)
	}
}

// testServerDown checks that the health check fails if the server has exited or has been stopped
// for too long, and passes again when the server resumes.
func (s *postgresServer) testServerDown(t *testing.T) {
	x := newTestService(t, Config{Data: t.TempDir(), Database: s.dsn()})
	url := startServer(t, x).URL
	if status := getHealth(t, url); status != 200 {
		t.Fatalf("health = %d, want 200", status)
	}
	s.signalAll(syscall.SIGSTOP)
	x.stall.mu.Lock()
	x.stall.since = time.Now().Add(-maxDatabasePause) // pretend that it stopped that long ago
	x.stall.mu.Unlock()
	status := getHealth(t, url)
	s.signalAll(syscall.SIGCONT)
	if status != 500 {
		t.Errorf("health while the server is stopped = %d, want 500", status)
	}
	testutil.WaitFor(t, "health recovers", func() bool { return getHealth(t, url) == 200 })
	s.Cmd.Process.Signal(syscall.SIGINT)
	s.Wait()
	if status := getHealth(t, url); status != 500 {
		t.Errorf("health after the server has exited = %d, want 500", status)
	}
}

// signalAll sends a signal to the server and all its children, because each connection has its own
// process.
func (s *postgresServer) signalAll(sig syscall.Signal) {
	out, _ := exec.Command("pgrep", "-P", strconv.Itoa(s.Cmd.Process.Pid)).Output()
	for f := range strings.FieldsSeq(string(out)) {
		if pid, err := strconv.Atoi(f); err == nil {
			syscall.Kill(pid, sig)
		}
	}
	s.Cmd.Process.Signal(sig)
}

// TestDSNIsASecret checks that no error reveals the password.
func TestDSNIsASecret(t *testing.T) {
	for _, dsn := range []string{
		"postgres://u:hunter2@[::1/x", "host=/nowhere password=hunter2 sslmode=nonsense",
		"postgres://u:hunter2@127.0.0.1:1/x?connect_timeout=1",
	} {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		_, err := openPostgres(ctx, dsn)
		cancel()
		if err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("openPostgres = %v, want an error without the password", err)
		}
	}
}

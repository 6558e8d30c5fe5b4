package acts

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"orch/scripts/testkit/testutil"
)

// psql runs statements in a session whose commits do not wait for a standby.
func (s *postgresServer) psql(t *testing.T, statements ...string) string {
	t.Helper()
	args := []string{"-h", s.Dir, "-U", "acts", "-qAt", "postgres", "-c", "SET synchronous_commit = local"}
	for _, statement := range statements {
		args = append(args, "-c", statement)
	}
	out, err := exec.Command("psql", args...).CombinedOutput()
	if err != nil {
		t.Fatalf("psql %q: %v\n%s", statements, err, out)
	}
	return strings.TrimSpace(string(out))
}

func (s *postgresServer) configure(t *testing.T, name, value string) {
	t.Helper()
	s.psql(t, fmt.Sprintf("ALTER SYSTEM SET %s = '%s'", name, value), "SELECT pg_reload_conf()")
	testutil.WaitFor(t, name+" has changed", func() bool { return s.psql(t, "SHOW "+name) == value })
}

func (s *postgresServer) stop() {
	s.Cmd.Process.Signal(syscall.SIGINT)
	s.Wait()
}

// runWhenAvailable does what Run does until the test ends, and returns the service's URL.
func runWhenAvailable(t *testing.T, dsn string) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c := Config{Data: t.TempDir(), Database: dsn, Photos: PhotosInDatabase, Serve: ServeAll, MaxPhoto: 1, MaxStorage: 1,
		Logger: slog.New(slog.DiscardHandler)}
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer l.Close()
		s, err := openWhenAvailable(t.Context(), c, l)
		if err != nil {
			t.Errorf("open: %v", err)
			return
		}
		defer s.Close()
		if err := s.run(t.Context(), l, nil); err != nil {
			t.Errorf("run: %v", err)
		}
	}()
	t.Cleanup(func() {
		http.DefaultClient.CloseIdleConnections()
		<-done
	})
	return "http://" + l.Addr().String()
}

func TestDatabaseFailover(t *testing.T) {
	t.Parallel()
	s := &postgresServer{testutil.NewPostgres(t)}
	s.waitSocket(t)
	s.stop()
	url := runWhenAvailable(t, s.dsn())
	status := func(t *testing.T, method, path, body string) int {
		t.Helper()
		code, _, header := doRequest(t, url, method, path, body)
		if code == 503 && header.Get("Retry-After") == "" {
			t.Errorf("%s %s = 503 without Retry-After", method, path)
		}
		return code
	}
	waitForReadiness := func(t *testing.T, want int) {
		t.Helper()
		testutil.WaitFor(t, fmt.Sprint("readiness is ", want), func() bool {
			if code := status(t, "GET", livenessPath, ""); code != 200 {
				t.Fatalf("liveness = %d, want 200", code)
			}
			return status(t, "GET", readinessPath, "") == want
		})
	}
	expectOutage := func(t *testing.T) {
		t.Helper()
		waitForReadiness(t, 503)
		if read, write := status(t, "GET", "/api/v1/categories", ""), status(t, "POST", "/api/v1/categories", `["x"]`); read != 503 || write != 503 {
			t.Errorf("read = %d and write = %d, want 503", read, write)
		}
	}
	lastAct := 0
	expectRecovery := func(t *testing.T) {
		t.Helper()
		waitForReadiness(t, 200)
		for range defaultPoolSize { // no broken connection is left
			lastAct++
			if code := status(t, "POST", "/api/v1/acts", actJSON(lastAct, nil)); code != 201 {
				t.Fatalf("upload = %d, want 201", code)
			}
		}
	}

	t.Run("start without a database", func(t *testing.T) { expectOutage(t) })
	s.Start(t)
	waitForReadiness(t, 200)
	seedUserAndCategory(t, url)
	expectRecovery(t)

	s.stop()
	t.Run("stopped", func(t *testing.T) {
		expectOutage(t)
		if code := getHealth(t, url); code != 500 {
			t.Errorf("health = %d, want 500", code)
		}
	})
	s.Start(t)
	expectRecovery(t)

	t.Run("read-only", func(t *testing.T) {
		s.configure(t, "default_transaction_read_only", "on")
		expectOutage(t)
		s.configure(t, "default_transaction_read_only", "off")
		expectRecovery(t)
	})

	t.Run("commits wait for a standby", func(t *testing.T) {
		s.requireStandby(t)
		hanging := make(chan int, 1)
		go func() {
			defer close(hanging)
			if resp, err := http.Post(url+"/api/v1/categories", "application/json", strings.NewReader(`["blue"]`)); err == nil {
				resp.Body.Close()
				hanging <- resp.StatusCode
			}
		}()
		s.waitForCommit(t, "INSERT INTO categories")
		expectOutage(t)
		if code := <-hanging; code != 500 {
			t.Errorf("write with an unknown outcome = %d, want 500", code)
		}
		s.configure(t, "synchronous_standby_names", "")
		expectRecovery(t)
	})

	t.Run("canceled commit", s.testCanceledCommit)
}

// requireStandby makes commits wait for a standby that does not exist.
func (s *postgresServer) requireStandby(t *testing.T) {
	s.configure(t, "synchronous_standby_names", "absent")
	s.psql(t, "CHECKPOINT") // the checkpointer applies the setting
}

// waitForCommit returns the process of a statement once it waits for a standby.
func (s *postgresServer) waitForCommit(t *testing.T, statement string) (pid string) {
	testutil.WaitFor(t, statement+" waits for a standby", func() bool {
		pid = s.psql(t, "SELECT max(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query ILIKE '"+statement+"%'")
		return pid != ""
	})
	return pid
}

// testCanceledCommit checks that a commit that no standby has confirmed is never reported as done.
func (s *postgresServer) testCanceledCommit(t *testing.T) {
	db, err := openPostgres(t.Context(), s.dsn())
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	s.requireStandby(t)
	defer s.configure(t, "synchronous_standby_names", "")
	for _, byClient := range []bool{false, true} {
		for statement, write := range map[string]func(context.Context) error{
			"commit":            func(ctx context.Context) error { return db.upvote(ctx, 1) },
			"INSERT INTO users": func(ctx context.Context) error { return db.addUser(ctx, fmt.Sprint(byClient), testPassword) },
		} {
			ctx, cancel := context.WithCancel(t.Context())
			result := make(chan error, 1)
			go func() { result <- write(ctx) }()
			if pid := s.waitForCommit(t, statement); byClient {
				cancel()
			} else {
				s.psql(t, "SELECT pg_cancel_backend("+pid+")")
			}
			if err := <-result; !errors.Is(err, errOutcomeUnknown) {
				t.Errorf("%s, canceled by the client: %v: error = %v, want an unknown outcome", statement, byClient, err)
			}
			cancel()
		}
	}
}

func TestWrongConfigurationIsNoOutage(t *testing.T) {
	for code, want := range map[string]bool{"28P01": false, "3D000": false, "42501": false, "57P03": true, "25006": true} {
		if got := isDatabaseOutage(fmt.Errorf("connect: %w", &pgconn.PgError{Code: code})); got != want {
			t.Errorf("isDatabaseOutage(code %s) = %v, want %v", code, got, want)
		}
	}
}

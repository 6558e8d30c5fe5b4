package main

import (
	"bufio"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib" // the driver "pgx"
	_ "modernc.org/sqlite"             // the driver "sqlite"
)

// actsServer is a running acts process.
type actsServer struct {
	cmd *exec.Cmd
	dir string
	url string
}

func startActs(ctx context.Context, binary, dir string, p *postgresServer, args ...string) (*actsServer, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	s := &actsServer{dir: dir, cmd: exec.CommandContext(ctx, binary, append([]string{"--listen", "127.0.0.1:0", "--data", dir}, args...)...)}
	s.cmd.Env = os.Environ()
	if p != nil {
		s.cmd.Env = append(s.cmd.Env, "ACTS_DATABASE="+p.dsn())
	}
	output, err := s.cmd.StderrPipe()
	if err != nil {
		return nil, err
	}
	if err := s.cmd.Start(); err != nil {
		return nil, fmt.Errorf("%w: run make build first", err)
	}
	lines := bufio.NewScanner(output)
	for lines.Scan() {
		var line struct{ Addr string }
		if json.Unmarshal(lines.Bytes(), &line) == nil && line.Addr != "" {
			s.url = "http://" + line.Addr
			break
		}
	}
	if s.url == "" {
		return nil, errors.Join(errors.New("acts exited before it started listening"), s.cmd.Wait())
	}
	go func() { // forwards the log until the process exits
		for lines.Scan() {
			fmt.Fprintln(os.Stderr, lines.Text())
		}
	}()
	return s, nil
}

func (s *actsServer) stop() {
	s.cmd.Process.Signal(syscall.SIGTERM)
	s.cmd.Wait()
}

// clockTick is the unit of CPU times in /proc (USER_HZ, 100 on Linux).
const clockTick = 10 * time.Millisecond

// cpuTime returns the CPU time that the server has used so far.
func (s *actsServer) cpuTime() time.Duration {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", s.cmd.Process.Pid))
	_, rest, ok := strings.Cut(string(b), ") ")
	f := strings.Fields(rest)
	if err != nil || !ok || len(f) < 13 {
		return 0
	}
	user, _ := strconv.Atoi(f[11])
	kernel, _ := strconv.Atoi(f[12])
	return time.Duration(user+kernel) * clockTick
}

// peakRSS returns the server's peak memory use.
func (s *actsServer) peakRSS() string {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", s.cmd.Process.Pid))
	for line := range strings.Lines(string(b)) {
		if v, ok := strings.CutPrefix(line, "VmHWM:"); ok {
			kb, _ := strconv.Atoi(strings.Fields(v)[0])
			return fmt.Sprintf("%d MiB", kb/1024)
		}
	}
	return "unknown"
}

// insertLargeCategory writes the large category directly to the database, because the API would
// take minutes.
func (s *actsServer) insertLargeCategory(ctx context.Context, n int, p *postgresServer) error {
	driver, dsn, numbers := "sqlite", "file:"+filepath.Join(s.dir, "acts.db"), "WITH RECURSIVE x(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM x WHERE n < $1) "
	from := "x"
	if p != nil {
		driver, dsn, numbers, from = "pgx", p.dsn(), "", "generate_series(1, $1::bigint) x(n)"
	}
	db, err := sql.Open(driver, dsn)
	if err != nil {
		return err
	}
	defer db.Close()
	if _, err := db.ExecContext(ctx, "INSERT INTO categories (name, acts) VALUES ('big', $1)", n); err != nil {
		return err
	}
	_, err = db.ExecContext(ctx, "INSERT INTO acts (id, username, category, at, timestamp, caption, photo, photo_type, photo_size) "+numbers+
		"SELECT 1000000000 + n, 'ann', 'big', n, '01-01-2020:00-00-00', 'a good deed', 'none/' || n, '', 0 FROM "+from, n)
	if err == nil {
		_, err = db.ExecContext(ctx, "ANALYZE")
	}
	return err
}

// postgresServer is a private PostgreSQL server on a Unix socket.
type postgresServer struct {
	dir string
	cmd *exec.Cmd
}

var errNoPostgres = errors.New("no server is installed (apt-get install postgresql)")

func startPostgres(ctx context.Context, dir string) (*postgresServer, error) {
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	if len(found) == 0 {
		return nil, errNoPostgres
	}
	bin := filepath.Dir(found[len(found)-1])
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	procAttr := &syscall.SysProcAttr{}
	if os.Getuid() == 0 { // the server refuses to run as root
		u, err := user.Lookup("postgres")
		if err != nil {
			return nil, err
		}
		uid, _ := strconv.Atoi(u.Uid)
		gid, _ := strconv.Atoi(u.Gid)
		procAttr.Credential = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
		if err := os.Chown(dir, uid, gid); err != nil {
			return nil, err
		}
	}
	initdb := exec.CommandContext(ctx, filepath.Join(bin, "initdb"), "-D", filepath.Join(dir, "data"), "-U", "acts", "-A",
		"trust", "-E", "UTF8")
	initdb.Dir, initdb.SysProcAttr = dir, procAttr
	if output, err := initdb.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("initdb: %w\n%s", err, output)
	}
	p := &postgresServer{dir: dir, cmd: exec.Command(filepath.Join(bin, "postgres"), "-D", filepath.Join(dir, "data"), "-k", dir, "-c", "listen_addresses=")}
	p.cmd.Dir, p.cmd.SysProcAttr = dir, procAttr
	if err := p.cmd.Start(); err != nil {
		return nil, err
	}
	db, err := sql.Open("pgx", p.dsn())
	if err != nil {
		p.stop()
		return nil, err
	}
	defer db.Close()
	for deadline := time.Now().Add(time.Minute); ; {
		err := db.PingContext(ctx)
		if err == nil {
			return p, nil
		}
		if time.Now().After(deadline) || ctx.Err() != nil {
			p.stop()
			return nil, err
		}
	}
}

func (p *postgresServer) dsn() string { return "postgres://acts@/postgres?host=" + p.dir }

func (p *postgresServer) stop() {
	p.cmd.Process.Signal(syscall.SIGINT) // fast shutdown
	p.cmd.Wait()
}

package testutil

import (
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"testing"
)

// Postgres is a PostgreSQL server for one test, on a Unix socket.
type Postgres struct {
	Bin, Dir string               // directories of the binaries, and of the data and socket
	ProcAttr *syscall.SysProcAttr // sets the user that it runs as
	Cmd      *exec.Cmd
	Wait     func() error // waits for Cmd to exit
}

// NewPostgres starts Debian's PostgreSQL in a new directory and stops it when the test ends. If it
// is not installed, the test is skipped, or fails in CI.
func NewPostgres(t testing.TB) *Postgres {
	t.Helper()
	SlowTier(t)
	found, err := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	if err != nil || len(found) == 0 {
		Missing(t, "no PostgreSQL server is installed (apt-get install postgresql)")
	}
	slices.Sort(found)
	dir, err := os.MkdirTemp("", "pg") // not t.TempDir(): the server's user needs access, and socket paths must be short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	procAttr := &syscall.SysProcAttr{}
	if os.Getuid() == 0 { // the server refuses to run as root
		u, err := user.Lookup("postgres")
		if err != nil {
			t.Fatal(err)
		}
		uid, _ := strconv.Atoi(u.Uid)
		gid, _ := strconv.Atoi(u.Gid)
		procAttr.Credential = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
		if err := os.Chown(dir, uid, gid); err != nil {
			t.Fatal(err)
		}
	}
	p := &Postgres{Bin: filepath.Dir(found[len(found)-1]), Dir: dir, ProcAttr: procAttr}
	initdb := exec.Command(filepath.Join(p.Bin, "initdb"), "-D", filepath.Join(dir, "data"), "-U", "acts", "-A", "trust", "-E",
		"UTF8", "--no-sync")
	initdb.Dir, initdb.SysProcAttr = dir, procAttr
	if out, err := initdb.CombinedOutput(); err != nil {
		t.Fatalf("initdb: %v\n%s", err, out)
	}
	p.Start(t)
	t.Cleanup(func() {
		p.Cmd.Process.Signal(syscall.SIGCONT)
		p.Cmd.Process.Signal(syscall.SIGINT) // fast shutdown
		p.Wait()
	})
	return p
}

// Start starts the server on its existing data.
func (p *Postgres) Start(t testing.TB) {
	t.Helper()
	p.Cmd = exec.Command(filepath.Join(p.Bin, "postgres"), "-D", filepath.Join(p.Dir, "data"), "-k", p.Dir, "-c", "listen_addresses=", "-c",
		"max_connections=150")
	p.Cmd.Dir, p.Cmd.SysProcAttr = p.Dir, p.ProcAttr
	var err error
	if p.Wait, err = Start(p.Cmd); err != nil {
		t.Fatal(err)
	}
}

// DSN returns the connection string for the socket in dir.
func (p *Postgres) DSN(dir string) string {
	return fmt.Sprintf("postgres://acts@/postgres?host=%s", dir)
}

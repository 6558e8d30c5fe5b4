//go:build linux

package dev

import (
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"orch/cmd/orchctl/cli"
	"orch/scripts/testkit/testutil"
)

// createLayout creates a directory with the given files, and returns it and the path of its
// bin/orchctl.
func createLayout(t *testing.T, files ...string) (top, exe string) {
	t.Helper()
	top = t.TempDir()
	for _, name := range append(files, "bin/orchctl") {
		path := filepath.Join(top, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, nil, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return top, filepath.Join(top, "bin/orchctl")
}

func TestDevLayoutInCloneAndInstallation(t *testing.T) {
	state := t.TempDir()
	t.Setenv("XDG_STATE_HOME", state)
	t.Setenv("PATH", "")
	clone, exe := createLayout(t, "bin/orchd", "bin/acts", "deploy/acts.yaml")
	t.Chdir(clone)
	if k, err := findDevLayout(exe, ""); err != nil || k.dir != "run" || k.build != "" || k.ctl != "bin/orchctl" || k.downCommand != "make down" {
		t.Errorf("in a clone: %+v, %v", k, err)
	}
	t.Chdir(filepath.Join(clone, "deploy"))
	if k, err := findDevLayout(exe, ""); err != nil || k.dir != filepath.Join(clone, "run") || k.upCommand != exe+" dev up" {
		t.Errorf("in a clone, from another directory: %+v, %v", k, err)
	}
	t.Chdir(state)
	if k, err := findDevLayout(exe, ""); err != nil || k.dir != "run" || k.downCommand != exe+" dev down" {
		t.Errorf("outside the clone: layout = %+v, %v; want ./run", k, err)
	}
	top, exe := createLayout(t, "bin/orchd", "lib/orch/acts/bin/acts", "lib/orch/acts/acts.yaml")
	t.Setenv("PATH", filepath.Dir(exe))
	if k, err := findDevLayout(exe, ""); err != nil || k.dir != filepath.Join(state, "orch-dev") || k.build != filepath.Join(top, "lib/orch/acts") || k.upCommand != "orchctl dev up" {
		t.Errorf("installed: %+v, %v", k, err)
	}
	if k, err := findDevLayout(exe, "x"); err != nil || k.dir != "x" || k.downCommand != "orchctl dev down --dir x" {
		t.Errorf("--dir x: %+v, %v", k, err)
	}
	_, alone := createLayout(t)
	if _, err := findDevLayout(alone, ""); err == nil || !strings.Contains(err.Error(), "make install") {
		t.Errorf("orchctl without the other files: error = %v, want advice to install", err)
	}
}

func TestDevOptionsAreValidated(t *testing.T) {
	for want, o := range map[string]devOptions{
		"":           {nodes: 9, engine: "process", network: "127.1.2"},
		"--nodes":    {nodes: 10},
		"--engine":   {nodes: 1, engine: "podman"},
		"--network ": {nodes: 1, network: "10.0.0"},
		"127.0.5":    {nodes: 1, network: "127.0.0.1"},
	} {
		if err := o.validate(); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", o, err, want)
		}
	}
	d := &devCluster{engine: "docker", network: "127.0.0", devLayout: devLayout{downCommand: "make down"}}
	if err := d.checkCompatible(devOptions{engine: "process"}); err == nil || !strings.Contains(err.Error(), "make down") {
		t.Errorf("different engine for an existing cluster: error = %v, want advice to remove it", err)
	}
}

func TestDevLeavesUnrelatedDirectoryAlone(t *testing.T) {
	dir := t.TempDir()
	userFile := filepath.Join(dir, "letter")
	if err := os.WriteFile(userFile, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	d := &devCluster{Session: &cli.Session{Stdout: t.Output(), Output: "table"}, devLayout: devLayout{dir: dir}}
	if err := d.down(t.Context()); err == nil || !strings.Contains(err.Error(), "--dir") {
		t.Errorf("down: %v", err)
	}
	if lock, err := d.lockDir(); lock != nil || err == nil {
		t.Errorf("up: %v", err)
	}
	if _, err := os.Stat(userFile); err != nil {
		t.Error(err)
	}
	if err := os.Remove(userFile); err != nil { // an up that is killed right away leaves an empty directory
		t.Fatal(err)
	}
	if err := d.down(t.Context()); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(dir); !os.IsNotExist(err) {
		t.Errorf("stat after down = %v, want the empty directory removed", err)
	}
}

func TestDevDirectoryIsLocked(t *testing.T) {
	d := &devCluster{devLayout: devLayout{dir: t.TempDir()}}
	lock, err := d.lockDir()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := d.lockDir(); err == nil || !strings.Contains(err.Error(), "another command") {
		t.Errorf("second lock: error = %v, want a conflict", err)
	}
	lock.Close()
	if lock, err = d.lockDir(); err != nil {
		t.Fatal(err)
	}
	lock.Close()
}

// An installed node uses 127.0.0.1 for its metrics, so the development cluster must move to other
// addresses.
func TestDevAvoidsAddressesInUse(t *testing.T) {
	// The default address cannot be reserved, so simultaneous runs of this test share it.
	shared := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) { unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEPORT, 1) })
	}}
	if l, err := shared.Listen(t.Context(), "tcp", "127.0.0.1:7483"); err == nil { // otherwise it is already in use
		defer l.Close()
	}
	d := &devCluster{nodes: 2}
	if err := d.chooseAddresses(t.Context(), devOptions{nodes: 3}); err != nil || d.network == defaultDevNetwork || d.nodes != 3 || d.port == "" {
		t.Errorf("nodes on %s, port %q: %v", d.network, d.port, err)
	}
	d.network = testutil.ReserveNetwork()
	l, err := net.Listen("tcp", d.ip(2)+":7480")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	again := &devCluster{nodes: 2}
	if err := again.chooseAddresses(t.Context(), devOptions{nodes: 2, network: d.network}); err == nil || !strings.Contains(err.Error(), "--network "+d.network) {
		t.Errorf("network in use: error = %v, want one that names it", err)
	}
}

// A process counts as running from its start, even before /proc shows its arguments. A zombie does
// not.
func TestIsStartingCoversProcessStartup(t *testing.T) {
	for range 50 {
		cmd := exec.Command("/bin/sh", "-c", "read x", "--node-id=x")
		in, err := cmd.StdinPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		proc := "/proc/" + strconv.Itoa(cmd.Process.Pid)
		shown := func() bool { line, _ := os.ReadFile(proc + "/cmdline"); return len(line) > 0 }
		if !isStarting(proc) && !shown() {
			t.Error("a started process is not reported as running")
		}
		in.Close()
		if err := retryFor(t.Context(), 10*time.Second, func() error {
			if shown() || isStarting(proc) {
				return errors.New("an exited process is reported as running")
			}
			return nil
		}); err != nil {
			t.Error(err)
		}
		cmd.Wait()
	}
}

func TestDevClusterIsTheDefaultUnlessANodeIsChosen(t *testing.T) {
	state, err := os.MkdirTemp("", "dev") // socket paths are limited in length
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(state)
	t.Chdir(state)
	t.Setenv("XDG_STATE_HOME", state)
	t.Setenv("ORCH_ADDR", "")
	node := filepath.Join(state, "orch-dev/node2")
	if err := os.MkdirAll(node, 0o700); err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("unix", filepath.Join(node, "orchd.sock"))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "{}") }))
	d := &devCluster{devLayout: devLayout{dir: filepath.Join(state, "orch-dev")}}
	if !d.isDefaultCluster(t.Context()) {
		t.Error("isDefaultCluster = false, want true")
	}
	t.Setenv("ORCH_ADDR", "127.0.0.1:1")
	if d.isDefaultCluster(t.Context()) {
		t.Error("isDefaultCluster = true with $ORCH_ADDR set, want false")
	}
}

package testutil

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// Engine is a separate Docker Engine, like that of another machine. It starts without images.
type Engine struct {
	Dir  string
	Host string // for DOCKER_HOST

	bridge              string
	dockerd, containerd *daemon
}

// StartEngine starts an engine in dir. Its containers get addresses in a reserved subnet on a separate
// bridge. It needs root. Call Stop to shut it down.
func StartEngine(ctx context.Context, kind EngineKind, dir string) (*Engine, error) {
	e := &Engine{Dir: dir, Host: "unix://" + filepath.Join(dir, "s")}
	subnet := ReserveSubnet()
	bridge := "orch" + strings.ReplaceAll(subnet, ".", "x")
	if err := runIP(ctx, "link", "add", bridge, "type", "bridge"); err != nil {
		return e, err // the bridge may be another engine's, so nothing is removed
	}
	e.bridge = bridge
	err := errors.Join(
		runIP(ctx, "addr", "add", subnet+".1/24", "dev", bridge),
		runIP(ctx, "link", "set", bridge, "up"),
		os.MkdirAll(dir, 0o755),
	)
	if err == nil {
		err = e.start(ctx, kind)
	}
	if err != nil {
		err = errors.Join(err, e.Stop())
	}
	return e, err
}

func runIP(ctx context.Context, args ...string) error {
	if out, err := exec.CommandContext(ctx, "ip", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("ip %v: %w: %s", args, err, out)
	}
	return nil
}

// containerdConfig keeps all files of a containerd in one directory.
const containerdConfig = `version = 2
root = "%[1]s/containerd"
state = "%[1]s/containerd-run"
disabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]
[grpc]
address = "%[1]s/c"
`

// start starts the daemons and waits until dockerd responds. Each engine has its own containerd,
// because engines that share one would also share their images.
func (e *Engine) start(ctx context.Context, kind EngineKind) error {
	binDir, err := kind.Programs(ctx)
	if err != nil {
		return err
	}
	in := func(name string) string { return filepath.Join(e.Dir, name) }
	if err := errors.Join(
		os.WriteFile(in("containerd.toml"), fmt.Appendf(nil, containerdConfig, e.Dir), 0o600),
		os.WriteFile(in("config.json"), []byte(kind.daemonConfig()), 0o600), // the machine's configuration may differ
	); err != nil {
		return err
	}
	if e.containerd, err = startDaemon(binDir, in("containerd.log"), "containerd", "--config", in("containerd.toml")); err != nil {
		return err
	}
	if err := e.containerd.waitUntil(ctx, func() error { _, err := os.Stat(in("c")); return err }); err != nil {
		return err
	}
	e.dockerd, err = startDaemon(binDir, in("log"), "dockerd", "--config-file", in("config.json"), "-H", e.Host, "--containerd", in("c"),
		"--data-root", in("data"), "--exec-root", in("run"), "--pidfile", in("pid"), "-b", e.bridge, "--iptables=false", "--ip6tables=false", "--ip-masq=false")
	if err != nil {
		return err
	}
	return e.dockerd.waitUntil(ctx, func() error { _, err := e.Docker(ctx, "version"); return err })
}

// Restart stops the engine and starts one of that kind on the same socket and directories, as an
// upgrade of Docker or a change of its image store does.
func (e *Engine) Restart(ctx context.Context, kind EngineKind) error {
	e.dockerd.stop()
	e.containerd.stop()
	return e.start(ctx, kind)
}

// Kill ends the daemons without letting them clean up. Restart starts them again.
func (e *Engine) Kill() {
	for _, d := range []*daemon{e.dockerd, e.containerd} {
		syscall.Kill(-d.cmd.Process.Pid, syscall.SIGKILL)
		<-d.done
	}
	os.Remove(e.ContainerdSocket())
	os.Remove(filepath.Join(e.Dir, "pid"))
	syscall.Unmount(filepath.Join(e.Dir, "data"), syscall.MNT_DETACH) // dockerd may have mounted it on itself
}

// ContainerdSocket returns the address of the engine's containerd.
func (e *Engine) ContainerdSocket() string { return filepath.Join(e.Dir, "c") }

// Docker runs the docker command against this engine.
func (e *Engine) Docker(ctx context.Context, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, "docker", append([]string{"-H", e.Host}, args...)...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("docker %s: %w: %s", strings.Join(args, " "), err, bytes.TrimSpace(out))
	}
	return strings.TrimSpace(string(out)), nil
}

// Stop stops the engine and removes its data. Its containers must already have been removed.
func (e *Engine) Stop() error {
	if e.bridge == "" {
		return nil
	}
	e.dockerd.stop()
	e.containerd.stop()
	exec.Command("ip", "link", "del", e.bridge).Run()
	e.bridge = ""
	// dockerd leaves this mounted once a container has used the host's network.
	syscall.Unmount(filepath.Join(e.Dir, "run", "netns", "default"), syscall.MNT_DETACH)
	return os.RemoveAll(e.Dir)
}

// daemon is a running dockerd or containerd.
type daemon struct {
	cmd  *exec.Cmd
	log  string
	done chan struct{}
}

// startDaemon starts a binary from the directory programs, or from PATH if that is empty.
func startDaemon(binDir, logPath, name string, args ...string) (*daemon, error) {
	log, err := os.OpenFile(logPath, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	cmd := exec.Command(filepath.Join(binDir, name), args...)
	if binDir != "" {
		cmd.Env = append(os.Environ(), "PATH="+binDir+":"+os.Getenv("PATH"))
	}
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	d := &daemon{cmd: cmd, log: logPath, done: make(chan struct{})}
	go func() {
		cmd.Wait()
		close(d.done)
	}()
	return d, nil
}

// waitUntil waits until ready returns nil, and fails at once if the daemon exits.
func (d *daemon) waitUntil(ctx context.Context, ready func() error) error {
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for {
		err := ready()
		if err == nil {
			return nil
		}
		select {
		case <-d.done:
			output, _ := os.ReadFile(d.log)
			return fmt.Errorf("%s exited: %s", d.cmd.Path, output)
		case <-ctx.Done():
			return fmt.Errorf("wait for %s: %w", d.cmd.Path, err)
		case <-tick.C:
		}
	}
}

func (d *daemon) stop() {
	if d == nil {
		return
	}
	d.cmd.Process.Signal(syscall.SIGTERM)
	select {
	case <-d.done:
	case <-time.After(20 * time.Second):
		syscall.Kill(-d.cmd.Process.Pid, syscall.SIGKILL)
		<-d.done
	}
}

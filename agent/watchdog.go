package agent

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"orch/agent/host/watchdog"
	"orch/agent/runner/engine/docker"
	"orch/agent/runner/engine/process"
)

// watchdogSuffix names the watchdog's directory after the admin socket, which is usually in /run.
const watchdogSuffix = ".watchdog"

// WatchdogConfig says how to start the process that runs ServeWatchdog. Without it, the node neither
// pauses containers for a copy nor runs the users of a volume with if_lost: restore.
type WatchdogConfig struct {
	Socket  string   // where systemd starts it; may be empty
	Command []string // starts it without systemd
	// Env (K=V) configures its Docker client, because systemd does not give it orchd's environment.
	Env []string
}

// watchdogEngineSettings tells the watchdog which engine the node uses. A running watchdog may be of
// another release, so fields are only added.
type watchdogEngineSettings struct {
	ProcessDir string   `json:"process_dir,omitempty"` // empty for Docker
	Env        []string `json:"env,omitempty"`
}

// ServeWatchdog runs the watchdog process for the node at the other end of conn. It returns when
// that node has no freeze or lease left.
func ServeWatchdog(ctx context.Context, conn io.ReadWriteCloser, log *slog.Logger) error {
	return watchdog.Serve(ctx, conn, func(data []byte) (watchdog.Engine, error) {
		var settings watchdogEngineSettings
		if err := json.Unmarshal(data, &settings); err != nil {
			return nil, err
		}
		if settings.ProcessDir != "" {
			return watchdogEngine(func() (containerEngine, error) { return process.Peek(settings.ProcessDir) }), nil
		}
		for _, kv := range settings.Env {
			key, value, _ := strings.Cut(kv, "=")
			if err := os.Setenv(key, value); err != nil {
				return nil, err
			}
		}
		d, err := docker.New("")
		return watchdogEngine(func() (containerEngine, error) { return d, nil }), err
	}, log)
}

func openWatchdog(cfg Config, eng containerEngine, log *slog.Logger) (*watchdog.Client, error) {
	dir, err := filepath.Abs(cfg.Socket + watchdogSuffix)
	settings := watchdogEngineSettings{Env: cfg.Watchdog.Env}
	if err == nil && cfg.Engine != "docker" {
		settings.ProcessDir, err = processDir(cfg)
	}
	if err != nil {
		return nil, err
	}
	return watchdog.Open(watchdog.Config{
		Dir: dir, Socket: cfg.Watchdog.Socket, Command: cfg.Watchdog.Command, EngineSettings: settings, Logger: log,
		Engine: watchdogEngine(func() (containerEngine, error) { return eng, nil }),
	}), nil
}

// watchdogEngine adapts the engine that it returns to watchdog.Engine.
type watchdogEngine func() (containerEngine, error)

func (open watchdogEngine) Find(ctx context.Context, u watchdog.Users) (found []watchdog.Container, err error) {
	eng, err := open()
	if err != nil {
		return nil, err
	}
	users, err := eng.VolumeUsers(ctx, u.Labels, u.Dirs)
	for _, user := range users {
		found = append(found, watchdog.Container(user))
	}
	return found, err
}

func (open watchdogEngine) Signal(ctx context.Context, id string, s watchdog.Signal) error {
	eng, err := open()
	switch {
	case err != nil:
		return err
	case s == watchdog.Resume:
		return eng.Resume(ctx, id)
	case s == watchdog.Terminate:
		return eng.Terminate(ctx, id)
	}
	return eng.Crash(ctx, id)
}

// prepareRunner returns when the runner may begin: the node has the newest state, and the containers
// that an earlier orchd left paused are running.
func (n *Node) prepareRunner(ctx context.Context) error {
	if err := n.watchdog.ThawOverdue(ctx); err != nil {
		return err
	}
	if err := n.volumes.WaitCaughtUp(ctx); err != nil {
		return err
	}
	return n.member.WaitRegistered(ctx)
}

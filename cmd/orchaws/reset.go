package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// resetTimeout limits stopping and restarting orchd. It is less than the 90 s that systemd waits
// for this process to exit.
const resetTimeout = 80 * time.Second

// Abandon implements autojoin.Joiner. It abandons the local cluster by stopping orchd, moving its
// data aside and starting it again. orchd has no command for this, because users never need to
// abandon a cluster from its last node.
func (n *localNode) Abandon(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), resetTimeout) // cancelling could leave orchd stopped
	defer cancel()
	if err := runCommand(ctx, "systemctl", "stop", "orchd.service"); err != nil {
		return err
	}
	// Remove the iptables rules, which are named after the cluster. There are no containers.
	if err := runCommand(ctx, "orchd", "purge", "--data-dir", n.settings.DataDir); err != nil {
		n.log.Warn("failed to purge the abandoned cluster; its iptables rules may remain", "reason", err)
	}
	to, err := moveClusterDataAside(n.settings.DataDir)
	if err != nil {
		return errors.Join(err, runCommand(ctx, "systemctl", "start", "orchd.service"))
	}
	n.log.Info("moved the abandoned cluster's data aside", "folder", to)
	return runCommand(ctx, "systemctl", "start", "orchd.service")
}

// keptOnReset reports whether an entry of the data directory is independent of the cluster. The
// node key is kept so that a cluster that the node belonged to recognizes it.
func keptOnReset(name string) bool {
	switch name {
	case "lock", "volumes", "node.key":
		return true
	}
	return strings.HasPrefix(name, "left-") || strings.HasPrefix(name, "set-aside-")
}

// moveClusterDataAside moves the cluster's data into a new subdirectory. The node's identity is
// moved first. After an interruption, the node then looks like one with an unfinished bootstrap,
// and is reset again.
func moveClusterDataAside(dir string) (string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return "", err
	}

	to, err := os.MkdirTemp(dir, "left-")
	if err != nil {
		return "", err
	}

	names := []string{"node.json"}
	for _, e := range entries {
		if e.Name() != names[0] && !keptOnReset(e.Name()) {
			names = append(names, e.Name())
		}
	}

	for _, name := range names {
		if err := os.Rename(filepath.Join(dir, name), filepath.Join(to, name)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return "", err
		}
	}

	return to, nil
}

func runCommand(ctx context.Context, args ...string) error {
	out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}

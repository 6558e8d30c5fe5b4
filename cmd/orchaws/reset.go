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

// resetTimeout bounds the end of one orchd and the start of the next, within the 90 s that
// systemd waits for the end of this program.
const resetTimeout = 80 * time.Second

// GiveUp implements gather.Door: what a person would type. orchd has no command for it, for
// no person needs to give up a cluster whose last node this is.
func (n *localNode) GiveUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), resetTimeout) // or orchd may be left stopped
	defer cancel()
	if err := runCommand(ctx, "systemctl", "stop", "orchd.service"); err != nil {
		return err
	}
	// Its rules in iptables bear the name of the cluster. There are no containers.
	if err := runCommand(ctx, "orchd", "purge", "--data-dir", n.settings.DataDir); err != nil {
		n.log.Warn("rules of the cluster that is given up may be left in iptables", "reason", err)
	}
	to, err := moveClusterDataAside(n.settings.DataDir)
	if err != nil {
		return errors.Join(err, runCommand(ctx, "systemctl", "start", "orchd.service"))
	}
	n.log.Info("the data of the cluster that was given up are set aside", "folder", to)
	return runCommand(ctx, "systemctl", "start", "orchd.service")
}

// keptOnReset says what in a data folder is not a cluster's: with its key the node is known again
// where it has been before.
func keptOnReset(name string) bool {
	return name == "lock" || name == "volumes" || name == "node.key" || strings.HasPrefix(name, "left-") || strings.HasPrefix(name, "set-aside-")
}

// moveClusterDataAside moves the data of a cluster into a folder of their own. Who the node is goes first:
// cut off after that it is a node that has begun to make a cluster, which is given up again.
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

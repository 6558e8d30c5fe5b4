package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"orch/agent/api"
)

// defaultSocket is where an installed orchd listens.
const defaultSocket = "/run/orchd/orchd.sock"

// FindLocalNode returns a client for the first local socket that responds, and its path. If none
// responds in time, it falls back to the first that timed out, because a node on a busy machine is
// slow. Otherwise it returns nil.
func FindLocalNode(ctx context.Context) (*api.Client, string) {
	paths := []string{defaultSocket}
	for _, dir := range devDirs() {
		found, _ := filepath.Glob(filepath.Join(dir, "node*", "orchd.sock")) // sorted
		paths = append(paths, found...)
	}

	slow := ""
	for _, path := range paths {
		if _, err := os.Stat(path); err != nil {
			continue
		}

		c := api.NewClient(path, nil)
		err := CheckHealth(ctx, c)
		if err == nil {
			return c, path
		}

		c.Close()
		if slow == "" && errors.Is(err, context.DeadlineExceeded) {
			slow = path
		}
	}

	if slow != "" {
		return api.NewClient(slow, nil), slow
	}

	return nil, ""
}

// CheckHealth gives a node one second to respond.
func CheckHealth(ctx context.Context, c *api.Client) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	return c.Healthy(ctx)
}

// StateDir returns the directory in which this user's programs keep their state.
func StateDir() (string, error) {
	if state := os.Getenv("XDG_STATE_HOME"); filepath.IsAbs(state) { // the XDG specification says to ignore relative paths
		return state, nil
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return "", fmt.Errorf("cannot find your home directory: %w", err)
	}
	return filepath.Join(home, ".local", "state"), nil
}

// DevDir returns the default directory of this user's development cluster for an installed orchctl.
func DevDir() (string, error) {
	state, err := StateDir()
	if err != nil {
		return "", fmt.Errorf("%w: choose a directory for the cluster with --dir", err)
	}
	return filepath.Join(state, "orch-dev"), nil
}

// devDirs returns the directories that may hold a development cluster: that of a clone in the
// current directory, and that of an installed orchctl.
func devDirs() []string {
	dirs := []string{"run"}
	if dir, err := DevDir(); err == nil {
		dirs = append(dirs, dir)
	}
	return dirs
}

// SameFile reports whether two paths refer to the same file.
func SameFile(a, b string) bool {
	x, err := os.Stat(a)
	if err != nil {
		return false
	}
	y, err := os.Stat(b)
	return err == nil && os.SameFile(x, y)
}

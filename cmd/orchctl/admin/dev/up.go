//go:build linux

package dev

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"
)

// up starts the nodes that are not running, joins them into a cluster, deploys acts, and waits
// until every node serves it.
func (d *devCluster) up(cmd *cobra.Command, opts devOptions) error {
	ctx, start := cmd.Context(), time.Now()
	if err := opts.validate(); err != nil {
		return err
	}

	lock, err := d.createAndLockDir()
	if err != nil {
		return err
	}
	defer lock.Close()

	if err := d.prepare(ctx, opts); err != nil {
		return err
	}

	acts, err := d.actsSpec()
	if err != nil {
		return err
	}
	if err := d.ensureImage(ctx, acts.Image); err != nil {
		return err
	}
	if err := d.startNodes(ctx, acts.Image); err != nil {
		return err
	}

	first, err := d.formCluster(ctx, acts.Image)
	if err != nil {
		return err
	}
	if err := d.waitForSharedVolumes(ctx, first); err != nil {
		return err
	}

	if err := d.deployActs(ctx, first, acts); err != nil {
		return err
	}

	for n := 1; n <= d.nodes; n++ {
		if err := d.waitUntilServing(ctx, n); err != nil {
			return err
		}
	}

	return d.printSummary(ctx, first, time.Since(start))
}

// startNodes starts the nodes that are not running.
func (d *devCluster) startNodes(ctx context.Context, image string) error {
	var members []int
	for n := 1; n <= d.nodes; n++ {
		if d.pids[n] != 0 {
			continue
		}
		if d.isMember(n) {
			members = append(members, n)
		}
		if err := d.startNode(n, image); err != nil {
			return err
		}
	}

	for _, n := range members {
		if err := d.restartIfRemoved(ctx, n, image); err != nil {
			return err
		}
	}

	return nil
}

// createAndLockDir creates the cluster's directory if necessary and locks it.
func (d *devCluster) createAndLockDir() (*os.File, error) {
	if len(d.socketPath(1)) > maxSocketPath {
		return nil, fmt.Errorf("--dir %q: the socket paths would exceed the Unix limit of %d bytes: choose a shorter path",
			d.dir, maxSocketPath)
	}
	if err := os.MkdirAll(d.dir, 0o700); err != nil {
		return nil, fmt.Errorf("%w: choose another directory for the cluster with --dir", err)
	}
	lock, err := d.lockDir()
	if err != nil {
		return nil, err
	}
	if err := lock.Chmod(0o700); err != nil {
		lock.Close()
		return nil, err
	}
	return lock, nil
}

// prepare chooses the cluster's settings and saves them for the next run.
func (d *devCluster) prepare(ctx context.Context, opts devOptions) error {
	if err := d.checkCompatible(opts); err != nil {
		return err
	}
	if err := d.chooseEngine(ctx, opts.engine); err != nil {
		return err
	}
	if err := d.writeSetting(engineFile, d.engine); err != nil { // written first, because it marks the directory as a cluster's
		return err
	}
	if d.nodes == 0 {
		if err := errors.Join(d.writeSetting(newFile, "true"), d.writeSetting(".gitignore", "*")); err != nil {
			return err
		}
	}
	if err := d.chooseAddresses(ctx, opts); err != nil {
		return err
	}

	if d.port != "80" {
		d.printNote("Port 80 is unavailable (in use, or not permitted), so the nodes listen on " + d.port + " instead.")
	}

	return errors.Join(d.writeSetting(networkFile, d.network), d.writeSetting(portFile, d.port))
}

// printNote tells the user about something that they may not expect.
func (d *devCluster) printNote(line string) {
	if d.Output != "json" {
		fmt.Fprintln(d.Stdout, line)
	}
}

// maxSocketPath is the maximum length of a Unix socket path, in bytes.
const maxSocketPath = 107

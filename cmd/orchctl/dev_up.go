package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"orch/fsm"
)

// up starts what does not run, makes one cluster of it with acts on it, and returns when
// every node serves.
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
	for n := 1; n <= d.nodes; n++ {
		if d.pids[n] == 0 {
			if err := d.startNode(n, acts.Image); err != nil {
				return err
			}
		}
	}
	first, err := d.formCluster(ctx, acts.Image)
	if err != nil {
		return err
	}
	if err := d.awaitSharedVolumes(ctx, first); err != nil {
		return err
	}
	err = d.deployActs(cmd, first, acts)
	if errors.Is(err, fsm.ErrRouteTaken) { // somebody has a service of his own here
		d.printNote("acts is not applied: " + err.Error())
		d.routesTaken, err = true, nil
	}
	if err != nil {
		return err
	}
	for n := 1; n <= d.nodes; n++ {
		if err := d.waitUntilServing(ctx, n); err != nil {
			return err
		}
	}
	return d.printSummary(ctx, first, time.Since(start))
}

// createAndLockDir makes the folder where there is none, and holds it.
func (d *devCluster) createAndLockDir() (*os.File, error) {
	if len(d.socketPath(1)) > maxSocketPath {
		return nil, fmt.Errorf("--dir %q: the sockets in it would have paths of more than %d bytes, which unix does not allow: choose a shorter one", d.dir, maxSocketPath)
	}
	if err := os.MkdirAll(d.dir, 0o700); err != nil {
		return nil, err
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

// prepare decides how the cluster is to be, and writes that down for the next time.
func (d *devCluster) prepare(ctx context.Context, opts devOptions) error {
	if err := d.checkCompatible(opts); err != nil {
		return err
	}
	if err := d.chooseEngine(ctx, opts.engine); err != nil {
		return err
	}
	if err := d.writeSetting(engineFile, d.engine); err != nil { // first: it says whose folder this is
		return err
	}
	if err := d.chooseAddresses(ctx, opts); err != nil {
		return err
	}
	if d.engine == engineProcess && opts.engine == "" {
		d.printNote("No Docker Engine answers this user here: containers run as plain processes (--engine process).")
	}
	if d.port != "80" {
		d.printNote("Port 80 is not to be had here (in use, or not allowed): the nodes listen on " + d.port + " instead.")
	}
	return errors.Join(d.writeSetting(networkFile, d.network), d.writeSetting(portFile, d.port))
}

// printNote tells people something that they may not expect.
func (d *devCluster) printNote(line string) {
	if d.output != "json" {
		fmt.Fprintln(d.stdout, line)
	}
}

// maxSocketPath is the longest path of a unix socket, in bytes.
const maxSocketPath = 107

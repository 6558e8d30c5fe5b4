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
func (d *devCluster) up(cmd *cobra.Command, asked devOrder) error {
	ctx, began := cmd.Context(), time.Now()
	if err := asked.validate(); err != nil {
		return err
	}
	held, err := d.begin()
	if err != nil {
		return err
	}
	defer held.Close()
	if err := d.prepare(ctx, asked); err != nil {
		return err
	}
	acts, err := d.service()
	if err != nil {
		return err
	}
	if err := d.haveImage(ctx, acts.Image); err != nil {
		return err
	}
	for n := 1; n <= d.nodes; n++ {
		if d.pids[n] == 0 {
			if err := d.start(n, acts.Image); err != nil {
				return err
			}
		}
	}
	first, err := d.gather(ctx, acts.Image)
	if err != nil {
		return err
	}
	if err := d.awaitSharedVolumes(ctx, first); err != nil {
		return err
	}
	err = d.runActs(cmd, first, acts)
	if errors.Is(err, fsm.ErrRouteTaken) { // somebody has a service of his own here
		d.note("acts is not applied: " + err.Error())
		d.others, err = true, nil
	}
	if err != nil {
		return err
	}
	for n := 1; n <= d.nodes; n++ {
		if err := d.serves(ctx, n); err != nil {
			return err
		}
	}
	return d.tell(ctx, first, time.Since(began))
}

// begin makes the folder where there is none, and holds it.
func (d *devCluster) begin() (*os.File, error) {
	if len(d.socket(1)) > maxSocket {
		return nil, fmt.Errorf("--dir %q: the sockets in it would have paths of more than %d bytes, which unix does not allow: choose a shorter one", d.dir, maxSocket)
	}
	if err := os.MkdirAll(d.dir, 0o700); err != nil {
		return nil, err
	}
	held, err := d.hold()
	if err != nil {
		return nil, err
	}
	if err := held.Chmod(0o700); err != nil {
		held.Close()
		return nil, err
	}
	return held, nil
}

// prepare decides how the cluster is to be, and writes that down for the next time.
func (d *devCluster) prepare(ctx context.Context, asked devOrder) error {
	if err := d.agrees(asked); err != nil {
		return err
	}
	if err := d.chooseEngine(ctx, asked.engine); err != nil {
		return err
	}
	if err := d.keep(engineFile, d.engine); err != nil { // first: it says whose folder this is
		return err
	}
	if err := d.settle(ctx, asked); err != nil {
		return err
	}
	if d.engine == engineProcess && asked.engine == "" {
		d.note("No Docker Engine answers this user here: containers run as plain processes (--engine process).")
	}
	if d.port != "80" {
		d.note("Port 80 is not to be had here (in use, or not allowed): the nodes listen on " + d.port + " instead.")
	}
	return errors.Join(d.keep(networkFile, d.network), d.keep(portFile, d.port))
}

// note tells people something that they may not expect.
func (d *devCluster) note(line string) {
	if d.output != "json" {
		fmt.Fprintln(d.stdout, line)
	}
}

// maxSocket is the longest path of a unix socket, in bytes.
const maxSocket = 107

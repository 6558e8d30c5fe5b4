//go:build linux

package dev

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/fsm"
)

// withNode calls f with a client for node n.
func (d *devCluster) withNode(ctx context.Context, n int, f func(context.Context, *api.Client) error) error {
	ctx, cancel := context.WithTimeout(ctx, d.Timeout)
	defer cancel()
	c := api.NewClient(d.socketPath(n), nil)
	defer c.Close()
	return f(ctx, c)
}

// waitForAPI waits until a node's API responds. If the node exits, the end of its log is printed.
func (d *devCluster) waitForAPI(ctx context.Context, n int) error {
	return d.waitForNode(ctx, n, fmt.Sprintf("node n%d is not responding", n), "did not start",
		func() error { return d.withNode(ctx, n, cli.CheckHealth) })
}

var errProcessExited = errors.New("the process exited")

// waitForNode retries f until it succeeds, the timeout elapses or the node exits.
func (d *devCluster) waitForNode(ctx context.Context, n int, timeoutMessage, exitMessage string, f func() error) error {
	var exitErr error
	done := await.StepNamed(d.Session, timeoutMessage)
	err := retryFor(ctx, d.Timeout, func() error {
		err := f()
		if err != nil && !d.isRunning(n) {
			exitErr = errProcessExited
			return nil
		}
		return err
	})
	done()

	switch {
	case exitErr != nil:
		d.printLogTail(n)
		return fmt.Errorf("node n%d %s: see the reason above and the full log in %s; run '%s' to retry",
			n, exitMessage, d.logPath(n), d.upCommand)
	case err != nil:
		return fmt.Errorf("%s: %w: see %s", timeoutMessage, err, d.logPath(n))
	}

	return nil
}

// waitForSharedVolumes waits until the nodes have found out that they share their volume directory.
// Before that, all containers of acts would be placed on one node.
func (d *devCluster) waitForSharedVolumes(ctx context.Context, n int) error {
	return d.waitForNode(ctx, n, "the nodes have not detected their shared volume directory", "exited", func() error {
		return d.withNode(ctx, n, func(ctx context.Context, c *api.Client) error {
			s, err := c.Status(ctx)
			if err != nil || s.Upgrade.Level < fsm.VolumeLevel {
				return err
			}
			return checkSharedVolumes(s.Nodes, d.nodes)
		})
	})
}

// checkSharedVolumes returns an error unless every pair of the nodes n1 to nCOUNT shares its
// volumes.
func checkSharedVolumes(nodes []api.NodeInfo, count int) error {
	shared := map[string][]string{}
	for _, node := range nodes {
		shared[node.ID] = node.SharesVolumes
	}
	for a := 1; a < count; a++ {
		for b := a + 1; b <= count; b++ {
			if !slices.Contains(shared[fmt.Sprintf("n%d", a)], fmt.Sprintf("n%d", b)) {
				return fmt.Errorf("n%d does not share it with n%d", a, b)
			}
		}
	}
	return nil
}

// printLogTail prints the last lines of a node's log.
func (d *devCluster) printLogTail(n int) {
	log, err := os.ReadFile(d.logPath(n))
	if err != nil {
		return
	}
	lines := bytes.SplitAfter(log, []byte("\n"))
	d.Stderr.Write(bytes.Join(lines[max(0, len(lines)-6):], nil)) // five lines: the last element is empty
}

// waitUntilServing waits until a node responds with 200 on its public port.
func (d *devCluster) waitUntilServing(ctx context.Context, n int) error {
	direct := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: time.Second}
	url := d.url(n)
	if d.withoutActs {
		url += "-/alive"
	}

	err := d.waitForNode(ctx, n, url+" did not respond with 200", "exited", func() error {
		q, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
		if err != nil {
			return err
		}

		r, err := direct.Do(q)
		if err != nil {
			return err
		}
		defer r.Body.Close()

		if r.StatusCode != http.StatusOK {
			return errors.New(r.Status)
		}
		return nil
	})
	if err != nil {
		d.printDiagnostics(ctx, n)
	}

	return err
}

// printDiagnostics prints the containers and problems as seen by a node that is not serving.
func (d *devCluster) printDiagnostics(ctx context.Context, n int) {
	d.withNode(ctx, n, func(ctx context.Context, c *api.Client) error {
		s, err := c.Status(ctx)
		if err != nil {
			return err
		}
		rows, err := c.PS(ctx)
		diagnostics := &cli.Session{Stdout: d.Stderr}
		diagnostics.Print(nil, func(w io.Writer) { cli.ContainerTable(w, rows, cli.Narrow) })
		for _, problem := range cli.StatusProblems(s) {
			fmt.Fprintln(d.Stderr, problem)
		}
		return err
	})
}

//go:build linux

package dev

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"golang.org/x/sync/errgroup"

	"orch/agent/cluster/datadir"
	"orch/agent/runner/engine/docker"
)

// down stops every process and removes every container, file and image of the cluster, even if up
// did not finish.
func (d *devCluster) down(ctx context.Context) error {
	lock, err := d.lockDir()
	if err != nil {
		return err
	}
	if lock == nil {
		return d.PrintResult(map[string]bool{"removed": false}, "There is no cluster in %s.%s",
			displayPath(d.dir), d.cloneClusterHint())
	}
	defer lock.Close()

	for n := 1; n <= d.nodes; n++ {
		if err := d.stopNode(ctx, n); err != nil {
			return err
		}
	}

	withRetryAdvice := func(err error) error {
		return fmt.Errorf("%w; %s was kept so that you can retry '%s'", err, d.dir, d.downCommand)
	}

	var purging errgroup.Group
	for n := 1; n <= d.nodes; n++ {
		purging.Go(func() error { return d.purgeContainers(ctx, n) })
	}

	if err := purging.Wait(); err != nil {
		return withRetryAdvice(err)
	}
	if err := d.removeImages(ctx); err != nil {
		return withRetryAdvice(err)
	}
	if err := removeContainerFiles(ctx, d.dir); err != nil {
		return withRetryAdvice(err)
	}

	return d.PrintResult(map[string]bool{"removed": true}, "Stopped and removed the cluster in %s.", displayPath(d.dir))
}

// cloneClusterHint names the cluster of 'make up', which a command outside the clone leaves alone.
func (d *devCluster) cloneClusterHint() string {
	if d.cloneDir == "" {
		return ""
	}
	if _, err := os.Stat(filepath.Join(d.cloneDir, engineFile)); err != nil {
		return ""
	}
	return fmt.Sprintf(" To remove that of the clone, run '%s --dir %s'.", d.downCommand, d.cloneDir)
}

// purgeContainers removes a node's containers, including those from its earlier clusters.
func (d *devCluster) purgeContainers(ctx context.Context, n int) error {
	data, err := filepath.Abs(d.dataDir(n))
	if err != nil {
		return err
	}

	identities, err := filepath.Glob(filepath.Join(data, "left-*", "node.json"))
	if err != nil {
		return err
	}

	if d.isMember(n) {
		identities = append(identities, filepath.Join(data, "node.json"))
	}

	for _, identity := range identities {
		var output []byte
		err := retryFor(ctx, processExitTimeout, func() (err error) { // a node that was just killed may still hold the lock on its directory
			_ = removeContainerFiles(ctx, filepath.Join(data, datadir.FilesDir)) // purge reports what is left
			output, err = exec.CommandContext(ctx, d.orchd, "purge", "--data-dir="+filepath.Dir(identity), "--engine="+d.engine,
				"--process-image=acts="+d.acts).CombinedOutput()
			return err
		})
		if err != nil {
			return fmt.Errorf("cannot remove the containers of node n%d: %s", n, strings.TrimSpace(string(output)))
		}
	}

	return nil
}

// removeContainerFiles removes a directory in which files may belong to the users of containers.
func removeContainerFiles(ctx context.Context, dir string) error {
	e, err := docker.New("")
	if err != nil { // the process engine does not need Docker
		return os.RemoveAll(dir)
	}
	defer e.Close()
	return e.RemoveAll(ctx, dir)
}

// removeImages removes the images that were built for this cluster. An image that another cluster's
// container uses is kept.
func (d *devCluster) removeImages(ctx context.Context) error {
	names := strings.Fields(d.readSetting(imageFile))
	if len(names) == 0 {
		return nil
	}
	e, err := docker.New("")
	if err != nil {
		return err
	}
	defer e.Close()
	for _, name := range names {
		if err := e.Untag(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

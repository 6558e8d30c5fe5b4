package docker

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"path"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/prometheus/procfs"

	"orch/agent/runner/engine"
)

// LocateFiles returns where the host has the files that a container writes. With the containerd image store, the
// layer is known only while the container runs.
func (d *Engine) LocateFiles(ctx context.Context, id string) (engine.FileLocations, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()

	if err := d.connect(ctx); err != nil {
		return engine.FileLocations{}, err
	}
	c, err := d.inspectOrList(ctx, id)
	if err != nil {
		return engine.FileLocations{}, fmt.Errorf("inspect %.64s: %w", id, classify(err))
	}

	found := engine.FileLocations{Layer: c.GraphDriver.Data["UpperDir"], Binds: map[string]string{}}
	found.Created, _ = time.Parse(time.RFC3339Nano, c.Created)
	for _, m := range c.Mounts {
		found.Binds[withoutLinks(m.Destination)] = m.Source
	}
	if c.State == nil {
		return found, nil
	}

	found.Started, _ = time.Parse(time.RFC3339Nano, c.State.StartedAt)
	found.Finished, _ = time.Parse(time.RFC3339Nano, c.State.FinishedAt)
	if found.Layer == "" && c.State.Running {
		found.Layer = d.mountedLayer(ctx, id)
	}
	return found, nil
}

// mountedLayer returns the upper directory of a running container's root file system, or "".
func (d *Engine) mountedLayer(ctx context.Context, id string) string {
	process, visible := d.findMainProcess(ctx, id)
	if !visible || process.isSandboxed {
		return ""
	}

	mounts, _ := procfs.GetProcMounts(process.pid) // without them, the layer is unknown
	for _, m := range mounts {
		if m.MountPoint == "/" && path.IsAbs(m.SuperOptions["upperdir"]) {
			return m.SuperOptions["upperdir"]
		}
	}
	return ""
}

// ChangedPaths calls visit for each file and directory that a container has added or changed outside its mounts, until
// visit returns an error. The engine compares all files with the image's, which takes long in a large one.
func (d *Engine) ChangedPaths(ctx context.Context, id string, visit func(path string) error) error {
	body, err := d.requestChanges(ctx, id)
	if err != nil {
		return fmt.Errorf("list the changes of %.12s: %w", id, err)
	}
	defer body.Close()

	changes := json.NewDecoder(body)
	if _, err := changes.Token(); err != nil { // the start of an array, or null
		return fmt.Errorf("read the changes of %.12s: %w", id, err)
	}
	for changes.More() {
		var change container.FilesystemChange
		if err := changes.Decode(&change); err != nil {
			return fmt.Errorf("read the changes of %.12s: %w", id, err)
		}
		if change.Kind == container.ChangeDelete {
			continue
		}
		if err := visit(change.Path); err != nil {
			return err
		}
	}
	return ctx.Err() // More hides it
}

// requestChanges bypasses the client library, which would hold the whole list in memory.
func (d *Engine) requestChanges(ctx context.Context, id string) (io.ReadCloser, error) {
	if err := d.connect(ctx); err != nil {
		return nil, err
	}

	address := fmt.Sprintf("http://docker/v%s/containers/%s/changes", d.api().ClientVersion(), url.PathEscape(id))
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}

	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return d.api().Dialer()(ctx) }
	response, err := (&http.Transport{DialContext: dial, DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return nil, err
	}
	if response.StatusCode != http.StatusOK {
		response.Body.Close()
		return nil, fmt.Errorf("the engine responded with %s", response.Status)
	}
	return response.Body, nil
}

// StatPath describes a path in a container. It returns engine.ErrNotFound if either does not exist.
func (d *Engine) StatPath(ctx context.Context, id, path string) (engine.PathInfo, error) {
	stat, err := d.api().ContainerStatPath(ctx, id, path)
	if err != nil {
		return engine.PathInfo{}, fmt.Errorf("stat a file of %.12s: %w", id, classify(err))
	}
	return engine.PathInfo{Mode: stat.Mode, Size: stat.Size, Modified: stat.Mtime}, nil
}

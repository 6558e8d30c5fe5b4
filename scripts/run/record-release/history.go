package main

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
	"orch/scripts/testkit/testcluster"
)

// The specs have only keys that the first release knows.
const (
	gallerySpec = `name: gallery
image: site
command: [site]
routes: [/gallery]
env: {DATA: /data, VERSION: %s}
secret_env: {PASSWORD: recorded-secret}
volumes: [{name: photos, target: /data}]
health: {failures: 10}
scale: {max: 1}
`
	removedSpec = "name: removed\nimage: site\ncommand: [site]\nroutes: [/removed]\nport_base: 8100\nscale: {max: 1}\n"

	shopProject = `name: shop
services:
  web:
    image: site
    command: [site]
    environment: {DATA: /data, VERSION: compose, PASSWORD: "${PASSWORD:-recorded-default}"}
    expose: [8000]
    volumes: ["uploads:/data"]
    x-orch: {routes: [/shop], health: {path: /, failures: 10}}
volumes: {uploads: }
`
)

// history drives the first node of a cluster.
type history struct {
	ctx     context.Context
	cluster *testcluster.Cluster
	node    *testcluster.Node
}

// makeHistory uses a cluster, kills its first node, and returns the state that this node had.
func makeHistory(ctx context.Context, cluster *testcluster.Cluster) ([]byte, error) {
	h := history{ctx, cluster, cluster.Nodes[0]}
	for _, step := range []func() error{
		func() error { return h.node.Start(ctx) },
		func() error { return h.ctl("init") },
		func() error { return h.ctl("grant", "ann", "--role", "read") },
		func() error { return h.apply("removed", removedSpec) },
		func() error { return h.apply("gallery", fmt.Sprintf(gallerySpec, "one")) },
		func() error { return h.upload("/gallery", "one recorded-secret ") },
		h.writeSnapshot,
		func() error { return h.apply("gallery", fmt.Sprintf(gallerySpec, "two")) },
		func() error { return h.awaitResponse("/gallery", "two recorded-secret a photo") },
		h.removeService,
		h.deployProject,
	} {
		if err := step(); err != nil {
			return nil, err
		}
	}

	defer h.node.Kill()
	return h.settledState()
}

func (h history) ctl(args ...string) error {
	_, err := h.node.Ctl(h.ctx, args...)
	return err
}

func (h history) apply(name, spec string) error {
	path, err := h.cluster.WriteSpec(name, spec)
	if err != nil {
		return err
	}
	return h.ctl("apply", "--yes", "--wait", "0", "-f", path)
}

// writeSnapshot recovers the cluster from the loss of a second node. Raft itself would write a snapshot only after
// thousands of commands.
func (h history) writeSnapshot() error {
	second := h.cluster.Nodes[1]
	if err := second.Start(h.ctx); err != nil {
		return err
	}
	if _, err := second.Join(h.ctx, h.node); err != nil {
		return err
	}

	second.Kill()
	return h.poll(func() error {
		if status, err := h.node.Status(h.ctx); err != nil || status.Leader != "" {
			return errors.Join(err, errors.New("the cluster still has a leader"))
		}
		return h.ctl("recover", "--yes")
	})
}

func (h history) removeService() error {
	_, state, err := h.state()
	if err != nil {
		return err
	}

	if state.AtLevel() == 1 { // the first release does not ask
		return h.ctl("delete", "removed")
	}
	return h.ctl("delete", "--yes", "removed")
}

func (h history) deployProject() error {
	_, state, err := h.state()
	if err != nil || state.AtLevel() < appspec.ComposeLevel {
		return err
	}

	if err := h.apply("compose", shopProject); err != nil {
		return err
	}
	return h.upload("/shop", "compose recorded-default ")
}

// upload waits for a service's response, and then writes a file into its volume.
func (h history) upload(path, response string) error {
	if err := h.awaitResponse(path, response); err != nil {
		return err
	}
	if _, err := h.request(http.MethodPut, path, "a photo"); err != nil {
		return err
	}
	return h.awaitResponse(path, response+"a photo")
}

func (h history) awaitResponse(path, want string) error {
	return h.poll(func() error {
		got, err := h.request(http.MethodGet, path, "")
		if err != nil || got == want {
			return err
		}
		return fmt.Errorf("%s responds with %q, want %q", path, got, want)
	})
}

func (h history) request(method, path, body string) (string, error) {
	req, err := http.NewRequestWithContext(h.ctx, method, h.node.URL(path), strings.NewReader(body))
	if err != nil {
		return "", err
	}
	resp, err := h.cluster.HTTP.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()

	text, err := io.ReadAll(resp.Body)
	return string(text), err
}

func (h history) poll(check func() error) error { return testcluster.Poll(h.ctx, time.Second, check) }

// settledState returns the state once the rollouts have ended, and it has stayed the same for a second.
func (h history) settledState() ([]byte, error) {
	var encoded []byte
	err := h.poll(func() error {
		next, state, err := h.state()
		if err != nil {
			return err
		}

		changed := !bytes.Equal(next, encoded)
		encoded = next
		for _, s := range state.Services {
			changed = changed || s.Removing || s.Newest().Outcome == fsm.Rolling
		}
		if changed {
			return errors.New("the state is still changing")
		}
		return nil
	})
	return encoded, err
}

// state returns the node's state, also as its release encodes it.
func (h history) state() ([]byte, *fsm.State, error) {
	file, err := h.node.Open(h.ctx, "/v1/snapshot")
	if err != nil {
		return nil, nil, err
	}
	defer file.Close()

	for archive := tar.NewReader(file); ; {
		header, err := archive.Next()
		if err != nil {
			return nil, nil, fmt.Errorf("find state.bin in the snapshot file: %w", err)
		}
		if header.Name != "state.bin" {
			continue
		}

		encoded, err := io.ReadAll(archive)
		if err != nil {
			return nil, nil, err
		}
		state, err := fsm.ReadSnapshot(bytes.NewReader(encoded))
		return encoded, state, err
	}
}

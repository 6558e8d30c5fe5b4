// Package testcluster runs clusters of the real binaries on loopback, for end-to-end tests and
// benchmarks. Each node is an orchd process with its own address, and containers are real.
//
// It removes everything that it started, identified by process and by cluster ID, and never touches
// other processes or containers.
package testcluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"orch/scripts/testkit/testutil"
)

// Cluster is a set of nodes on loopback.
type Cluster struct {
	Binaries *Binaries
	Dir      string
	Nodes    []*Node
	// HTTP is a client with keep-alive connections for requests to this cluster.
	HTTP *http.Client
}

// New configures n nodes on a loopback network that no other cluster on this machine uses
// (127.X.Y.1 to 127.X.Y.n, with random X and Y). It starts nothing.
func New(b *Binaries, dir string, n int) *Cluster {
	c := &Cluster{Binaries: b, Dir: dir, HTTP: &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{MaxIdleConnsPerHost: 256}}}
	net := testutil.ReserveNetwork()
	for i := 1; i <= n; i++ {
		AddNode(c, fmt.Sprintf("n%d", i), fmt.Sprintf("%s.%d", net, i))
	}
	return c
}

// AddNode configures another node. ip must be in the cluster's network.
func AddNode(c *Cluster, id, ip string) *Node {
	n := &Node{ID: id, IP: ip, cluster: c, Dir: filepath.Join(c.Dir, id)}
	n.Socket = filepath.Join(n.Dir, "s")
	c.Nodes = append(c.Nodes, n)
	return n
}

// Up starts every node, initializes the cluster on the first, joins the others concurrently, and
// applies a spec file.
func (c *Cluster) Up(ctx context.Context, spec string) error {
	var starting errgroup.Group
	for _, n := range c.Nodes {
		starting.Go(func() error { return n.Start(ctx) })
	}
	if err := starting.Wait(); err != nil {
		return err
	}
	if len(c.Nodes) == 0 {
		return nil
	}
	if _, err := c.Nodes[0].Ctl(ctx, "init"); err != nil {
		return err
	}
	var joining errgroup.Group
	for _, n := range c.Nodes[1:] {
		joining.Go(func() error {
			_, err := n.Join(ctx, c.Nodes[0])
			return err
		})
	}
	if err := joining.Wait(); err != nil || spec == "" {
		return err
	}
	_, err := c.Nodes[0].Ctl(ctx, "apply", "--yes", "--wait", "0", "-f", spec)
	return err
}

// imageWord does not match within a name such as ACTS_STRICT_IMAGES.
var imageWord = regexp.MustCompile(`\bIMAGE\b`)

// WriteSpec writes a spec file, with IMAGE replaced by the built image, and returns its path.
func (c *Cluster) WriteSpec(name, yaml string) (string, error) {
	path := filepath.Join(c.Dir, name+".yaml")
	return path, os.WriteFile(path, []byte(imageWord.ReplaceAllLiteralString(yaml, c.Binaries.Image)), 0o600)
}

// Leader polls the nodes until one of them reports a leader that is running.
func (c *Cluster) Leader(ctx context.Context) (*Node, error) {
	var leader *Node
	err := Poll(ctx, 20*time.Millisecond, func() error {
		for _, n := range c.Nodes {
			s, err := n.Status(ctx)
			if err != nil {
				continue
			}
			for _, l := range c.Nodes {
				if l.ID == s.Leader && l.Running() {
					leader = l
					return nil
				}
			}
		}
		return errors.New("no running node reports a running leader")
	})
	return leader, err
}

// Down kills every node and removes every container and volume of the cluster.
func (c *Cluster) Down() error {
	for _, n := range c.Nodes {
		n.Kill()
	}
	var purging sync.WaitGroup
	errs := make([]error, len(c.Nodes))
	for i, n := range c.Nodes {
		purging.Go(func() { errs[i] = n.Purge() })
	}
	purging.Wait()
	for _, n := range c.Nodes {
		for _, release := range n.reservations {
			release()
		}
	}
	c.HTTP.CloseIdleConnections()
	return errors.Join(errs...)
}

// Purge removes a node's resources, including those from clusters that it has left.
func (n *Node) Purge() error {
	data := filepath.Join(n.Dir, "data")
	oldDirs, err := filepath.Glob(filepath.Join(data, "left-*"))
	for _, dir := range append(oldDirs, data) {
		if _, err := os.Stat(filepath.Join(dir, "node.json")); err != nil {
			continue
		}
		args := append([]string{"purge"}, n.args()...)
		cmd := exec.Command(filepath.Join(n.cluster.Binaries.Dir, "orchd"), append(args, "--data-dir="+dir)...)
		cmd.Env = n.env()
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // a second Ctrl-C must not end the cleanup
		out, purgeErr := cmd.CombinedOutput()
		if purgeErr != nil {
			err = errors.Join(err, fmt.Errorf("purge %s: %w\n%s", n.ID, purgeErr, out))
		}
	}
	return err
}

// Docker runs the docker command, for example to inject a fault.
func Docker(ctx context.Context, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, "docker", args...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("docker %s: %w: %s", strings.Join(args, " "), err, bytes.TrimSpace(out))
	}
	return strings.TrimSpace(WithoutSlowRequests(string(out))), nil // exec may run orchctl
}

// ContainerID returns the ID of a row's container, which it finds by the published address.
func ContainerID(ctx context.Context, r Row) (string, error) {
	out, err := Docker(ctx, "ps", "--no-trunc", "--filter", "label=orch.service="+r.Service, "--format", "{{.ID}} {{.Ports}}")
	if err != nil {
		return "", err
	}
	for line := range strings.Lines(out) {
		if id, ports, _ := strings.Cut(line, " "); strings.Contains(ports, r.Addr+"->") {
			return id, nil
		}
	}
	return "", fmt.Errorf("no container is published on %s; docker ps printed:\n%s", r.Addr, out)
}

func discardBody(r io.ReadCloser) {
	io.Copy(io.Discard, io.LimitReader(r, 1<<20))
	r.Close()
}

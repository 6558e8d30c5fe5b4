package docker

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/system"
)

const (
	// expiringLeases selects the leases of loads and pulls. Those of containers and of the build cache do not expire.
	expiringLeases = `labels."containerd.io/gc.expire"`

	systemContainerdSocket = "/run/containerd/containerd.sock"
	// dockerContainerdSocket belongs to the containerd that dockerd starts if the host runs none.
	dockerContainerdSocket = "/run/docker/containerd/containerd.sock"
	dockerNamespace        = "moby"
)

// removeTransferLeases ends the leases that transfers have taken since that time. The lease of one that was
// interrupted would keep its layers for up to a day.
func (d *Engine) removeTransferLeases(ctx context.Context, info *system.ContainerdInfo, since time.Time) error {
	ctr, err := findContainerd(info, d.api().DaemonHost())
	if err != nil {
		return err
	}
	table, err := ctr.run(ctx, "leases", "list", expiringLeases)
	if err != nil {
		return err
	}
	// Deleting a lease with --sync collects the garbage. With one of our own, that also happens if the transfer
	// has ended its leases, and containerd has not collected since.
	own, err := ctr.run(ctx, "leases", "create")
	if err != nil {
		return err
	}
	ids := append(leasesSince(table, since), strings.TrimSpace(own))
	_, err = ctr.run(ctx, append([]string{"leases", "delete", "--sync"}, ids...)...)
	return err
}

// leasesSince reads the output of 'ctr leases list', whose first columns are the ID and the time of creation.
func leasesSince(table string, since time.Time) (ids []string) {
	for line := range strings.Lines(table) {
		columns := strings.Fields(line)
		if len(columns) < 2 {
			continue
		}
		created, err := time.Parse(time.RFC3339, columns[1])
		if err == nil && !created.Before(since.Truncate(time.Second)) {
			ids = append(ids, columns[0])
		}
	}
	return ids
}

// ctrClient runs ctr, which is installed with containerd.
type ctrClient struct{ socket, namespace string }

// findContainerd locates the containerd of the engine at host. Docker reports it only since release 27, and
// the usual sockets are right only for the machine's own engine.
func findContainerd(info *system.ContainerdInfo, host string) (ctrClient, error) {
	switch {
	case !strings.HasPrefix(host, "unix://"):
		return ctrClient{}, fmt.Errorf("the engine at %s may be on another machine", host)
	case info != nil && info.Address != "":
		return ctrClient{info.Address, info.Namespaces.Containers}, nil
	case !slices.Contains([]string{"unix:///var/run/docker.sock", "unix:///run/docker.sock"}, host):
		return ctrClient{}, fmt.Errorf("the engine at %s does not report its containerd; Docker 27 and later do", host)
	case !isMissing(dockerContainerdSocket):
		return ctrClient{dockerContainerdSocket, dockerNamespace}, nil
	}
	return ctrClient{systemContainerdSocket, dockerNamespace}, nil
}

func (c ctrClient) run(ctx context.Context, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, "ctr", append([]string{"--address", c.socket, "--namespace", c.namespace}, args...)...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("ctr %s: %w: %s", strings.Join(args, " "), err, bytes.TrimSpace(stderr.Bytes()))
	}
	return string(out), nil
}

package chaos

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"orch/scripts/test/chaos/observed"
	"orch/scripts/test/machines"
	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// The services under test. Clients send requests to serviceName, and operators update the spec of
// ledgerName, whose revisions record their writes.
const (
	serviceName = "chaos"
	ledgerName  = "ledger"
	serviceHost = "chaos.example.com"
)

const serviceSpec = `name: chaos
image: acts:latest
user: "10001:10001"
hosts: [chaos.example.com]
port_base: 8200
env: {ACTS_DATA: /tmp, RELEASE: "1"}
scale: {min: 3, max: 20, requests_per_container: 1000000}
rollout: {steady: 1s, healthy_within: 2m}
debug_headers: true
expose_internal: true
`

// Harness is a lab that has been prepared for running cases.
type Harness struct {
	*machines.Lab
	root string // source tree
	dir  string // directory for built binaries
}

// Prepare deploys the services under test. The lab's machines must already form a cluster and have
// the acts image. dir holds binaries and must exist until the last case has run.
func Prepare(ctx context.Context, l *machines.Lab, root, dir string) (*Harness, error) {
	h := &Harness{Lab: l, root: root, dir: dir}
	if err := h.build(ctx, "./scripts/test/chaos/chaostool"); err != nil {
		return nil, err
	}
	if err := h.installTool(ctx, l.Client); err != nil {
		return nil, err
	}
	for _, m := range l.Machines {
		if err := h.installTool(ctx, m.Name); err != nil {
			return nil, err
		}
	}
	for _, text := range []string{serviceSpec, observed.LedgerSpec("the first")} {
		if _, err := l.Machines[0].Exec(ctx, "orchctl apply --yes --wait 5m -f - <<'END'\n"+text+"END"); err != nil {
			return nil, err
		}
	}
	return h, nil
}

func (h *Harness) build(ctx context.Context, args ...string) error {
	goroot, err := linkGoRoot(ctx, h.dir)
	if err != nil {
		return err
	}

	args = append([]string{"build", "-ldflags", "-s -w", "-o", h.dir}, args...)
	cmd := exec.CommandContext(ctx, filepath.Join(goroot, "bin/go"), args...)
	cmd.Dir = h.root
	cmd.Env = append(testutil.StaticBuildEnv(), "GOROOT="+goroot)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return nil
}

// copyBinary copies a built binary into a container.
func (h *Harness) copyBinary(ctx context.Context, binary, container, path string) error {
	return machines.CopyFile(ctx, filepath.Join(h.dir, binary), container, path)
}

// installTool installs chaostool in a container.
func (h *Harness) installTool(ctx context.Context, container string) error {
	return h.copyBinary(ctx, "chaostool", container, "/usr/local/bin/chaostool")
}

// clusterStatus is the part of `orchctl status -o json` that the harness reads.
type clusterStatus struct {
	Quorum   bool
	Nodes    []nodeStatus
	Impaired []observed.Impairment
	Services []struct {
		Name             string
		Desired, Healthy int
		Rollout          *struct{ Outcome string }
	}
}

type nodeStatus struct{ ID, Role, Status string }

func readStatus(ctx context.Context, m *machines.Machine) (s clusterStatus, err error) {
	out, err := m.Exec(ctx, "orchctl status -o json")
	if err == nil {
		err = json.Unmarshal([]byte(out), &s)
	}
	s.Nodes = slices.DeleteFunc(s.Nodes, func(n nodeStatus) bool { return n.Status == "left" })
	return s, err
}

// checkHealthy returns an error that lists everything that is wrong with the cluster.
func (s clusterStatus) checkHealthy(nodes int) error {
	var problems []string
	if !s.Quorum {
		problems = append(problems, "no quorum")
	}
	if len(s.Nodes) != nodes {
		problems = append(problems, fmt.Sprintf("%d nodes", len(s.Nodes)))
	}
	for _, n := range s.Nodes {
		if n.Status != "alive" || n.Role == "nonvoter" {
			problems = append(problems, strings.Join([]string{n.ID, n.Status, n.Role}, " "))
		}
	}
	for _, i := range s.Impaired {
		if namesNode(i) {
			problems = append(problems, i.Reason)
		}
	}
	for _, v := range s.Services {
		if v.Desired != v.Healthy {
			problems = append(problems, fmt.Sprintf("%d of %d containers of %s are healthy", v.Healthy, v.Desired, v.Name))
		}
		if v.Rollout != nil && v.Rollout.Outcome == "rolling" {
			problems = append(problems, v.Name+" is being rolled out")
		}
	}
	if problems != nil {
		return errors.New(strings.Join(problems, ", "))
	}
	return nil
}

// waitHealthy waits until every machine reports a healthy cluster.
func (h *Harness) waitHealthy(ctx context.Context, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return testcluster.Poll(ctx, time.Second, func() error {
		for _, m := range h.Machines {
			s, err := readStatus(ctx, m)
			if err == nil {
				err = s.checkHealthy(len(h.Machines))
			}
			if err != nil {
				return fmt.Errorf("%s: %w", m.Instance, err)
			}
		}
		return nil
	})
}

// waitReady waits until the cluster is healthy and each machine runs one container of the service.
// Rebalancing after a lost machine is slow.
func (h *Harness) waitReady(ctx context.Context) error {
	for _, m := range h.Machines {
		if err := shellAction(retryCommand("[ $(orchctl ps | grep -c '^"+serviceName+"/') = 3 -a -n \""+oneContainer+"\" ]"))(m, ctx); err != nil {
			return fmt.Errorf("expected one container on each machine: %w", err)
		}
	}
	return h.waitHealthy(ctx, readyTimeout)
}

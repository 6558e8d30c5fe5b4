// Package chaos injects the faults of 'orchctl chaos', and refuses one that the cluster cannot
// tolerate.
package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"syscall"
	"time"

	"orch/agent/api"
	"orch/agent/cluster"
	"orch/agent/cluster/datadir"
	"orch/agent/host/handover"
	"orch/agent/host/systemd"
	"orch/agent/lib/backoff"
	"orch/agent/runner"
	"orch/agent/runner/engine"
	"orch/fsm"
)

// Injector injects faults for 'orchctl chaos'. It writes nothing to the Raft log: the cluster
// must detect them like real faults.
type Injector struct {
	Self     string
	Identity *datadir.IdentityStore
	Views    *cluster.Views
	Peers    *cluster.Peers
	Quorum   *cluster.Quorum
	Engine   interface {
		Pause(ctx context.Context, id string) error
		Resume(ctx context.Context, id string) error
		Crash(ctx context.Context, id string) error
	}
	Logger *slog.Logger
}

const (
	// selfKillDelay leaves time to send the response before this process kills itself.
	selfKillDelay = 50 * time.Millisecond
	// newLeaderTimeout bounds the wait until this node sees a leadership transfer.
	newLeaderTimeout = 2 * time.Second
	// resumeTimeout bounds resuming a paused container.
	resumeTimeout = 10 * time.Second
)

// Chaos injects a fault. The node that receives the request runs the safety checks and forwards it
// to the target node.
func (i *Injector) Chaos(ctx context.Context, req api.ChaosRequest, by string) (t api.ChaosTarget, err error) {
	if req.Local {
		return t, i.injectLocally(ctx, req)
	}

	t, err = i.chooseTarget(ctx, req)
	if err != nil {
		return t, err
	}

	if !req.DryRun {
		i.Logger.Warn("injecting a fault", "fault", string(req.Fault), "by", by, "owner", t.Node, "service", t.Service, "number", t.Number)
	}

	if t.From != "" && !req.DryRun {
		if err := i.transferLeadership(ctx, t.Node); err != nil {
			return t, err
		}
	}

	req.Local = true
	req.Service = t.Service
	req.Number = t.Number

	if t.Node == i.Self {
		return t, i.injectLocally(ctx, req)
	}

	c, err := i.Peers.Client(t.Node)
	if err == nil {
		_, err = c.Chaos(ctx, req)
	}
	if req.Fault == api.LeaderKilled && !req.DryRun && errors.Is(api.ClassifyForwardError(err), api.ErrUnknown) {
		return t, nil // the leader died before it sent its response
	}

	return t, err
}

// chooseTarget picks the target of a fault, or returns why the fault is unsafe.
func (i *Injector) chooseTarget(ctx context.Context, req api.ChaosRequest) (t api.ChaosTarget, err error) {
	if err := i.Peers.WaitCaughtUp(ctx); err != nil {
		return t, err
	}

	v := i.Views.Committed()
	reports := i.Peers.Reports(ctx, v)
	voters, unhealthy, err := i.Quorum.UnhealthyVoters(v, reports)
	if err != nil {
		return t, err
	}

	safety := safetyCheck{v, cluster.CountVotes(voters, unhealthy), api.UpgradeOf(v, reports)}
	if err := safety.checkStable(); err != nil {
		return t, err
	}

	t.Fault = req.Fault
	if req.Fault == api.LeaderKilled {
		if err := safety.checkLeaderLoss(); err != nil {
			return t, err
		}
		if t.Node = i.Views.Leader(); t.Node == i.Self {
			t.From, t.Node = i.Self, otherVoter(voters, i.Self)
		}
		t.Host, t.Path = publicRoute(v, "")
		return t, nil
	}

	row, err := safety.chooseContainer(req)
	if err != nil {
		return t, err
	}

	t.Node = row.Node
	t.Service = row.Service
	t.Number = row.Number
	t.Host, t.Path = publicRoute(v, row.Service)
	return t, nil
}

// otherVoter returns a voter other than self.
func otherVoter(voters []string, self string) string {
	for _, id := range voters {
		if id != self {
			return id
		}
	}
	return ""
}

// publicRoute returns a host and path that reach a service, or the first public service if service
// is empty. Both are empty if there is none.
func publicRoute(v *fsm.State, service string) (host, path string) {
	for _, sv := range v.Services {
		if s := sv.Spec; s.Public() && len(s.Routes) > 0 && (service == "" || sv.Name == service) {
			if len(s.Hosts) > 0 {
				host = strings.Replace(s.Hosts[0], "*", "any", 1)
			}
			return host, cmp.Or(s.Routes[0], "/")
		}
	}
	return "", ""
}

// transferLeadership makes another node the leader and waits until this node sees that.
func (i *Injector) transferLeadership(ctx context.Context, to string) error {
	if err := i.Quorum.Transfer(ctx, to, ""); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, newLeaderTimeout)
	defer cancel()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for i.Views.Leader() != to {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("%w: %s has not become the leader yet: nothing was killed", api.ErrNoLeader, to)
		}
	}
	return nil
}

// injectLocally injects a fault on this node. With req.Try set it only checks that it could.
func (i *Injector) injectLocally(ctx context.Context, req api.ChaosRequest) error {
	if req.Fault == api.LeaderKilled {
		return i.killSelf(ctx, req.DryRun)
	}

	row, ok := i.Views.Committed().Container(req.Service, req.Number)
	if !ok || row.Node != i.Self {
		return fmt.Errorf("%w: %s/%d is no longer on node %s", fsm.ErrStale, req.Service, req.Number, i.Self)
	}
	if req.DryRun {
		return nil
	}

	name := runner.Name(i.Identity.ClusterID(), row)
	if req.Fault == api.ContainerCrashed {
		return i.Engine.Crash(ctx, name)
	}
	if err := i.Engine.Pause(ctx, name); err != nil {
		return err
	}

	backoff.Sleep(ctx, time.Duration(req.PauseMS)*time.Millisecond)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), resumeTimeout)
	defer cancel()

	if err := i.Engine.Resume(ctx, name); err != nil && !errors.Is(err, engine.ErrNotFound) { // it may have been replaced
		return err
	}

	return nil
}

// killSelf kills this process as a crash would, provided that something will restart it.
func (i *Injector) killSelf(ctx context.Context, try bool) error {
	restart := func() error { return nil } // systemd restarts the process
	switch {
	case systemd.Supervised():
		if err := systemd.CheckRestartPolicy(ctx); err != nil {
			return fmt.Errorf("%w: nothing would restart orchd on node %s: %w", api.ErrUnsafeFault, i.Self, err)
		}
	case handover.CanReexec():
		restart = handover.Reexec
	default:
		return fmt.Errorf("%w: nothing would restart orchd on node %s: run it as a service there ('systemctl enable --now orchd')",
			api.ErrUnsafeFault, i.Self)
	}

	if try {
		return nil
	}
	if err := restart(); err != nil {
		return err
	}

	i.Logger.Warn("killing this process as requested")
	time.AfterFunc(selfKillDelay, func() { syscall.Kill(os.Getpid(), syscall.SIGKILL) })
	return nil
}

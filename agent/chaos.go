package agent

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
	"orch/agent/datadir"
	"orch/agent/engine"
	"orch/agent/handover"
	"orch/agent/systemd"
	"orch/agent/worker"
	"orch/fsm"
)

// faultInjector injects faults for 'orchctl chaos'. It writes nothing to the Raft log: the cluster
// must detect them like real faults.
type faultInjector struct {
	self     string
	identity *datadir.IdentityStore
	views    *cluster.Views
	peers    *cluster.Peers
	quorum   *cluster.Quorum
	engine   containerEngine
	log      *slog.Logger
}

const (
	// selfKillDelay leaves time to send the response before this process kills itself.
	selfKillDelay = 50 * time.Millisecond
	// resumeTimeout bounds resuming a paused container.
	resumeTimeout = 10 * time.Second
)

// Chaos injects a fault. The node that receives the request runs the safety checks and forwards it
// to the target node.
func (i *faultInjector) Chaos(ctx context.Context, req api.ChaosRequest, by string) (t api.ChaosTarget, err error) {
	if req.Local {
		return t, i.injectLocally(ctx, req)
	}
	t, err = i.chooseTarget(ctx, req)
	if err != nil {
		return t, err
	}
	if !req.Try {
		i.log.Warn("injecting a fault", "fault", string(req.Fault), "by", by, "owner", t.Node, "service", t.Service, "number", t.Number)
	}
	if t.From != "" && !req.Try {
		if err := i.transferLeadership(ctx, t.Node); err != nil {
			return t, err
		}
	}
	req.Local, req.Service, req.Number = true, t.Service, t.Number
	if t.Node == i.self {
		return t, i.injectLocally(ctx, req)
	}
	c, err := i.peers.Client(t.Node)
	if err == nil {
		_, err = c.Chaos(ctx, req)
	}
	if req.Fault == api.LeaderKilled && !req.Try && errors.Is(api.ClassifyForwardError(err), api.ErrUnknown) {
		return t, nil // the leader died before it sent its response
	}
	return t, err
}

// chooseTarget picks the target of a fault, or returns why the fault is unsafe.
func (i *faultInjector) chooseTarget(ctx context.Context, req api.ChaosRequest) (t api.ChaosTarget, err error) {
	if err := i.peers.WaitCaughtUp(ctx); err != nil {
		return t, err
	}
	v := i.views.Committed()
	reports := i.peers.Reports(ctx, v)
	voters, unhealthy, err := i.quorum.UnhealthyVoters(v, reports)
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
		if t.Node = i.views.Leader(); t.Node == i.self {
			t.From, t.Node = i.self, otherVoter(voters, i.self)
		}
		t.Host, t.Path = publicRoute(v, "")
		return t, nil
	}
	row, err := safety.chooseContainer(req)
	if err != nil {
		return t, err
	}
	t.Node, t.Service, t.Number = row.Node, row.Service, row.Number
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
func (i *faultInjector) transferLeadership(ctx context.Context, to string) error {
	if err := i.quorum.Transfer(ctx, to, ""); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for i.views.Leader() != to {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("%w: %s has not become the leader yet: nothing was killed", api.ErrNoLeader, to)
		}
	}
	return nil
}

// injectLocally injects a fault on this node. With req.Try set it only checks that it could.
func (i *faultInjector) injectLocally(ctx context.Context, req api.ChaosRequest) error {
	if req.Fault == api.LeaderKilled {
		return i.killSelf(ctx, req.Try)
	}
	row, ok := i.views.Committed().Container(req.Service, req.Number)
	if !ok || row.Node != i.self {
		return fmt.Errorf("%w: %s/%d is no longer on node %s", fsm.ErrStale, req.Service, req.Number, i.self)
	}
	if req.Try {
		return nil
	}
	name := worker.Name(i.identity.ClusterID(), row)
	if req.Fault == api.ContainerCrashed {
		return i.engine.Crash(ctx, name)
	}
	if err := i.engine.Pause(ctx, name); err != nil {
		return err
	}
	select {
	case <-ctx.Done():
	case <-time.After(time.Duration(req.PauseMS) * time.Millisecond):
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), resumeTimeout)
	defer cancel()
	if err := i.engine.Resume(ctx, name); err != nil && !errors.Is(err, engine.ErrNotFound) { // it may have been replaced
		return err
	}
	return nil
}

// killSelf kills this process as a crash would, provided that something will restart it.
func (i *faultInjector) killSelf(ctx context.Context, try bool) error {
	restart := func() error { return nil } // systemd restarts the process
	switch {
	case systemd.Supervised():
		if err := systemd.CheckRestartPolicy(ctx); err != nil {
			return fmt.Errorf("%w: nothing would restart orchd on node %s: %w", api.ErrUnsafeFault, i.self, err)
		}
	case handover.CanReexec():
		restart = handover.Reexec
	default:
		return fmt.Errorf("%w: nothing would restart orchd on node %s: run it as a service there ('systemctl enable --now orchd')",
			api.ErrUnsafeFault, i.self)
	}
	if try {
		return nil
	}
	if err := restart(); err != nil {
		return err
	}
	i.log.Warn("killing this process as requested")
	time.AfterFunc(selfKillDelay, func() { syscall.Kill(os.Getpid(), syscall.SIGKILL) })
	return nil
}

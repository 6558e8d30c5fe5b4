package status

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"orch/agent/api"
	"orch/agent/cluster"
	"orch/agent/cluster/datadir"
	"orch/agent/cluster/pki"
	"orch/agent/ops/notify"
	"orch/fsm"
)

// nodeProblemsTimeout bounds the query for the other nodes' problems.
const nodeProblemsTimeout = 2 * time.Second

// Notifications connects the notifier to the cluster and to the API.
type Notifications struct {
	self     string
	member   *cluster.Member
	status   *Reporter
	Notifier *notify.Notifier
}

// NewNotifications starts nothing.
func NewNotifications(m *cluster.Member, status *Reporter, dataDir string, log *slog.Logger) *Notifications {
	s := &Notifications{self: m.Views.Self, member: m, status: status}
	s.Notifier = notify.New(notify.Config{
		Node: s.self, Now: m.Clock.Now, Propose: m.Proposer.Propose, Peers: s.peers, EventReason: api.EventReason, Unseal: s.unseal,
		Leader: func() (string, bool) {
			return m.Views.Leader(), !m.Identity.Excluded.Load() && !m.Identity.Get().Clone
		},
		Fenced:  func() bool { return m.Views.Raft.Status().Fenced },
		Observe: s.observe, OutageFile: filepath.Join(dataDir, datadir.OutageFile), Logger: log,
	}, m.Views)
	return s
}

func (s *Notifications) observe(ctx context.Context, v *fsm.State) notify.Observation {
	nodes, measured := s.queryAllNodes(ctx, v), map[string]api.Measurements{}
	for id, p := range nodes {
		measured[id] = p.Measurements
	}
	v, now := s.member.Views.View(), s.member.Clock.Now()
	seen := observeProblems(v, nodes, now)
	seen.Problems = addNodeFaults(v, measured, seen.Problems)
	seen.Problems = append(seen.Problems, measuredProblems(v, measured, now)...)
	seen.Problems = append(seen.Problems, overloadProblems(v, measured, now)...)
	seen.Problems = foldSharedFailures(v, seen.Problems, now)
	return seen
}

func (s *Notifications) queryAllNodes(ctx context.Context, v *fsm.State) map[string]api.NodeProblems {
	nodes := s.queryOtherNodes(ctx, v)
	nodes[s.self] = s.NodeProblems()
	return nodes
}

// Problems describes, by key, what a notification could report now, except for what follows from
// measurements or is an application's own: that does not hold up a reboot.
func (s *Notifications) Problems(ctx context.Context, v *fsm.State) map[string]string {
	problems := map[string]string{}
	nodes := s.queryAllNodes(ctx, v)
	for _, p := range observeProblems(s.member.Views.View(), nodes, s.member.Clock.Now()).Problems {
		if !p.OfApplication {
			problems[p.Key] = p.Summary
		}
	}
	return problems
}

func (s *Notifications) unseal(t fsm.NotifyTarget) (fsm.NotifyTarget, error) {
	return fsm.MapTargetSecrets(s.member.Auth.ClusterKey(), t, pki.OpenText)
}

// PrepareTarget implements server.Notifier.
func (s *Notifications) PrepareTarget(v *fsm.State, r api.NotifyRequest) (c fsm.AddNotifyTarget, signingSecret string, err error) {
	plain, err := notify.NewTarget(v.Notifications, r.Name, r.URL, r.Format)
	switch {
	case err != nil:
		return c, "", fmt.Errorf("%w: %w", api.ErrBadRequest, err)
	case v.ClusterID == "":
		return c, "", fmt.Errorf("%w: run 'orchctl init', or 'orchctl join'", api.ErrNotMember)
	case v.AtLevel() < fsm.NotifyLevel:
		return c, "", fmt.Errorf("%w: notifications need state level %d, and the cluster is at level %d: run 'orchctl upgrade' to see what is missing, then 'orchctl upgrade --finish'",
			fsm.ErrLevel, fsm.NotifyLevel, v.AtLevel())
	}

	for _, t := range v.Notifications.Targets {
		if other, err := s.unseal(t); err == nil && other.URL == plain.URL {
			return c, "", fmt.Errorf("%w: notification target %s has this URL: to change it, first run 'orchctl notify rm %[2]s'", fsm.ErrExists, t.Name)
		}
	}

	t, err := fsm.MapTargetSecrets(s.member.Auth.ClusterKey(), plain, pki.SealText)
	if err != nil {
		return c, "", fmt.Errorf("encrypt the URL: %w", err)
	}

	return fsm.AddNotifyTarget{Name: t.Name, Format: t.Format, URL: t.URL, SigningSecret: t.SigningSecret}, plain.SigningSecret, nil
}

// TestTarget implements server.Notifier.
func (s *Notifications) TestTarget(ctx context.Context, t fsm.NotifyTarget) api.NotifyTestResult {
	result := api.NotifyTestResult{Name: t.Name, Node: s.self}
	if err := s.Notifier.SendTest(ctx, t); err != nil {
		result.Error = err.Error()
	}
	return result
}

// NodeProblems implements server.Notifier.
func (s *Notifications) NodeProblems() api.NodeProblems {
	leader := s.member.Views.Leader()
	return api.NodeProblems{
		Impaired: slices.Concat(s.status.ownProblems(), s.status.tunnelImpairments(), s.status.reportedImpairments()),

		Node: s.self, HasLeader: leader != "", Outage: api.Outage(s.Notifier.Outage()),
		Measurements: s.status.Measure(), StateHashes: s.status.stateHashes(), MemberList: s.status.memberList(),
	}
}

// queryOtherNodes omits the nodes that do not respond in time.
func (s *Notifications) queryOtherNodes(ctx context.Context, v *fsm.State) map[string]api.NodeProblems {
	ctx, cancel := context.WithTimeout(ctx, nodeProblemsTimeout)
	defer cancel()

	var mu sync.Mutex
	var wg sync.WaitGroup
	out := map[string]api.NodeProblems{}
	for _, o := range v.Nodes {
		if o.ID == s.self || o.Status == fsm.NodeLeft {
			continue
		}

		wg.Go(func() {
			// Another node may have taken the address of a dead one.
			if p, err := s.member.Peers.ClientAt(o.APIAddr).NodeProblems(ctx); err == nil && p.Node == o.ID {
				mu.Lock()
				defer mu.Unlock()
				out[o.ID] = p
			}
		})
	}
	wg.Wait()

	return out
}

func (s *Notifications) peers(ctx context.Context, v *fsm.State) map[string]notify.Peer {
	out := map[string]notify.Peer{}
	for id, p := range s.queryOtherNodes(ctx, v) {
		out[id] = notify.Peer{HasLeader: p.HasLeader, Outage: notify.Outage(p.Outage)}
	}
	return out
}

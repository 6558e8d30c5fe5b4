// Package remotecheck carries health checks between nodes: the leader's requests to check a container, the
// proxy's hints that one has failed, and its reports of called ports and of containers that pass their checks but
// fail requests.
package remotecheck

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"orch/agent/api"
	"orch/agent/cluster"
	"orch/agent/control"
	"orch/agent/control/probe"
	"orch/fsm"
)

// SuspectReporter notifies the leader, in the background, of rows that failed a request.
type SuspectReporter struct {
	*Service
	peers *cluster.Peers
	log   *slog.Logger
	queue chan api.RowRef
}

// maxSuspects bounds the queue. The leader's own health checks find what is dropped.
const maxSuspects = 64

// NewSuspectReporter starts nothing.
func NewSuspectReporter(p *Service, peers *cluster.Peers, log *slog.Logger) *SuspectReporter {
	return &SuspectReporter{p, peers, log, make(chan api.RowRef, maxSuspects)}
}

// Suspect implements proxy.Suspects.
func (s *SuspectReporter) Suspect(service string, number int, generation uint64, reason string) {
	select {
	case s.queue <- api.RowRef{Service: service, Number: number, Generation: generation}:
		reason, _, _ = strings.Cut(reason, ` "`) // net/http quotes a malformed response, which may have a secret
		s.log.Debug("container suspected", "service", service, "number", number, "reason", reason)
	default:
	}
}

// suspectTimeout bounds one notification. After a second the leader's health check has run anyway.
const suspectTimeout = time.Second

// Run sends the notifications until ctx is done.
func (s *SuspectReporter) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case ref := <-s.queue:
			if s.Views.IsLeader() {
				s.Service.Suspect(ref)
				continue
			}
			if leader, err := s.peers.LeaderClient(); err == nil {
				ctx, cancel := s.peers.WithTimeout(ctx, suspectTimeout)
				leader.Suspect(ctx, ref) // only a hint, so errors are ignored
				cancel()
			}
		}
	}
}

// Service handles the health check requests of other nodes.
type Service struct {
	Views   *cluster.Views
	Control *control.Control
}

// Suspect makes the leader check a row now.
func (p *Service) Suspect(r api.RowRef) { p.Control.Suspect(r.Service, r.Number, r.Generation) }

// Probe checks the health of a container on this node, or that this node can connect to any container.
func (p *Service) Probe(ctx context.Context, r api.RowRef) (api.ProbeResult, error) {
	row, ok := p.Views.Committed().Container(r.Service, r.Number)
	mayRunHere := row.Node == p.Views.Self || control.Check(r.Check) == control.ConnectCheck
	if !ok || row.Generation != r.Generation || !mayRunHere {
		return api.ProbeResult{}, fmt.Errorf("%w: %s/%d generation %d on node %s",
			fsm.ErrNoSuchRow, r.Service, r.Number, r.Generation, p.Views.Self)
	}
	var err error
	if r.Check == "" {
		err = p.Control.Probe(ctx, row)
	} else {
		err = p.Control.RunCheck(ctx, row, control.Check(r.Check))
	}
	if unhealthy, ok := errors.AsType[*probe.Unhealthy](err); ok {
		code := cmp.Or(unhealthy.Code, fsm.CauseOther)
		return api.ProbeResult{Reason: unhealthy.Reason, Code: code,
			Silent: unhealthy.Silent, Refused: unhealthy.Refused}, nil
	}
	return api.ProbeResult{Healthy: err == nil}, err
}

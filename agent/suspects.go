package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"orch/agent/api"
	"orch/agent/control"
	"orch/fsm"
)

// suspectReporter tells the leader of rows that failed a request, in the background.
type suspectReporter struct {
	*probeService
	peers *Peers
	log   *slog.Logger
	queue chan api.RowRef
}

// maxSuspects waiting to be told; what is dropped is found by the leader's own poll.
const maxSuspects = 64

func newSuspectReporter(p *probeService, others *Peers, log *slog.Logger) *suspectReporter {
	return &suspectReporter{p, others, log, make(chan api.RowRef, maxSuspects)}
}

// Suspect implements proxy.Suspects.
func (s *suspectReporter) Suspect(service string, number int, generation uint64, reason string) {
	select {
	case s.queue <- api.RowRef{Service: service, Number: number, Generation: generation}:
		s.log.Debug("container suspected", "service", service, "number", number, "reason", reason)
	default:
	}
}

// suspectTimeout bounds one word to the leader; after a second its poll has been there.
const suspectTimeout = time.Second

func (s *suspectReporter) run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case ref := <-s.queue:
			if s.views.IsLeader() {
				s.probeService.Suspect(ref)
				continue
			}
			if leader, err := s.peers.LeaderClient(); err == nil {
				ctx, cancel := context.WithTimeout(ctx, suspectTimeout)
				leader.Suspect(ctx, ref) // a hint: nothing is lost without it
				cancel()
			}
		}
	}
}

// probeService are what other nodes ask of containers' health here.
type probeService struct {
	views   *Views
	control *control.Control
}

// Suspect implements api.Peer.
func (p *probeService) Suspect(r api.RowRef) { p.control.Suspect(r.Service, r.Number, r.Generation) }

// Probe implements api.Peer.
func (p *probeService) Probe(ctx context.Context, r api.RowRef) (api.Verdict, error) {
	row, ok := p.views.Committed().Container(r.Service, r.Number)
	if !ok || row.Generation != r.Generation || row.Node != p.views.Self {
		return api.Verdict{}, fmt.Errorf("%w: %s/%d generation %d on node %s", fsm.ErrNoSuchRow, r.Service, r.Number, r.Generation, p.views.Self)
	}
	err := p.control.Probe(ctx, row)
	var unhealthy *control.Unhealthy
	if errors.As(err, &unhealthy) {
		return api.Verdict{Reason: unhealthy.Reason, Silent: unhealthy.Silent}, nil
	}
	return api.Verdict{Healthy: err == nil}, err
}

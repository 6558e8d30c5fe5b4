package gather

import (
	"context"
	"errors"
	"time"
)

// updateRecord has the notice say what is so: who can be asked, and by what token.
func (g *Gatherer) updateRecord(ctx context.Context, s observation) error {
	n, err := g.currentRecord(ctx, s)
	if err != nil || n.equivalent(s.Posted) {
		return err
	}
	if err := writeRecord(ctx, g.store.Replace, n); err != nil {
		return err
	}
	g.record = n
	return nil
}

// currentRecord is the one of this node's cluster, with a token that is good for long.
func (g *Gatherer) currentRecord(ctx context.Context, s observation) (Notice, error) {
	n := s.Posted
	i, err := g.orchd.Invite(ctx, false)
	if err != nil {
		return n, err
	}
	if i.Token == n.Token {
		i.Renew = n.Renew
	} else {
		i.Renew = renewalTime(i)
	}
	if now := time.Now(); i.Uses < 1 || !now.Before(i.Renew) {
		if i, err = g.orchd.Invite(ctx, true); err != nil {
			return n, err
		}
		i.Renew = renewalTime(i)
	}
	if !s.ownsRecord() {
		n.Maker, n.Restores = s.Node, 0
	}
	n.Cluster, n.Nodes, n.Votes, n.Invitation = s.Cluster, nil, s.Votes, i
	n.Settled = s.isEstablished(g.cfg.Patience)
	for _, p := range s.Nodes {
		if !p.Dead {
			n.Nodes = append(n.Nodes, p)
		}
	}
	return n, nil
}

// renewalTime leaves a quarter of a token's life to whoever has to mend what keeps it from being
// exchanged. One that a person has made by 'orchctl token rotate' is kept as long as that.
func renewalTime(i Invitation) time.Time {
	now := time.Now()
	return now.Add(i.Ends.Sub(now) * 3 / 4)
}

// deadNodes is what the cloud has said of them.
type deadNodes struct {
	checkedAt    time.Time            // last
	err          error                // of that
	unknownSince map[string]time.Time // since when it has not known them
}

const (
	// terminationCheckInterval keeps the calls to the cloud few.
	terminationCheckInterval = 30 * time.Second
	// unknownInstanceTimeout is how long the cloud must not have known a dead node's machine: it names a
	// terminated one for about an hour, and may not know a new one for some seconds.
	unknownInstanceTimeout = 10 * time.Minute
)

// checkDeadNodes takes nodes out of the cluster whose machines do not come back: else each would go on
// counting as a voter that is lost.
func (g *Gatherer) checkDeadNodes(ctx context.Context, s observation) error {
	var ids []string
	for _, p := range s.Nodes {
		if p.Dead {
			ids = append(ids, p.ID)
		}
	}
	d := &g.dead
	if len(ids) == 0 {
		*d = deadNodes{}
		return nil
	}
	if d.checkedAt.IsZero() || time.Since(d.checkedAt) >= terminationCheckInterval {
		d.checkedAt = time.Now()
		d.err = g.removeTerminated(ctx, s.Node, ids)
	}
	return d.err
}

func (g *Gatherer) removeTerminated(ctx context.Context, self string, ids []string) error {
	gone, err := g.cloud.Fate(ctx, append(ids, self))
	if err != nil {
		return err
	}
	if terminated, known := gone[self]; !known || terminated {
		return errors.New("the cloud does not know this very machine, so that nothing it says of others counts: is the region right, and is the node called as its instance?")
	}
	before := g.dead.unknownSince
	g.dead.unknownSince = map[string]time.Time{}
	var errs []error
	for _, id := range ids {
		terminated, known := gone[id]
		if !known {
			since, ok := before[id]
			if !ok {
				since = time.Now()
			}
			g.dead.unknownSince[id] = since
			terminated = time.Since(since) >= unknownInstanceTimeout
		}
		if terminated {
			g.cfg.Logger.Info("removes a node whose machine is gone for good", "member", id)
			errs = append(errs, g.orchd.Remove(ctx, id))
		}
	}
	return errors.Join(errs...)
}

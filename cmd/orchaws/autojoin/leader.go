package autojoin

import (
	"context"
	"errors"
	"time"
)

// updateRecord keeps the record's nodes and join token up to date.
func (c *Controller) updateRecord(ctx context.Context, obs observation) error {
	record, err := c.currentRecord(ctx, obs)
	if err != nil || record.equivalent(obs.record) {
		return err
	}
	if err := writeRecord(ctx, c.store.Replace, record); err != nil {
		return err
	}
	c.record = record
	return nil
}

// currentRecord builds the record of this node's cluster, and renews the join token if necessary.
func (c *Controller) currentRecord(ctx context.Context, obs observation) (Record, error) {
	record := obs.record
	invitation, err := c.orchd.Invite(ctx, false)
	if err != nil {
		return record, err
	}

	if invitation.Token == record.Token {
		invitation.Renew = record.Renew
	} else {
		invitation.Renew = renewalTime(invitation)
	}

	if now := time.Now(); invitation.Uses < 1 || !now.Before(invitation.Renew) {
		if invitation, err = c.orchd.Invite(ctx, true); err != nil {
			return record, err
		}
		invitation.Renew = renewalTime(invitation)
	}

	if !obs.ownsRecord() {
		record.Creator, record.Restores = obs.Node, 0
	}

	record.Cluster = obs.Cluster
	record.Nodes = nil
	record.Votes = obs.Votes
	record.Invitation = invitation
	record.Settled = obs.isEstablished(c.cfg.PeerTimeout)

	for _, p := range obs.Nodes {
		if !p.Dead {
			record.Nodes = append(record.Nodes, p)
		}
	}

	return record, nil
}

// renewalTime returns when three quarters of the token's remaining lifetime will have passed. The
// last quarter gives the operator time to fix a failing renewal. The same applies to a token
// created with 'orchctl token rotate'.
func renewalTime(i Invitation) time.Time {
	now := time.Now()
	return now.Add(i.Expires.Sub(now) * 3 / 4)
}

// deadNodes holds the result of the last query to the cloud about dead nodes.
type deadNodes struct {
	checkedAt    time.Time
	err          error
	unknownSince map[string]time.Time // since when the cloud has not known each instance
}

const (
	// terminationCheckInterval limits the rate of calls to the cloud API.
	terminationCheckInterval = 30 * time.Second
	// unknownInstanceTimeout is how long a dead node's instance must be unknown to the cloud before
	// it counts as terminated. The cloud lists a terminated instance for about an hour, and may not
	// list a new one for a few seconds.
	unknownInstanceTimeout = 10 * time.Minute
)

// checkDeadNodes removes the nodes whose instances are terminated. Otherwise each of them would
// count as a lost voter forever.
func (c *Controller) checkDeadNodes(ctx context.Context, obs observation) error {
	var ids []string
	for _, p := range obs.Nodes {
		if p.Dead {
			ids = append(ids, p.ID)
		}
	}
	d := &c.dead
	if len(ids) == 0 {
		*d = deadNodes{}
		return nil
	}
	if d.checkedAt.IsZero() || time.Since(d.checkedAt) >= terminationCheckInterval {
		d.checkedAt = time.Now()
		d.err = c.removeTerminated(ctx, obs.Node, ids)
	}
	return d.err
}

func (c *Controller) removeTerminated(ctx context.Context, self string, ids []string) error {
	gone, err := c.cloud.Terminated(ctx, append(ids, self))
	if err != nil {
		return err
	}
	if terminated, known := gone[self]; !known || terminated {
		return errors.New("the cloud does not know this instance, so its reports on other instances cannot be trusted; check the region, and that the node's ID is its instance ID")
	}

	before := c.dead.unknownSince
	c.dead.unknownSince = map[string]time.Time{}

	var errs []error
	for _, id := range ids {
		terminated, known := gone[id]
		if !known {
			since, ok := before[id]
			if !ok {
				since = time.Now()
			}
			c.dead.unknownSince[id] = since
			terminated = time.Since(since) >= unknownInstanceTimeout
		}

		if terminated {
			c.cfg.Logger.Info("removing node whose instance was terminated", "member", id)
			errs = append(errs, c.orchd.Remove(ctx, id))
		}
	}

	return errors.Join(errs...)
}

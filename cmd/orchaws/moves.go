package main

import (
	"context"
	"errors"
	"log/slog"
	"net/url"
	"sync/atomic"
	"time"

	"orch/agent/aws"
	"orch/agent/signpost"
	"orch/fsm"
)

// cluster is that of this machine's orchd, as the keeper of its Elastic IPs sees it.
type cluster struct {
	*node
	room *atomic.Bool // for an address that moves
}

// Nodes implements signpost.Cluster. An orchd that does not answer leads nothing.
func (c cluster) Nodes(ctx context.Context) (out []signpost.Node, leads bool, err error) {
	if !c.room.Load() { // then nobody is to be woken twice a second
		return nil, false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	r, err := c.Report(ctx)
	if err != nil || r.Leader != r.Node || r.Node == "" {
		return nil, false, nil
	}
	nodes, err := c.Client.Nodes(ctx)
	for _, n := range nodes {
		if n.Status != fsm.NodeLeft {
			out = append(out, signpost.Node{
				ID: n.ID, Public: signpost.PublicPort(n.Addr, n.ProxyAddr), To: []string{n.ID}, Goes: n.Status == fsm.NodeDraining, Dead: n.Status == fsm.NodeDead,
			})
		}
	}
	return out, err == nil && len(out) > 0, err
}

// Leads implements signpost.Cluster.
func (c cluster) Leads(ctx context.Context) error {
	_, err := c.Committed(ctx)
	return err
}

// addresses are asked for only where this machine has a second private address: elsewhere none
// were made, and the role may not ask.
type addresses struct {
	*aws.Addresses
	room atomic.Bool
}

func (a *addresses) Points(ctx context.Context) ([]string, error) {
	if !a.room.Load() {
		return nil, nil
	}
	return a.Addresses.Points(ctx)
}

func (a *addresses) Point(ctx context.Context, to []string) (bool, error) {
	if !a.room.Load() {
		return false, nil
	}
	return a.Addresses.Point(ctx, to)
}

// newAddresses are marked with the bucket of the notices, which no other machines have.
func newAddresses(s *settings, x *aws.Instances) *addresses {
	mark := ""
	if u, err := url.Parse(s.Notices); err == nil {
		mark = u.Host
	}
	return &addresses{Addresses: aws.NewAddresses(x, mark)}
}

// newKeeper has the Elastic IPs that were made for these machines, if any, lead to those that
// take requests.
func newKeeper(a *addresses, n *node, log *slog.Logger) *signpost.Keeper {
	// An address that moves cuts the connections to it.
	return signpost.New(signpost.Config{Name: "the Elastic IPs", Logger: log, Cuts: true}, cluster{n, &a.room}, a)
}

// secondInterval is how often a machine asks EC2 for its second private address: one may be added.
const secondInterval = 30 * time.Second

// seconds keeps the NAT rules for the second private address of this machine. It checks them much
// more often than it asks EC2, because a restart of Docker can cut containers off until then.
func seconds(ctx context.Context, a *addresses, n *node, x *aws.Instances, log *slog.Logger) error {
	var (
		seats     []aws.Seat
		asked     time.Time
		lookupErr error
		said      string
	)
	for {
		if time.Since(asked) >= secondInterval {
			if id := nodeID(ctx, n); id != "" {
				asked = time.Now()
				seats, lookupErr = lookUpSeats(ctx, x, id, seats)
			}
		}
		err := ensureAllNAT(ctx, seats)
		if ctx.Err() != nil {
			return nil
		}
		if err == nil {
			a.room.Store(len(seats) > 0)
		}
		text := ""
		if err = errors.Join(lookupErr, err); err != nil {
			text = err.Error()
		}
		if err != nil && text != said {
			log.Warn("cannot set up the second private address; a moving Elastic IP may not be answered here, and containers may not reach the internet", "reason", err)
		}
		said = text
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(interval):
		}
	}
}

// nodeID is empty while orchd does not answer, which gather reports.
func nodeID(ctx context.Context, n *node) string {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	r, err := n.Report(ctx)
	if err != nil {
		return ""
	}
	return r.Node
}

// lookUpSeats returns the known addresses if EC2 does not answer.
func lookUpSeats(ctx context.Context, x *aws.Instances, instance string, known []aws.Seat) ([]aws.Seat, error) {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	seats, err := x.Seats(ctx, []string{instance})
	if err != nil {
		return known, err
	}
	return seats, nil
}

func ensureAllNAT(ctx context.Context, seats []aws.Seat) error {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	for _, seat := range seats {
		if err := ensureNAT(ctx, seat); err != nil {
			return err
		}
	}
	return nil
}

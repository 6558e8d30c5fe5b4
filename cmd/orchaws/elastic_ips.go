package main

import (
	"context"
	"errors"
	"log/slog"
	"net/url"
	"sync/atomic"
	"time"

	"orch/agent/network/failover"
	"orch/cmd/orchaws/aws"
	"orch/fsm"
)

// failoverCluster adapts the local orchd for the updater that moves the Elastic IPs.
type failoverCluster struct {
	*localNode
	hasSecondary *atomic.Bool // this instance has a secondary private address
}

// Nodes implements failover.Cluster. An unresponsive orchd is treated as not being the leader.
func (c failoverCluster) Nodes(ctx context.Context) (out []failover.Node, isLeader bool, err error) {
	if !c.hasSecondary.Load() { // avoid polling orchd twice a second for nothing
		return nil, false, nil
	}

	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()

	r, err := c.Report(ctx)
	if err != nil || r.Leader != r.Node || r.Node == "" {
		return nil, false, nil
	}

	nodes, err := c.Client.Nodes(ctx)
	for _, n := range nodes {
		if n.Status != fsm.NodeLeft {
			out = append(out, failover.Node{
				ID:        n.ID,
				ProbeAddr: failover.ProbeAddress(n.Addr, n.ProxyAddr),
				Addrs:     []string{n.ID},
				Leaving:   n.Status == fsm.NodeDraining,
				Dead:      n.Status == fsm.NodeDead,
			})
		}
	}

	return out, err == nil && len(out) > 0, err
}

// VerifyLeader implements failover.Cluster.
func (c failoverCluster) VerifyLeader(ctx context.Context) error {
	_, err := c.Committed(ctx)
	return err
}

// movableAddresses queries Elastic IPs only if this instance has a secondary private address.
// Otherwise none were created, and the instance role may lack the permission.
type movableAddresses struct {
	*aws.Addresses
	hasSecondary atomic.Bool
}

func (a *movableAddresses) Published(ctx context.Context) ([]string, error) {
	if !a.hasSecondary.Load() {
		return nil, nil
	}
	return a.Addresses.Published(ctx)
}

func (a *movableAddresses) Publish(ctx context.Context, to []string) (bool, error) {
	if !a.hasSecondary.Load() {
		return false, nil
	}
	return a.Addresses.Publish(ctx, to)
}

// newMovableAddresses selects the Elastic IPs that are tagged with the name of the auto-join
// bucket, which is unique to this cluster.
func newMovableAddresses(s *settings, instances *aws.Instances) *movableAddresses {
	tagValue := ""
	if u, err := url.Parse(s.Notices); err == nil {
		tagValue = u.Host
	}
	return &movableAddresses{Addresses: aws.NewAddresses(instances, tagValue)}
}

// newFailoverUpdater returns an updater that keeps the cluster's Elastic IPs, if any, on nodes that
// serve requests.
func newFailoverUpdater(a *movableAddresses, n *localNode, log *slog.Logger) *failover.Updater {
	// Moving an address breaks its open connections.
	return failover.New(failover.Config{Name: "the Elastic IPs", Logger: log, BreaksConnections: true}, failoverCluster{n, &a.hasSecondary}, a)
}

// secondaryLookupInterval is how often EC2 is queried for the secondary private address, which may
// be added later.
const secondaryLookupInterval = 30 * time.Second

// maintainSecondaryAddresses maintains the NAT rules for this instance's secondary private address.
// It checks them much more often than it queries EC2, because after a restart of Docker containers
// may have no connectivity until the next check.
func maintainSecondaryAddresses(ctx context.Context, a *movableAddresses, n *localNode, instances *aws.Instances, log *slog.Logger) error {
	var (
		secondaries []aws.SecondaryAddress
		lastLookup  time.Time
		lookupErr   error
		lastError   string
	)

	for {
		if time.Since(lastLookup) >= secondaryLookupInterval {
			if id := nodeID(ctx, n); id != "" {
				lastLookup = time.Now()
				secondaries, lookupErr = lookUpSecondaryAddresses(ctx, instances, id, secondaries)
			}
		}

		err := ensureAllNAT(ctx, secondaries)
		if ctx.Err() != nil {
			return nil
		}
		if err == nil {
			a.hasSecondary.Store(len(secondaries) > 0)
		}

		text := ""
		if err = errors.Join(lookupErr, err); err != nil {
			text = err.Error()
		}
		if err != nil && text != lastError {
			log.Warn("failed to set up the secondary private address; an Elastic IP may not work on this node, and containers may not reach the internet", "reason", err)
		}

		lastError = text
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(pollInterval):
		}
	}
}

// nodeID returns the local node's ID, or "" while orchd is unresponsive, which auto-join reports.
func nodeID(ctx context.Context, n *localNode) string {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	r, err := n.Report(ctx)
	if err != nil {
		return ""
	}
	return r.Node
}

// lookUpSecondaryAddresses queries EC2 for the instance's secondary addresses. On error it returns
// known.
func lookUpSecondaryAddresses(
	ctx context.Context, instances *aws.Instances, instance string, known []aws.SecondaryAddress,
) ([]aws.SecondaryAddress, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	secondaries, err := instances.SecondaryAddresses(ctx, []string{instance})
	if err != nil {
		return known, err
	}
	return secondaries, nil
}

func ensureAllNAT(ctx context.Context, secondaries []aws.SecondaryAddress) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	for _, secondary := range secondaries {
		if err := ensureNAT(ctx, secondary); err != nil {
			return err
		}
	}
	return nil
}

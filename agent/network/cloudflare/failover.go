package cloudflare

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"orch/agent/api"
	"orch/agent/network/failover"
	"orch/fsm"
)

const (
	failbackDelay = 5 * time.Second
	retryDelay    = 10 * time.Second
	passTimeout   = 45 * time.Second
	reportTimeout = 2 * time.Second
	// maxRecordBytes leaves room for the other fields of fsm.ReportDNS.
	maxRecordBytes = fsm.MaxCommand - 2<<10
	// maxRounds allows a pass to restore records, delete those that they replace, and read the result.
	maxRounds = 3
	// accessInterval is how often a follower checks that it could use the API as the leader.
	accessInterval = 5 * time.Minute
)

// Run keeps the records pointed at the serving nodes until ctx is done.
func (s *Service) Run(ctx context.Context) error { return s.updater.Run(ctx) }

// Impairments reports that this node cannot update the records.
func (s *Service) Impairments() []api.Impairment {
	reason, since := s.updater.Impaired()
	if reason == "" || s.cfg.State().DNS.Login.Token == "" {
		return nil
	}
	return []api.Impairment{{
		What: "name", Subject: provider, Reason: reason, Since: since,
		Meaning: "requests are served, but DNS records may not follow the nodes' health; see 'orchctl dns status', or replace the token with 'orchctl dns login cloudflare'",
	}}
}

// failoverTarget implements failover.Cluster and failover.Target. What it publishes are node IDs,
// because each name can have other addresses of a node.
type failoverTarget struct {
	*Service
	token     string    // the last one seen
	refreshed uint64    // the DNS.Index of the last change by a user
	accessAt  time.Time // of the last successful check as a follower
}

func (t *failoverTarget) Nodes(context.Context) (out []failover.Node, isLeader bool, err error) {
	v := t.cfg.State()
	awaitsCheck := !v.DNS.Checked && v.DNS.Index != t.refreshed
	if v.DNS.Login.Token != t.token || awaitsCheck {
		t.token = v.DNS.Login.Token
		t.refreshed = v.DNS.Index
		t.accessAt = time.Time{}
		t.updater.Refresh()
	}
	if t.token == "" || !t.cfg.IsLeader() {
		return nil, false, nil
	}
	for _, n := range members(v) {
		out = append(out, failover.Node{
			ID: n.ID, ProbeAddr: failover.ProbeAddress(n.Addr, n.ProxyAddr), Addrs: []string{n.ID}, Leaving: n.Leaving(), Dead: n.Status == fsm.NodeDead,
		})
	}
	return out, true, nil
}

func (t *failoverTarget) VerifyLeader(ctx context.Context) error { return t.cfg.Barrier(ctx) }

// Published counts a node without known records as published, so that a login does not withdraw it.
func (t *failoverTarget) Published(ctx context.Context) (nodes []string, err error) {
	v := t.cfg.State()
	if !t.cfg.IsLeader() {
		return nil, t.checkAccess(ctx, v.DNS.Login)
	}
	published := map[string]bool{}
	for _, r := range v.DNS.Records {
		published[r.Node] = published[r.Node] || r.Status == fsm.DNSPublished
	}
	for _, n := range v.Nodes {
		if is, known := published[n.ID]; is || !known {
			nodes = append(nodes, n.ID)
		}
	}
	return nodes, nil
}

func (t *failoverTarget) checkAccess(ctx context.Context, l fsm.DNSLogin) error {
	if len(l.Zones) == 0 || time.Since(t.accessAt) < accessInterval {
		return nil
	}
	c, err := t.clientFor(l)
	if err != nil {
		return err
	}
	if _, err = c.call(ctx, http.MethodGet, recordsPath(l.Zones[0])+"?per_page=5", nil, nil); err == nil {
		t.accessAt = time.Now()
	}
	return err
}

// Publish reads the zones again after each change, so that the state shows what Cloudflare has.
func (t *failoverTarget) Publish(ctx context.Context, serving []string) (changed bool, err error) {
	v := t.cfg.State()
	owners := t.findOwners(ctx, v)
	for round, again := 0, true; again && round < maxRounds; round++ {
		again, err = t.syncZones(ctx, owners, serving)
		changed = changed || again
	}
	if errors.Is(err, fsm.ErrStale) || errors.Is(err, context.Canceled) {
		t.updater.Refresh()
		return changed, nil
	}

	problem := ""
	if err != nil {
		problem = err.Error()
	}

	if d := t.cfg.State().DNS; d.Login.Token == v.DNS.Login.Token && d.Problem != problem {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), reportTimeout) // the problem may be that ctx has expired
		defer cancel()
		_, reportErr := t.cfg.Propose(ctx, fsm.ReportDNS{Seen: d.Index, Records: d.Records, Problem: problem})
		err = cmp.Or(err, reportErr)
	}

	return changed, err
}

// syncZones reads the zones, commits their records, and then changes them. A zone that fails keeps
// its saved records, and does not hold up the others.
func (s *Service) syncZones(ctx context.Context, owners map[string]string, serving []string) (changed bool, err error) {
	v := s.cfg.State()
	c, err := s.clientFor(v.DNS.Login)
	if err != nil {
		return false, err
	}

	zones := v.DNS.Login.Zones
	plans := make([]zonePlan, len(zones))
	readErr := forEachZone(zones, func(i int, z fsm.DNSZone) error {
		live, err := listAll[record](ctx, c, recordsPath(z)+"?", recordsPerPage)
		if err != nil {
			plans[i].records = slices.DeleteFunc(slices.Clone(v.DNS.Records), func(r fsm.DNSRecord) bool { return r.Zone != z.Name })
			return err
		}
		plans[i] = planZone(v, z.Name, live, owners, serving)
		return s.removeStaleTXT(ctx, c, z, live)
	})

	report := fsm.ReportDNS{Seen: v.DNS.Index, Problem: v.DNS.Problem}
	if readErr != nil {
		report.Problem = readErr.Error()
	}

	for _, p := range plans {
		report.Records = append(report.Records, p.records...)
	}
	if err := checkSize(report.Records); err != nil {
		return false, err
	}

	if !v.DNS.Checked || !slices.Equal(report.Records, v.DNS.Records) {
		_, err = s.cfg.Propose(ctx, report)
	} else {
		err = s.cfg.Barrier(ctx) // the reads may have outlasted the term
	}
	if err != nil {
		return false, err
	}

	var wrote atomic.Bool
	err = forEachZone(zones, func(i int, z fsm.DNSZone) error {
		p := plans[i]
		err := cmp.Or(c.batch(ctx, z, "deletes", p.deletes...), c.batch(ctx, z, "posts", p.posts...))
		if err == nil && len(p.deletes)+len(p.posts) > 0 {
			wrote.Store(true)
		}
		return err
	})

	return wrote.Load(), cmp.Or(readErr, err)
}

// checkSize assumes the longest status, so that records that fit now also fit during an outage.
func checkSize(records []fsm.DNSRecord) error {
	data, err := json.Marshal(records)
	size := len(data)
	for _, r := range records {
		size += len(fsm.DNSWithdrawing) - len(r.Status)
	}
	if size > maxRecordBytes {
		return fmt.Errorf("the nodes have %d DNS records, and the cluster can store about %d of them: replace some with CNAME or wildcard records",
			len(records), len(records)*maxRecordBytes/size)
	}
	return err
}

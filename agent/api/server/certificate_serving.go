package server

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/agent/api/plan"
	"orch/fsm"
)

// ReportCollector queries all nodes.
type ReportCollector interface {
	// Reports returns the reports of the nodes that respond promptly, by ID.
	Reports(ctx context.Context, v *fsm.State) map[string]api.Report
}

// ChainChecker finds missing and expired intermediates.
type ChainChecker interface {
	// CheckChain returns an error if clients reject an uploaded certificate because of its issuer.
	CheckChain(c fsm.Certificate) error
	// ChainWarning returns a text for the user if uploaded files may lack an intermediate, or else "".
	ChainWarning(files [][]byte) string
}

const (
	// servingTimeout is how long an upload waits for the proxies.
	servingTimeout      = 3 * time.Second
	servingPollInterval = 50 * time.Millisecond
)

// servingReports are the nodes' reports on a state.
type servingReports struct {
	byNode map[string]api.Report // those with a TLSReport that is new enough
	// unconfirmed are the other nodes. Among them, older have responded, but with a release that has no TLSReport.
	unconfirmed, older []string
	// isSettled is false while a report is still expected to change.
	isSettled bool
}

// newServingReports accepts the reports of the proxies that have at least the state of an index.
func newServingReports(v *fsm.State, reports map[string]api.Report, index uint64) servingReports {
	out := servingReports{byNode: map[string]api.Report{}, isSettled: true}
	for _, n := range v.Nodes {
		r, responded := reports[n.ID]
		switch {
		case n.Status == fsm.NodeLeft:
			continue
		case responded && r.TLS == nil:
			out.older = append(out.older, n.ID)
		case responded && r.TLS.Index >= index:
			out.byNode[n.ID] = r
			out.isSettled = out.isSettled && !isOpeningPort(r)
			continue
		case n.Status != fsm.NodeDead:
			out.isSettled = false
		}
		out.unconfirmed = append(out.unconfirmed, n.ID)
	}
	return out
}

func isOpeningPort(r api.Report) bool {
	return !r.TLS.Open && !r.TLS.Off && !r.PortsDeferred && r.TLS.PortError == ""
}

// collectServing queries the nodes once.
func (s *Server) collectServing(ctx context.Context, v *fsm.State, index uint64) servingReports {
	if s.backend.Reports == nil {
		return servingReports{isSettled: true}
	}
	return newServingReports(v, s.backend.Reports.Reports(ctx, v), index)
}

// awaitServing waits until the proxies have the state v, or for servingTimeout.
func (s *Server) awaitServing(ctx context.Context, v *fsm.State) servingReports {
	deadline := time.Now().Add(servingTimeout)
	tick := time.NewTicker(servingPollInterval)
	defer tick.Stop()

	for {
		reports := s.collectServing(ctx, v, v.Changed) // a proxy gets no table for later entries, such as turns
		if reports.isSettled || time.Now().After(deadline) {
			return reports
		}

		select {
		case <-ctx.Done():
			return reports
		case <-tick.C:
		}
	}
}

// addTo corrects a list that was made from the state with what the nodes serve.
func (sr servingReports) addTo(list *api.CertificateList, now time.Time) {
	for i := range list.Certificates {
		if c := &list.Certificates[i]; c.State == "valid" {
			sr.markUnserved(c)
		}
	}

	for _, node := range slices.Sorted(maps.Keys(sr.byNode)) {
		f := sr.byNode[node].TLS.File
		if f == nil {
			continue
		}

		c := api.CertificateInfo{Names: f.Names, Issuer: f.Issuer, Until: f.Until, State: "valid", Node: node,
			Reason: "only on " + node + ", from its --tls-cert"}
		if !now.Before(f.Until) {
			c.State = "ended"
		}
		list.Certificates = append(list.Certificates, c)
	}

	if len(list.Certificates) > 0 {
		list.Unconfirmed = sr.unconfirmed
	}
}

// markUnserved adds the nodes that do not serve a valid certificate. It has failed if one cannot load it.
func (sr servingReports) markUnserved(c *api.CertificateInfo) {
	var reasons []string
	for _, node := range slices.Sorted(maps.Keys(sr.byNode)) {
		r := sr.byNode[node]
		reason := closedPortReason(r)
		for _, f := range r.TLS.Failures {
			if f.Uploaded == c.Uploaded && slices.Equal(f.Names, c.Names) && !r.TLS.Off {
				c.State, reason = "failed", "it cannot be loaded: "+f.Reason
			}
		}

		if reason != "" {
			c.Unserved = append(c.Unserved, api.UnservedOn{Node: node, Reason: reason})
			reasons = append(reasons, fmt.Sprintf("not served by %s: %s", node, reason))
		}
	}

	if c.Reason != "" {
		reasons = append(reasons, c.Reason)
	}
	c.Reason = strings.Join(reasons, "; ")
}

// closedPortReason returns why a node serves no HTTPS, or "" if it does.
func closedPortReason(r api.Report) string {
	switch {
	case r.TLS.Open:
		return ""
	case r.PortsDeferred:
		return "it leaves the port to Docker until 'orchctl apply --take-over'"
	case r.TLS.Off:
		return "it runs with --tls-addr off"
	case r.TLS.PortError != "":
		return r.TLS.PortError
	}
	return "its HTTPS port is not open yet"
}

// checkRenewalServed returns an error if a pair has replaced one with the same key while nodes of an
// older release run. Those identify a certificate by its key, and keep the earlier one.
func (sr servingReports) checkRenewalServed(earlier, renewed fsm.KeyPair) error {
	if len(sr.older) == 0 || earlier.Key != renewed.Key || slices.Equal(earlier.Chain, renewed.Chain) {
		return nil
	}
	return fmt.Errorf("%w: the certificate is stored, but the older release on %s keeps serving the earlier one "+
		"with the same key: upgrade or restart orchd there", fsm.ErrExists, strings.Join(sr.older, ", "))
}

// markRejectedChains marks the uploaded certificates that are in date, but that clients reject.
func (s *Server) markRejectedChains(list []api.CertificateInfo, v *fsm.State) {
	if s.backend.Chains == nil {
		return
	}
	for i, c := range list {
		if !c.Uploaded || c.State != "valid" {
			continue
		}
		stored, _ := v.Certificate(c.Names...)
		if err := s.backend.Chains.CheckChain(stored); err != nil {
			list[i].State, list[i].Reason = "failed", err.Error()
		}
	}
}

// certificateOverrides lists the names for which c is not served at now (ms). A certificate that
// lists a name exactly always wins over a wildcard.
func certificateOverrides(v *fsm.State, c fsm.Certificate, now int64) (out []api.CertificateOverride) {
	if c.Pair.Until <= now {
		return nil
	}
	if !c.Uploaded {
		return acmeOverrides(v, c.Names[0], now)
	}

	var shared []string
	for _, other := range v.Certificates {
		if other.Uploaded && !slices.Equal(other.Names, c.Names) {
			shared = append(shared, slices.DeleteFunc(slices.Clone(other.Names), func(name string) bool { return !c.Covers(name) })...)
		}
	}
	slices.Sort(shared)
	for _, name := range slices.Compact(shared) {
		if served, ok := v.PreferredCertificate(name, now); ok && !slices.Equal(served.Names, c.Names) {
			out = append(out, api.CertificateOverride{Name: name, By: served.Names})
		}
	}
	return out
}

// acmeOverrides returns the uploaded certificate that is served instead of the ACME one for a name, if any.
func acmeOverrides(v *fsm.State, name string, now int64) []api.CertificateOverride {
	_, parent, _ := strings.Cut(name, ".")
	for _, listed := range []string{name, "*." + parent} {
		if served, ok := v.PreferredCertificate(listed, now); ok {
			return []api.CertificateOverride{{Name: name, By: served.Names}}
		}
	}
	return nil
}

// stateAfterPut returns v if the command changes nothing in it. Otherwise this node is behind the
// leader, and the command is applied to a copy of v.
func stateAfterPut(v *fsm.State, c fsm.PutCertificate) (*fsm.State, error) {
	next, err := plan.Try(v, c)
	if err != nil || next.Changed != v.Changed {
		return next, err
	}
	return v, nil
}

// checkServed returns an error if another certificate is still served for a name that c lists.
// That happens only before the cluster has finished its upgrade.
func checkServed(c fsm.Certificate, overridden []api.CertificateOverride) error {
	var names, commands []string
	for _, o := range overridden {
		if slices.Contains(c.Names, o.Name) {
			names = append(names, o.Name)
			commands = append(commands, "'orchctl cert rm "+strings.Join(o.By, " ")+"'")
		}
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(commands)
	return fmt.Errorf("%w: the certificate is stored, but is not served for %s because another upload has precedence: "+
		"run %s, or run 'orchctl upgrade --finish' and upload it again",
		fsm.ErrExists, strings.Join(names, ", "), strings.Join(slices.Compact(commands), " and "))
}

package fsm

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// SetDNSLogin replaces the login. One without a token logs out.
type SetDNSLogin struct {
	Login DNSLogin `json:"login,omitzero"`
	Force bool     `json:"force,omitempty"` // forget withdrawn records outside the new zones
	By    string   `json:"by" level:"18"`
}

// SetDNSAddresses replaces the addresses that a user has assigned to a node.
type SetDNSAddresses struct {
	Node  string   `json:"node" level:"18"`
	Addrs []string `json:"addrs,omitempty"`
	By    string   `json:"by,omitempty"`
}

// ReportDNS records what the leader has found at the provider, and what it is about to delete.
type ReportDNS struct {
	Seen    uint64      `json:"seen" level:"18"` // DNS.Index
	Records []DNSRecord `json:"records,omitempty"`
	Problem string      `json:"problem,omitempty"`
}

// Kind implements Command.
func (SetDNSLogin) Kind() Kind     { return KindSetDNSLogin }
func (SetDNSAddresses) Kind() Kind { return KindSetDNSAddresses }
func (ReportDNS) Kind() Kind       { return KindReportDNS }

func (c SetDNSLogin) author() string     { return c.By }
func (c SetDNSAddresses) author() string { return c.By }

func (c SetDNSLogin) apply(d *draft) (any, error) {
	// Earlier levels ignore a login that has the stored token, whatever its zones.
	keepsZones := d.AtLevel() < SafeDefaultsLevel || c.Login.HasZonesOf(d.DNS.Login)
	if c.Login.Token == d.DNS.Login.Token && keepsZones {
		return nil, nil
	}

	next := DNS{Login: c.Login, Owners: d.DNS.Owners, Index: d.index}
	for _, r := range d.DNS.Records {
		if slices.ContainsFunc(c.Login.Zones, func(z DNSZone) bool { return z.Name == r.Zone }) {
			next.Records = append(next.Records, r)
		} else if r.Withdrawn() && !c.Force {
			return nil, fmt.Errorf("%w: the record of %s for node %s is withdrawn, and would never return: "+
				"start or undrain the node first, or run 'orchctl dns logout --force'", ErrOutOfRange, r.Name, r.Node)
		}
	}

	if c.Login.Token == "" {
		d.addEvent("dns-logout", "", 0, "", d.DNS.Login.Provider)
	} else {
		d.addEvent("dns-login", "", 0, "", c.Login.Provider)
	}

	d.DNS, d.Certificates = next, slices.Clone(d.Certificates)
	for i, x := range d.Certificates { // orders may have failed for lack of this token
		if x.RetryAt > 0 && c.Login.Covers(x.Names[0]) {
			d.Certificates[i].Tries, d.Certificates[i].RetryAt = 0, 0
		}
	}

	return nil, nil
}

func (c SetDNSAddresses) apply(d *draft) (any, error) {
	if _, ok := d.Node(c.Node); !ok {
		return nil, fmt.Errorf("%w: %q", ErrNoSuchNode, c.Node)
	}

	owners := map[string]string{}
	maps.Copy(owners, d.DNS.Owners)
	maps.DeleteFunc(owners, func(_, node string) bool {
		_, exists := d.Node(node)
		return node == c.Node || !exists
	})
	for _, addr := range c.Addrs {
		owners[addr] = c.Node
	}

	if !maps.Equal(owners, d.DNS.Owners) {
		d.DNS.Owners = owners
		d.DNS.Checked = false
		d.DNS.Index = d.index
		d.addEvent("dns-address", "", 0, c.Node, strings.Join(c.Addrs, ", "))
	}

	return nil, nil
}

func (c ReportDNS) apply(d *draft) (any, error) {
	if c.Seen != d.DNS.Index || d.DNS.Login.Token == "" {
		return nil, fmt.Errorf("%w: the DNS settings have changed", ErrStale)
	}

	before, reported := map[[2]string]string{}, map[string]bool{}
	for _, r := range d.DNS.Records {
		before[[2]string{r.Name, r.Addr}] = r.Status
	}

	for _, r := range c.Records {
		if (before[[2]string{r.Name, r.Addr}] == DNSWithdrawn) != (r.Status == DNSWithdrawn) && !reported[r.Node] {
			reported[r.Node] = true
			d.addEvent("dns-"+r.Status, "", 0, r.Node, r.Addr)
		}
	}

	d.DNS.Records = c.Records
	d.DNS.Problem = c.Problem
	d.DNS.Checked = true
	d.DNS.Index = d.index
	d.Changed = d.index
	return nil, nil
}

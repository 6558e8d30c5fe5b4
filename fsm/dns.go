package fsm

import (
	"slices"
	"strings"
)

// DNS is the cluster's login at a DNS provider, and the records that failover manages there.
type DNS struct {
	Login DNSLogin `json:"login,omitzero"`
	// Owners maps the addresses that a user has assigned, such as those behind NAT, to their nodes.
	Owners  map[string]string `json:"owners,omitempty"`
	Records []DNSRecord       `json:"records,omitempty"`
	Problem string            `json:"problem,omitempty"` // why the leader's last pass failed
	// Checked is false until the leader has read the zones with the current Login and Owners.
	Checked bool   `json:"checked,omitempty"`
	Index   uint64 `json:"index,omitempty"` // of the last change
}

// DNSLogin gives access to zones at a DNS provider.
type DNSLogin struct {
	Provider string    `json:"provider"`
	URL      string    `json:"url"`   // of the API
	Token    string    `json:"token"` // sealed; see agent/cluster/pki
	Zones    []DNSZone `json:"zones"`
}

// HasZonesOf reports whether two logins have the same zones, in any order.
func (l DNSLogin) HasZonesOf(other DNSLogin) bool {
	for _, zone := range l.Zones {
		isSame := func(z DNSZone) bool {
			return z.ID == zone.ID && z.Name == zone.Name && slices.Equal(z.NameServers, zone.NameServers)
		}
		if !slices.ContainsFunc(other.Zones, isSame) {
			return false
		}
	}
	return len(l.Zones) == len(other.Zones)
}

// DNSZone is a zone that the token could edit at the time of the login.
type DNSZone struct {
	ID          string   `json:"id"`
	Name        string   `json:"name"`
	NameServers []string `json:"name_servers"`
}

// DNSRecord is a node's A or AAAA record, with all that is needed to create it again.
type DNSRecord struct {
	Zone       string `json:"zone"`
	Name       string `json:"name"`
	Addr       string `json:"addr"`
	Node       string `json:"node"`
	Status     string `json:"status"`
	TTL        int    `json:"ttl"` // seconds; 1 means automatic
	Proxied    bool   `json:"proxied,omitempty"`
	Attributes string `json:"attributes,omitempty"` // the provider's other settings, as JSON
}

// The values of DNSRecord.Status.
const (
	DNSPublished   = "published"
	DNSKept        = "kept"        // its node is not serving, but no other record can take over
	DNSWithdrawing = "withdrawing" // committed before the record is deleted
	DNSWithdrawn   = "withdrawn"
)

// Withdrawn reports whether the state may have the only copy of the record.
func (r DNSRecord) Withdrawn() bool { return r.Status == DNSWithdrawing || r.Status == DNSWithdrawn }

// Zone returns the most specific zone that contains a name.
func (l DNSLogin) Zone(name string) (best DNSZone, found bool) {
	for _, z := range l.Zones {
		if strings.HasSuffix("."+name, "."+z.Name) && len(z.Name) > len(best.Name) {
			best, found = z, true
		}
	}
	return best, found
}

// Covers reports whether a name is in one of the zones.
func (l DNSLogin) Covers(name string) bool {
	_, found := l.Zone(name)
	return found
}

package cloudflare

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"orch/fsm"
)

// zonePlan is the state of a zone's managed records, and the changes that they need.
type zonePlan struct {
	records        []fsm.DNSRecord
	posts, deletes []record
}

// nodeRecord is a node's record, at Cloudflare or only in the state.
type nodeRecord struct {
	fsm.DNSRecord
	id     string // empty if it is not at Cloudflare
	wanted bool
	// deleting is true if an earlier request to delete it may still take effect.
	deleting bool
}

// canReplace reports whether clients can use r once other is deleted. Without its last proxied record, a
// name would reveal the addresses of the others.
func (r nodeRecord) canReplace(other nodeRecord) bool {
	staysPublished := r.id != "" && r.wanted && !r.deleting
	return staysPublished && (r.Proxied || !other.Proxied)
}

func recordType(addr string) string {
	if strings.Contains(addr, ":") {
		return "AAAA"
	}
	return "A"
}

// planZone compares a zone's live records with the state and with the nodes that should get clients.
func planZone(v *fsm.State, zone string, live []record, owners map[string]string, serving []string) (p zonePlan) {
	sets := map[string][]nodeRecord{} // by name and type
	deleting := map[[2]string]bool{}
	for _, r := range v.DNS.Records {
		deleting[[2]string{r.Name, r.Addr}] = r.Status == fsm.DNSWithdrawing
	}

	add := func(r fsm.DNSRecord, id string) {
		key, owner := r.Name+" "+recordType(r.Addr), owners[r.Addr]
		if owner != "" && owner != sharedOwner {
			r.Node = owner
		}
		if !slices.ContainsFunc(sets[key], func(o nodeRecord) bool { return o.Addr == r.Addr }) {
			wanted := owner == sharedOwner || slices.Contains(serving, owner)
			sets[key] = append(sets[key], nodeRecord{r, id, wanted, deleting[[2]string{r.Name, r.Addr}]})
		}
	}

	exists := map[[2]string]bool{}
	for _, r := range live {
		if r.Type != "A" && r.Type != "AAAA" {
			continue
		}
		addr := normalAddr(r.Content)
		exists[[2]string{r.Name, addr}] = true
		if owners[addr] != "" && owners[addr] != sharedOwner {
			other, _ := json.Marshal(r.attributes) // they were decoded from JSON
			add(fsm.DNSRecord{Zone: zone, Name: r.Name, Addr: addr, TTL: r.TTL, Proxied: r.Proxied, Attributes: string(other)}, r.ID)
		}
	}

	for _, r := range v.DNS.Records {
		deleted := r.Zone == zone && r.Withdrawn() && !exists[[2]string{r.Name, r.Addr}]
		if deleted && (isMember(v, r.Node) || isMember(v, owners[r.Addr])) {
			add(r, "")
		}
	}

	for _, set := range sets {
		p.addSet(set)
	}

	slices.SortFunc(p.records, func(a, b fsm.DNSRecord) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Addr, b.Addr)) })
	return p
}

// addSet plans the records of one name and type. The live ones come first.
func (p *zonePlan) addSet(set []nodeRecord) {
	if set[0].id == "" {
		// Failover leaves one record, so a user has deleted the name or pointed it elsewhere. That
		// may be temporary, so a copy is only forgotten when it is due to return.
		set = slices.DeleteFunc(set, func(r nodeRecord) bool { return r.wanted })
	}
	if !slices.ContainsFunc(set, func(r nodeRecord) bool { return r.Node != set[0].Node || r.id == "" }) {
		return // the name of one node
	}

	for _, r := range set {
		replaceable := slices.ContainsFunc(set, func(o nodeRecord) bool { return o.canReplace(r) })
		switch {
		case r.id == "":
			r.Status = fsm.DNSWithdrawn
			if r.wanted {
				post := record{Type: recordType(r.Addr), Name: r.Name, Content: r.Addr, TTL: r.TTL, Proxied: r.Proxied}
				_ = json.Unmarshal([]byte(r.Attributes), &post.attributes) // planZone encoded them
				p.posts = append(p.posts, post)
			}
		case r.wanted && (!r.deleting || !replaceable): // otherwise it returns with a new ID, which a late request misses
			r.Status = fsm.DNSPublished
		case replaceable:
			r.Status, p.deletes = fsm.DNSWithdrawing, append(p.deletes, record{ID: r.id})
		default:
			r.Status = fsm.DNSKept
		}

		p.records = append(p.records, r.DNSRecord)
	}
}

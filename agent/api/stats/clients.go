package stats

import (
	"cmp"
	"fmt"
	"slices"
)

const (
	// NodeLimit is how many agents and networks a node reports, and ClusterLimit how many a user gets.
	NodeLimit    = 200
	ClusterLimit = 50

	// With proxyShare of at least minProxyRequests, all clients look like one proxy.
	proxyShare       = 0.95
	minProxyRequests = 10
)

// ClientLoad is what some clients have sent.
type ClientLoad struct {
	Requests uint64 `json:"requests"`
	// Refused counts the requests that an access rule has refused.
	Refused uint64 `json:"refused"`
	// TimeMS is the time that the requests have spent in containers, until their response headers.
	TimeMS float64 `json:"time_ms"`
}

func (l *ClientLoad) add(other ClientLoad) {
	l.Requests += other.Requests
	l.Refused += other.Refused
	l.TimeMS += other.TimeMS
}

// ClientEntry is a user agent or a network.
type ClientEntry struct {
	Name string `json:"name"` // empty if it is unknown
	ClientLoad
	// The shares are of the report's load, from 0 to 1.
	RequestShare float64  `json:"request_share"`
	TimeShare    float64  `json:"time_share"`
	Services     []string `json:"services"`
}

// ClientRanking has the clients with the largest sum of their two shares first.
type ClientRanking struct {
	Top []ClientEntry `json:"top"`
	// Estimated means that there were too many clients to count them all. Each figure is then a lower bound.
	Estimated bool `json:"estimated"`
}

// ClientReport says who has sent the requests of some services. Its own Load is exact.
type ClientReport struct {
	ClientLoad
	// ViaUntrustedProxy counts the requests whose X-Forwarded-For was ignored.
	ViaUntrustedProxy uint64        `json:"via_untrusted_proxy"`
	Agents            ClientRanking `json:"agents"`
	Networks          ClientRanking `json:"networks"`
}

// MergeClients returns the sum of reports.
func MergeClients(reports []ClientReport) (sum ClientReport) {
	var agents, networks []ClientRanking
	for _, r := range reports {
		sum.add(r.ClientLoad)
		sum.ViaUntrustedProxy += r.ViaUntrustedProxy
		agents = append(agents, r.Agents)
		networks = append(networks, r.Networks)
	}

	sum.Agents = mergeRankings(agents, sum.ClientLoad)
	sum.Networks = mergeRankings(networks, sum.ClientLoad)
	return sum
}

func mergeRankings(rankings []ClientRanking, total ClientLoad) ClientRanking {
	merged := ClientRanking{Top: []ClientEntry{}}
	positions := map[string]int{}
	for _, ranking := range rankings {
		merged.Estimated = merged.Estimated || ranking.Estimated

		for _, entry := range ranking.Top {
			i, isKnown := positions[entry.Name]
			if !isKnown {
				i = len(merged.Top)
				positions[entry.Name] = i
				merged.Top = append(merged.Top, ClientEntry{Name: entry.Name})
			}

			merged.Top[i].add(entry.ClientLoad)
			merged.Top[i].Services = append(merged.Top[i].Services, entry.Services...)
		}
	}

	for i := range merged.Top {
		entry := &merged.Top[i]
		entry.RequestShare = share(float64(entry.Requests), float64(total.Requests))
		entry.TimeShare = share(entry.TimeMS, total.TimeMS)
		slices.Sort(entry.Services)
		entry.Services = slices.Compact(entry.Services)
	}

	slices.SortFunc(merged.Top, func(a, b ClientEntry) int {
		return cmp.Or(cmp.Compare(b.RequestShare+b.TimeShare, a.RequestShare+a.TimeShare), cmp.Compare(a.Name, b.Name))
	})
	return merged
}

func share(part, whole float64) float64 {
	if whole == 0 {
		return 0
	}
	return min(part/whole, 1)
}

// CutForMerge shortens a node's report. Other nodes may list what it leaves out, so their sum is then an estimate.
func (r ClientReport) CutForMerge() ClientReport {
	r.Agents.Estimated = r.Agents.Estimated || len(r.Agents.Top) > NodeLimit
	r.Networks.Estimated = r.Networks.Estimated || len(r.Networks.Top) > NodeLimit
	return r.Cut(NodeLimit)
}

// Cut keeps the first agents and networks.
func (r ClientReport) Cut(limit int) ClientReport {
	r.Agents.Top = r.Agents.Top[:min(len(r.Agents.Top), limit)]
	r.Networks.Top = r.Networks.Top[:min(len(r.Networks.Top), limit)]
	return r
}

// BehindProxy reports whether all clients look like one proxy, and says what to do. One client's flood looks the
// same, and anybody can send the header, so the advice has a condition.
func (r ClientReport) BehindProxy() (advice string, looksSo bool) {
	if r.Requests < minProxyRequests {
		return "", false
	}

	const format = "all clients look like one proxy: %.0f%% of the requests %s. That can also be one client's flood. " +
		"If you do use a load balancer or a CDN, start orchd with its addresses in %s before you deny a network"

	if forwarded := share(float64(r.ViaUntrustedProxy), float64(r.Requests)); forwarded >= proxyShare {
		return fmt.Sprintf(format, 100*forwarded, "have an X-Forwarded-For that is not trusted", "--trusted-proxies"), true
	}

	for _, network := range r.Networks.Top {
		if network.Name != "" && network.RequestShare >= proxyShare {
			const flags = "--trusted-proxies or --proxy-protocol-from"
			return fmt.Sprintf(format, 100*network.RequestShare, "come from "+network.Name, flags), true
		}
	}
	return "", false
}

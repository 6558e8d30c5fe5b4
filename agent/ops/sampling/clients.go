package sampling

import (
	"time"

	"orch/agent/api/stats"
	"orch/proxy"
)

// recentClients returns who has sent the requests of some services to this node.
func recentClients(p *proxy.Proxy, services []string) stats.ClientReport {
	var minutes []stats.ClientReport
	for _, service := range services {
		for _, counts := range p.Clients(service) {
			minutes = append(minutes, stats.ClientReport{
				ClientLoad: clientLoad(counts.Total), ViaUntrustedProxy: counts.ViaUntrustedProxy,
				Agents: clientRanking(service, counts.Agents), Networks: clientRanking(service, counts.Networks),
			})
		}
	}
	return stats.MergeClients(minutes).CutForMerge()
}

func clientRanking(service string, top proxy.TopClients) stats.ClientRanking {
	services := []string{service}

	ranking := stats.ClientRanking{Estimated: top.Estimated}
	for name, load := range top.Loads {
		ranking.Top = append(ranking.Top, stats.ClientEntry{Name: name, ClientLoad: clientLoad(load), Services: services})
	}
	return ranking
}

func clientLoad(l proxy.ClientLoad) stats.ClientLoad {
	return stats.ClientLoad{Requests: l.Requests, Refused: l.Refused, TimeMS: float64(l.Time) / float64(time.Millisecond)}
}

package sampling

import (
	"time"

	"orch/agent/api/clients"
	"orch/proxy"
)

// recentClients returns who has sent the requests of some services to this node.
func recentClients(p *proxy.Proxy, services []string) clients.Report {
	var minutes []clients.Report
	for _, service := range services {
		for _, counts := range p.Clients(service) {
			minutes = append(minutes, clients.Report{
				Load: clientLoad(counts.Total), ViaUntrustedProxy: counts.ViaUntrustedProxy,
				Agents: clientRanking(service, counts.Agents), Networks: clientRanking(service, counts.Networks),
			})
		}
	}
	return clients.Merge(minutes).CutForMerge()
}

func clientRanking(service string, top proxy.TopClients) clients.Ranking {
	services := []string{service}

	ranking := clients.Ranking{Estimated: top.Estimated}
	for name, load := range top.Loads {
		ranking.Top = append(ranking.Top, clients.Entry{Name: name, Load: clientLoad(load), Services: services})
	}
	return ranking
}

func clientLoad(l proxy.ClientLoad) clients.Load {
	return clients.Load{Requests: l.Requests, Refused: l.Refused, TimeMS: float64(l.Time) / float64(time.Millisecond)}
}

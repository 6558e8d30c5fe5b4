package control

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"orch/agent/control/probe"
	"orch/fsm"
	"orch/fsm/appspec"
)

func (h *healthChecker) pageTarget(ctx context.Context, v *fsm.State, row fsm.Container) probe.PageTarget {
	sv, _ := v.Service(row.Service)
	s := sv.SpecOf(row)
	seen := h.visitsOf(ctx, v, sv.Name)

	host := cmp.Or(statedHost(s), seen.host)
	isGuess := host == ""
	if isGuess && len(s.Hosts) > 0 {
		host = strings.Replace(s.Hosts[0], "*", "www", 1)
	}

	return probe.PageTarget{
		Addr: h.cfg.DialAddr(v, row), Protocol: s.Protocol, Host: host, MayClose: isGuess,
		HTTPS: seen.https || hasCertificate(v, host),
	}
}

// statedHost returns a name that a spec says its containers accept, or "".
func statedHost(s appspec.Spec) string {
	if s.Health.Host != "" {
		return s.Health.Host
	}

	for _, host := range s.Hosts {
		_, isRedirected := s.Redirect[host] // by the proxy, so the application never sees that name
		if !isRedirected && !strings.HasPrefix(host, "*") {
			return host
		}
	}
	return ""
}

func hasCertificate(v *fsm.State, host string) bool {
	name, _, _ := strings.Cut(appspec.NormalHost(host), ":")
	return slices.ContainsFunc(v.Certificates, func(c fsm.Certificate) bool {
		return len(c.Pair.Chain) > 0 && c.Covers(name)
	})
}

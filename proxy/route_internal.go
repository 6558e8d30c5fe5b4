package proxy

import (
	"strings"

	"orch/proxy/http1"
)

// internalPrefix is the prefix of a service's internal paths.
const internalPrefix = "/api/v1/_"

// isInternalPath reports whether any server might interpret p, raw or decoded, as an internal path.
func isInternalPath(p string) bool {
	if isCanonicalPath(p) {
		return len(p) >= len(internalPrefix) && strings.EqualFold(p[:len(internalPrefix)], internalPrefix)
	}
	return traversesInternal(p)
}

// isCanonicalPath reports whether p contains nothing that servers interpret differently.
func isCanonicalPath(p string) bool {
	if p == "" || p[0] != '/' {
		return false
	}
	for i := range len(p) {
		switch c := p[i]; {
		case c == '%', c == ';', c == '\\', c >= 0x80:
			return false
		case (c == '/' || c == '.') && i > 0 && p[i-1] == '/':
			return false
		}
	}
	return true
}

// traversesInternal resolves a path as any server might: fully decoded, case-insensitively, and
// without empty segments, dot segments or parameters. It reports whether the path enters the
// internal prefix at any point, even if it leaves again, because some servers do not resolve the
// rest, as in /api/v1/_crash/.. for example.
func traversesInternal(p string) bool {
	for layer := 0; ; layer++ {
		next := http1.PercentDecode(p)
		if next == p {
			break
		}
		p = next
		if layer == maxDecodes {
			return true // no legitimate client encodes this many times
		}
	}

	var segments []string
	for s := range strings.SplitSeq(strings.ReplaceAll(p, "\\", "/"), "/") {
		s, _, _ = strings.Cut(s, ";")
		switch s {
		case "", ".":
		case "..":
			segments = segments[:max(len(segments)-1, 0)]
		default:
			segments = append(segments, s)
			if internal := "/" + strings.Join(segments, "/"); len(segments) == internalDepth &&
				strings.EqualFold(internal[:min(len(internalPrefix), len(internal))], internalPrefix) {
				return true
			}
		}
	}

	return false
}

const (
	maxDecodes    = 8 // more layers of percent-encoding than any chain of servers decodes
	internalDepth = 3 // segments in internalPrefix
)

// countsForScaling reports whether a non-internal request counts for autoscaling. Requests under
// /api/ count, or all requests with CountAll, except for the prefixes in Uncounted.
func countsForScaling(s *service, path string) bool {
	if !s.CountAll && !strings.HasPrefix(path, "/api/") {
		return false
	}
	for _, u := range s.Uncounted {
		if strings.HasPrefix(path, u) {
			return false
		}
	}
	return true
}

// alivePath is where the node reports whether it accepts requests, for load balancers and DNS
// health checks. It is never routed to a service.
const alivePath = "/-/alive"

// aliveResponse returns the response for alivePath. Service health is irrelevant, because a node
// without containers still forwards requests.
func (p *Proxy) aliveResponse(r *routingTable) error {
	if r.table.Unavailable || p.shuttingDown.Load() {
		return errNodeUnavailable
	}
	return errAlive
}

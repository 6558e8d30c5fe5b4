package proxy

import (
	"bytes"
	"net/http"
	"net/netip"
	"strings"
)

// deniedMessage does not tell a crawler what to change.
const deniedMessage = "this service does not accept your requests"

var (
	errDeniedAddress = &localResponse{
		status: http.StatusForbidden, message: deniedMessage, limit: limitDeny, customPage: pageForbidden,
	}
	errDeniedAgent = &localResponse{
		status: http.StatusForbidden, message: deniedMessage, limit: limitDeny, customPage: pageForbidden,
		reason: "the client's user agent is denied (deny.agents)",
	}
)

// refusalOf applies the rules about addresses and agents, and returns nil if they admit the client.
func (s *service) refusalOf(client netip.Addr, agent string) *localResponse {
	switch {
	case anyContains(s.DenyAddresses, client.WithZone("")):
		return errDeniedAddress
	case s.deniedAgents.match(agent):
		return errDeniedAgent
	case !s.allows(client):
		return errNotAllowed
	}
	return nil
}

// agentParts are parts of user agents, in lower case.
type agentParts [][]byte

func newAgentParts(entries []string) (parts agentParts) {
	for _, entry := range entries {
		parts = append(parts, []byte(strings.ToLower(entry)))
	}
	return parts
}

// match reports whether an agent contains one of the parts, with ASCII letters in any case.
func (parts agentParts) match(agent string) bool {
	if len(parts) == 0 {
		return false
	}

	lower := append(make([]byte, 0, 512), agent...) // on the stack, unless it is unusually long
	for i, c := range lower {
		if 'A' <= c && c <= 'Z' {
			lower[i] += 'a' - 'A'
		}
	}

	for _, part := range parts {
		if bytes.Contains(lower, part) {
			return true
		}
	}
	return false
}

package sampling

import (
	"orch/fsm"
	"orch/proxy"
)

// WatchesFirstResponse reports whether the proxy should look for the first response of a service's newest build.
func WatchesFirstResponse(v *fsm.State, s fsm.Service) bool {
	return v.AtLevel() >= fsm.ExplicitSettingsLevel && s.JudgedByResponses() &&
		s.Newest().FirstResponse != fsm.FirstResponseSeen
}

// unreportedFirstResponse returns what this node's proxy knows of a first response and the state lacks, or "".
func unreportedFirstResponse(v *fsm.State, sv fsm.Service, counts func() []proxy.BuildResponses) fsm.FirstResponse {
	if !WatchesFirstResponse(v, sv) {
		return ""
	}

	newest := sv.Newest()
	var unreported fsm.FirstResponse
	for _, c := range counts() {
		if c.Service != sv.Name || c.Build != newest.Build {
			continue
		}
		if c.Responded {
			return fsm.FirstResponseSeen
		}
		if c.Waited && newest.FirstResponse == "" {
			unreported = fsm.FirstResponseAwaited
		}
	}

	return unreported
}

package sampling

import (
	"orch/fsm"
	"orch/proxy"
)

// unreportedFirstResponse returns what this node's proxy knows of a first response and the state lacks, or "".
func unreportedFirstResponse(v *fsm.State, sv fsm.Service, counts func() []proxy.BuildResponses) fsm.FirstResponse {
	if !fsm.WatchesFirstResponse(v, sv) {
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

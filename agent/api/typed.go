package api

import "orch/fsm"

// Normalize converts a spec as users write it to the form stored in the state, with defaults filled
// in. Call it on every spec from outside, so that an equivalent file causes no update.
func typed(spec fsm.Spec) fsm.Spec {
	spec.Source = sourceOf(spec)
	var capabilities []string // do not modify the caller's slice
	for _, c := range spec.Capabilities {
		capabilities = append(capabilities, fsm.NormalCapability(c))
	}
	spec.Capabilities = capabilities
	switch spec.Protocol {
	case fsm.HTTP:
		spec.Protocol = ""
	case "h2c", "grpc":
		spec.Protocol = fsm.HTTP2
	}
	return normalizeHosts(normalizeOptions(spec).WithDefaults())
}

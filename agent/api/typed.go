package api

import "orch/fsm"

// typed is a spec as the state keeps it, of one as people write it; whoever reads a spec from
// outside calls it, so that a file that says the same is no change.
func typed(spec fsm.Spec) fsm.Spec {
	spec.Source = sourceOf(spec)
	var keeps []string // not those of the caller
	for _, c := range spec.Capabilities {
		keeps = append(keeps, fsm.NormalCapability(c))
	}
	spec.Capabilities = keeps
	switch spec.Protocol {
	case fsm.HTTP:
		spec.Protocol = ""
	case "h2c", "grpc":
		spec.Protocol = fsm.HTTP2
	}
	return sentHosts(normalizeOptions(spec).WithDefaults())
}

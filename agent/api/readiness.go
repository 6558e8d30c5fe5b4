package api

import (
	"cmp"
	"fmt"
	"slices"

	"orch/fsm"
)

// withReadiness adds the result of a container's readiness check, if it has one.
func (r Row) withReadiness(v *fsm.State, c fsm.Container) Row {
	sv, _ := v.Service(c.Service)
	if sv.SpecOf(c).Ready == nil {
		return r
	}
	ready := sv.IsReady(c)
	r.Ready = &ready
	switch {
	case !c.PassesCheck(): // the reason says more than readiness
	case ready:
		r.Reason = "ready"
	default:
		r.Reason = "not ready: " + cmp.Or(c.UnreadyReason, "not checked yet")
	}
	if r.Reason != "" {
		r.Code = cmp.Or(r.Code, fsm.CauseOther)
	}
	return r
}

// ReadinessImpairments reports the services that have healthy containers but no ready one.
func ReadinessImpairments(v *fsm.State) (out []Impairment) {
	for _, sv := range v.Services {
		healthy := v.Rotation(sv.Name)
		i := slices.IndexFunc(healthy, func(c fsm.Container) bool { return c.UnreadyReason != "" })
		if i < 0 || slices.ContainsFunc(healthy, sv.IsReady) {
			continue
		}
		out = append(out, Impairment{What: "service", Subject: sv.Name + "/ready",
			Reason:  fmt.Sprintf("no container of %s is ready; %[1]s/%d: %s", sv.Name, healthy[i].Number, healthy[i].UnreadyReason),
			Meaning: fmt.Sprintf("it gets no traffic until one passes its readiness check; see 'orchctl logs %s'", sv.Name)})
	}
	return out
}

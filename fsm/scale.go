package fsm

import (
	"slices"

	"orch/fsm/appspec"
)

// ManualRange returns the numbers of replicas that ManualScale may give a service at revision r.
func (s *State) ManualRange(r Revision) (lowest, highest int) {
	if s.AtLevel() >= SafeDefaultsLevel && r.HasDefaultCount() && !s.IsPreview(r.Spec.Project) {
		return 1, appspec.MaxContainers
	}
	return r.Spec.Scale.Min, r.Spec.Scale.Max
}

// HasDefaultCount reports whether the revision's number of replicas is no limit, as deploy.replicas is none for
// 'docker compose scale'. A range is a limit, and so is a number that a volume relies on.
func (r Revision) HasDefaultCount() bool {
	scale := r.Spec.Scale
	reliesOnCount := func(v appspec.Volume) bool {
		return v.Scope == appspec.ScopeReplica || (scale.Max == 1 && !v.PerNode())
	}

	isFixed := r.Marks.Compose && scale.Min == scale.Max
	return isFixed && !r.Spec.RunOnce && !slices.ContainsFunc(r.Spec.Volumes, reliesOnCount)
}

// MaxReplicas returns how many containers of revision r the service may run.
func (s *State) MaxReplicas(sv Service, r Revision) int {
	_, highest := s.ManualRange(r)
	return max(r.Spec.Scale.Max, min(sv.Manual, highest))
}

// manualScaleAt returns the Service.Manual that holds once r is added to sv. A manual scale outlasts updates, but a
// new number in the file ends it.
func (s *State) manualScaleAt(sv Service, r Revision) int {
	if sv.Manual == 0 {
		return 0
	}

	lowest, highest := r.Spec.Scale.Min, r.Spec.Scale.Max
	keepsCount := sv.Spec.Scale.Min == lowest && sv.Spec.Scale.Max == highest
	if keepsCount || len(sv.Revisions) == 0 {
		lowest, highest = s.ManualRange(r)
	}
	return min(max(sv.Manual, lowest), highest)
}

// minReplicas returns scale.min, or a manual scale below it.
func (sv Service) minReplicas() int {
	if sv.Manual != 0 {
		return min(sv.Manual, sv.Spec.Scale.Min)
	}
	return sv.Spec.Scale.Min
}

package fsm

import "orch/fsm/appspec"

// CheckRedirects returns a SpecError for the redirects of spec that no request can reach, or nil.
// It is not part of Validate because earlier releases accepted them: one that was already
// unreachable in the stored spec must not block other changes to the service.
func (s *State) CheckRedirects(spec appspec.Spec) error {
	stored, _ := s.Service(spec.Name)
	var faults appspec.SpecError
	for _, from := range sortedKeys(spec.Redirect) {
		if _, had := stored.Spec.Redirect[from]; had && stored.Spec.UnreachableRedirect(from) != "" {
			continue
		}
		if want := spec.UnreachableRedirect(from); want != "" {
			faults = append(faults, appspec.Fault{"redirect." + from, "", "no request reaches this redirect: " + want})
		}
	}
	if len(faults) == 0 {
		return nil
	}
	return faults
}

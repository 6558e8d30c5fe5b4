package snapshot

import (
	"fmt"
	"maps"
	"reflect"
	"slices"

	"orch/fsm"
	"orch/fsm/appspec"
)

// LeftOut is an update that a restore does not bring back, because it has not served. Exports store it.
type LeftOut struct {
	Revision uint64 `json:"revision"`
	Image    string `json:"image"`
	Failed   bool   `json:"failed,omitempty"`
	// Good is the revision that returns instead. A service without one has Awaits, and must stay stopped: it
	// has never run, because it needs the update of that service.
	Good   uint64 `json:"good,omitempty"`
	Awaits string `json:"awaits,omitempty"`
}

// String returns a sentence about the service, without its subject.
func (l LeftOut) String() string {
	if l.Awaits != "" {
		return fmt.Sprintf("has never run, and needs the update of %s that is left out", l.Awaits)
	}
	outcome := "had not finished"
	if l.Failed {
		outcome = "had failed"
	}
	return fmt.Sprintf("returns as revision %d: its update to revision %d (%s) %s, and is left out",
		l.Good, l.Revision, l.Image, outcome)
}

// LastGood returns the state that a restore brings back, and what that leaves out of each service. A service
// is rolled back to its last good revision, if it has one. Otherwise a new version could start without the
// migration that it was waiting for.
func LastGood(v *fsm.State) (*fsm.State, map[string]LeftOut) {
	served, leftOut := v, map[string]LeftOut{}
	for i, sv := range v.Services {
		newest := sv.Newest()
		good, ok := sv.LastGood()
		if !ok || sv.Removing || v.IsPreview(sv.Spec.Project) {
			continue
		}
		if newest.Outcome == fsm.Good || newest.From == good.Number { // it is good, or a rollback to the good one
			continue
		}

		// The command keeps the current backups and project, and takes no route from another service.
		rollBack := fsm.RollBack{Service: sv.Name, Left: newest.Number, To: good.Number, Failed: true}
		next, _, err := fsm.Apply(served, v.Applied, v.Term, v.Stamp, rollBack)
		if err != nil {
			continue // it refuses only what the conditions above exclude
		}

		served = next
		spec := &served.Services[i].Spec
		if spec.Public() && sv.Spec.Public() { // the proxy has enforced these since the apply
			spec.Deny = sv.Spec.Deny
			spec.Allow = sv.Spec.Allow
			spec.BasicAuth = sv.Spec.BasicAuth
			spec.RateLimit = sv.Spec.RateLimit
		}

		if !reflect.DeepEqual(*spec, sv.Spec) || good.ImageKey() != newest.ImageKey() { // a restart is no update
			leftOut[sv.Name] = LeftOut{Revision: newest.Number, Image: sv.Spec.Image, Good: good.Number,
				Failed: newest.Outcome == fsm.Failed}
		}
	}

	for i, sv := range served.Services {
		_, wasGood := sv.LastGood()
		for _, name := range slices.Sorted(maps.Keys(sv.Spec.DependsOn)) {
			only := appspec.Spec{Name: sv.Name, DependsOn: map[string]string{name: sv.Spec.DependsOn[name]}}
			if leftOut[sv.Name].Good != 0 && served.CheckDependencies(only) != nil { // it has served without that one
				spec := &served.Services[i].Spec
				spec.DependsOn = maps.Clone(spec.DependsOn)
				delete(spec.DependsOn, name)
			} else if !wasGood && leftOut[name].Good != 0 && v.AwaitsDependency(sv) {
				leftOut[sv.Name] = LeftOut{Revision: sv.Newest().Number, Image: sv.Spec.Image, Awaits: name}
			}
		}
	}

	return served, leftOut
}

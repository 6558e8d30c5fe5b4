// Package plan decides which spec is stored for a request, and describes what an apply, a rollback,
// or a move, import, export or restore of a volume would do. Its functions are pure: they read their
// arguments and a view of the state, and use no clock, disk or network.
//
// The types are the API's JSON and package api has aliases for them, so their fields are permanent.
package plan

import (
	"errors"

	"orch/fsm"
	"orch/fsm/appspec"
)

// ErrBadRequest means that the request is invalid.
var ErrBadRequest = errors.New("bad request")

// Try returns the state after a command, or v and the reason why the command is refused.
func Try(v *fsm.State, c fsm.Command) (*fsm.State, error) {
	next, _, err := fsm.Apply(v, v.Applied+1, v.Term, v.Stamp, c)
	return next, err
}

// StateWithSpec returns the state after applying spec, or v if the spec is refused.
func StateWithSpec(v *fsm.State, spec appspec.Spec) *fsm.State {
	c := fsm.PutService{Spec: spec, Shadowed: true, DataFrom: spec.Source.DataFrom, Marks: spec.Source.Marks}
	next, _ := Try(v, c)
	return next
}

// TrySpec returns the state after applying one of several specs, or its conflict with the earlier ones.
func TrySpec(v *fsm.State, spec appspec.Spec) (*fsm.State, error) {
	if err := v.CheckDependencies(spec); err != nil {
		return nil, err
	}
	return Try(v, SpecCommand(v, spec))
}

// SpecCommand returns the command that TrySpec tries.
func SpecCommand(v *fsm.State, spec appspec.Spec) fsm.PutService {
	spec.Separated.Services = resolveSeparated(v, spec)
	spec.EnvSet = resolveEnvSet(v, spec)
	// The plan of each spec has checked what it may share.
	return fsm.PutService{Spec: resolveScopes(v, spec), DataFrom: spec.Source.DataFrom, Share: true}
}

// StateWithout returns the state after removing services.
func StateWithout(v *fsm.State, services []string) *fsm.State {
	together := &fsm.DeploymentRequest{ID: "plan", Command: fsm.CommandRemove} // each deployment reads all services
	for _, name := range services {
		v, _ = Try(v, fsm.RemoveService{Name: name, Deployment: together}) // an unknown one loses nothing
	}
	return v
}

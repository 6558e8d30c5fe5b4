package fsm

import (
	"maps"
	"slices"
	"strings"

	"orch/fsm/appspec"
)

// EnvUndo has what the last SetEnv of a project has replaced, for 'orchctl env rollback'. Revisions would not do,
// because they are dropped, and an absent service has none.
type EnvUndo struct {
	Project  string        `json:"project"`
	Request  string        `json:"request,omitempty"`
	Services []ReplacedEnv `json:"services"`
	// Rollback is set if that command was itself an 'env rollback'.
	Rollback bool `json:"rollback,omitempty"`
	// Previous and PreviousRollback are those of the command before. They return if this one fails.
	Previous         []ReplacedEnv `json:"previous,omitempty"`
	PreviousRollback bool          `json:"previous_rollback,omitempty"`
	// Size is what it counts for in Usage.
	Size int `json:"size"`
}

// ReplacedEnv is the part of an EnvUndo for one service.
type ReplacedEnv struct {
	Service    string `json:"service"` // the name that the values are sealed for
	NameInFile string `json:"name_in_file"`
	// Earlier are the variables that were changed or removed, and Added the names of the new ones.
	Earlier map[string]appspec.SetVariable `json:"earlier,omitempty"`
	Added   []string                       `json:"added,omitempty"`
	// NewPasswordOf is the attached database, if any, that got a new URL. It no longer accepts the earlier one.
	NewPasswordOf string `json:"new_password_of,omitempty"`
}

func newReplacedEnv(service, nameInFile string, before, after map[string]appspec.SetVariable) ReplacedEnv {
	r := ReplacedEnv{Service: service, NameInFile: nameInFile, Earlier: maps.Clone(before)}
	for _, name := range sortedKeys(after) {
		old, existed := before[name]
		v := after[name]
		sameAttachment := old.Attachment.Database == v.Attachment.Database &&
			old.Attachment.Driver == v.Attachment.Driver
		switch {
		case !existed:
			r.Added = append(r.Added, name)
		case old == v:
			delete(r.Earlier, name)
		case v.Attachment.Database != "" && sameAttachment && old.Value != v.Value:
			r.NewPasswordOf = v.Attachment.Database
			delete(r.Earlier, name)
		}
	}

	if len(r.Earlier) == 0 {
		r.Earlier = nil // as after a snapshot
	}

	return r
}

func findEnvUndo(list []EnvUndo, project string) (int, bool) {
	return slices.BinarySearchFunc(list, project, func(u EnvUndo, project string) int {
		return strings.Compare(u.Project, project)
	})
}

// EnvUndo returns what the last SetEnv of a project has replaced. There is none from below IntegrityLevel.
func (s *State) EnvUndo(project string) (EnvUndo, bool) {
	if i, ok := findEnvUndo(s.EnvUndos, project); ok {
		return s.EnvUndos[i], true
	}
	return EnvUndo{}, false
}

func (d *draft) recordEnvUndo(project string, c SetEnv, services []ReplacedEnv) {
	if _, exists := d.Project(project); !exists || d.AtLevel() < IntegrityLevel {
		return
	}
	previous, _ := d.EnvUndo(project)
	d.putEnvUndo(EnvUndo{Project: project, Request: truncate(c.Request), Services: services, Rollback: c.Rollback,
		Previous: previous.Services, PreviousRollback: previous.Rollback})
}

// putEnvUndo stores a record, or removes it if it has no services.
func (d *draft) putEnvUndo(undo EnvUndo) {
	d.EnvUndos = filter(d.EnvUndos, func(u EnvUndo) bool { return u.Project != undo.Project })
	if len(undo.Services) == 0 {
		return
	}
	undo.Size = encodedSize(undo)
	i, _ := findEnvUndo(d.EnvUndos, undo.Project)
	d.EnvUndos = slices.Insert(slices.Clip(d.EnvUndos), i, undo)
}

// dropFailedEnvUndo forgets the commands of which an automatic rollback has left nothing to undo.
func (d *draft) dropFailedEnvUndo(project string) {
	hasEffect := func(r ReplacedEnv) bool { return !d.isEnvUndone(project, r) }
	for {
		undo, exists := d.EnvUndo(project)
		if !exists || slices.ContainsFunc(undo.Services, hasEffect) {
			return
		}
		d.putEnvUndo(EnvUndo{Project: project, Services: undo.Previous, Rollback: undo.PreviousRollback})
	}
}

func (s *State) isEnvUndone(project string, r ReplacedEnv) bool {
	kept, _ := s.FindKeptEnv(project, r.Service, r.NameInFile)
	spec := kept.Spec()
	if sv, present := s.PresentService(project, r.Service, r.NameInFile); present {
		spec = sv.Spec
	}
	return r.NewPasswordOf == "" && appspec.SameEnvSet(spec, appspec.Spec{EnvSet: r.undo(spec.EnvSet)})
}

// undo returns a copy of some variables without this change.
func (r ReplacedEnv) undo(current map[string]appspec.SetVariable) map[string]appspec.SetVariable {
	variables := maps.Collect(maps.All(current))
	maps.Copy(variables, r.Earlier)
	for _, name := range r.Added {
		delete(variables, name)
	}
	return variables
}

// dropEnvUndoOf forgets the earlier values of a service that leaves its project, and takes its variables with it.
func (d *draft) dropEnvUndoOf(spec appspec.Spec) {
	undo, exists := d.EnvUndo(spec.Project)
	if !exists {
		return
	}
	stays := func(r ReplacedEnv) bool { return r.NameInFile != spec.NameInFile() }
	undo.Services, undo.Previous = filter(undo.Services, stays), filter(undo.Previous, stays)
	d.putEnvUndo(undo)
}

// undoKeptEnv returns the absent services of a failed SetEnv to their earlier values.
func (d *draft) undoKeptEnv(project, request string) {
	undo, _ := d.EnvUndo(project)
	if undo.Request != request {
		return
	}
	for _, r := range undo.Services {
		kept, _ := d.FindKeptEnv(project, r.Service, r.NameInFile)
		if _, present := d.PresentService(project, r.Service, r.NameInFile); present || kept.Service != r.Service {
			continue
		}
		kept.Variables = r.undo(kept.Variables)
		d.putKeptEnv(kept)
	}
}

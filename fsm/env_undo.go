package fsm

import (
	"maps"
	"slices"
	"strings"
)

// EnvUndo has what the last SetEnv of a project has replaced, for 'orchctl env rollback'. Revisions would not do,
// because they are dropped, and an absent service has none.
type EnvUndo struct {
	Project  string        `json:"project"`
	Request  string        `json:"request,omitempty"`
	Services []ReplacedEnv `json:"services"`
	// Rollback is set if that command was itself an 'env rollback'.
	Rollback bool `json:"rollback,omitempty"`
	// Size is what it counts for in Usage.
	Size int `json:"size"`
}

// ReplacedEnv is the part of an EnvUndo for one service.
type ReplacedEnv struct {
	Service    string `json:"service"` // the name that the values are sealed for
	NameInFile string `json:"name_in_file"`
	// Earlier are the variables that were changed or removed, and Added the names of the new ones.
	Earlier map[string]SetVariable `json:"earlier,omitempty"`
	Added   []string               `json:"added,omitempty"`
	// NewPasswordOf is the attached database, if any, that got a new URL. It no longer accepts the earlier one.
	NewPasswordOf string `json:"new_password_of,omitempty"`
}

func newReplacedEnv(service, nameInFile string, before, after map[string]SetVariable) ReplacedEnv {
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
	undo := EnvUndo{Project: project, Request: truncate(c.Request), Services: services, Rollback: c.Rollback}
	undo.Size = encodedSize(undo)
	others := filter(d.EnvUndos, func(u EnvUndo) bool { return u.Project != project })
	i, _ := findEnvUndo(others, project)
	d.EnvUndos = slices.Insert(slices.Clip(others), i, undo)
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
		kept.Variables = maps.Collect(maps.All(kept.Variables))
		maps.Copy(kept.Variables, r.Earlier)
		for _, name := range r.Added {
			delete(kept.Variables, name)
		}
		d.putKeptEnv(kept)
	}
}

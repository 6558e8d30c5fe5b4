package fsm

import (
	"cmp"
	"fmt"
	"maps"

	"orch/fsm/appspec"
)

// setKept applies the part of a SetEnv for an absent service. It is no deployment, because nothing rolls out.
func (c SetEnv) setKept(d *draft, change ServiceEnv) (ReplacedEnv, error) {
	kept, _ := d.FindKeptEnv(change.Project, change.Service, change.NameInFile)
	variables, err := change.variables(kept.Variables, c.By, d.Stamp)
	if err != nil {
		return ReplacedEnv{}, err
	}

	undo, _ := d.EnvUndo(change.Project)
	if c.Request != "" && undo.Request == truncate(c.Request) { // a retry
		return ReplacedEnv{}, nil
	}

	_, present := d.PresentService(change.Project, change.Service, change.NameInFile)
	if !present && maps.Equal(kept.Variables, variables) {
		return ReplacedEnv{}, nil
	}
	if present || kept.Index != change.Base || kept.Service != change.Service {
		return ReplacedEnv{}, fmt.Errorf("%w: the variables of service %s", ErrStale, change.Service)
	}
	if err := cmp.Or(d.CheckNoDataRollback(change.Project), d.prepareKeptEnv(kept)); err != nil {
		return ReplacedEnv{}, err
	}

	replaced := newReplacedEnv(kept.Service, kept.NameInFile, kept.Variables, variables)
	kept.Variables = variables
	d.putKeptEnv(kept)
	d.appendEvent(Event{Kind: "project-changed", Project: kept.Project,
		Reason: kept.Project + ": variables of the absent service " + kept.NameInFile + " changed"})
	return replaced, nil
}

// prepareKeptEnv checks the names of a record, and adds an open project if there is none, as an apply would.
func (d *draft) prepareKeptEnv(k KeptEnv) error {
	if !appspec.ValidProjectName(k.Project) {
		return fmt.Errorf("%w: project %.80q: expected %s", ErrOutOfRange, k.Project, appspec.ExpectedProjectName)
	}
	for _, name := range []string{k.NameInFile, k.Service} {
		if !appspec.ValidName(name) {
			return fmt.Errorf("%w: service %.80q: expected a name of up to %d lower-case letters, digits and dashes",
				ErrOutOfRange, name, maxNameLength)
		}
	}
	_, err := d.editProject(k.Project)
	if err == nil && !d.KeepsEnv(k.Project) {
		return fmt.Errorf("%w: project %s is a rehearsal or is being removed, so it keeps no variables",
			ErrProjectConflict, k.Project)
	}
	return err
}

// DropKeptEnv deletes the variables of a project's absent services, and the values that 'env rollback' would return.
type DropKeptEnv struct {
	Project string `json:"project" level:"20"`
	By      string `json:"by,omitempty"`
}

// RestoreKeptEnv adds the variables of an export or a snapshot that MissingKeptEnv returns.
type RestoreKeptEnv struct {
	Kept KeptEnv `json:"kept" level:"20"`
	By   string  `json:"by,omitempty"`
}

// Kind implements Command.
func (DropKeptEnv) Kind() Kind    { return KindDropKeptEnv }
func (RestoreKeptEnv) Kind() Kind { return KindRestoreKeptEnv }

func (c DropKeptEnv) author() string    { return c.By }
func (c RestoreKeptEnv) author() string { return c.By }

func (c DropKeptEnv) apply(d *draft) (any, error) {
	if _, hasUndo := d.EnvUndo(c.Project); !hasUndo && len(d.ProjectKeptEnv(c.Project)) == 0 {
		return nil, nil
	}
	d.keepEnvOfProjects(func(project string) bool { return project != c.Project })
	d.appendEvent(Event{Kind: "project-changed", Project: c.Project, Reason: c.Project + ": kept variables deleted"})
	return nil, nil
}

func (d *draft) keepEnvOfProjects(keep func(project string) bool) {
	d.KeptEnv = filter(d.KeptEnv, func(k KeptEnv) bool { return keep(k.Project) })
	d.EnvUndos = filter(d.EnvUndos, func(u EnvUndo) bool { return keep(u.Project) })
}

func (c RestoreKeptEnv) apply(d *draft) (any, error) {
	missing, err := d.MissingKeptEnv(c.Kept)
	if err != nil || len(missing.Variables) == 0 {
		return nil, err
	}
	if err := d.prepareKeptEnv(missing); err != nil {
		return nil, err
	}
	current, _ := d.FindKeptEnv(missing.Project, missing.Service, missing.NameInFile)
	maps.Copy(missing.Variables, current.Variables)
	d.putKeptEnv(missing)
	return nil, nil
}

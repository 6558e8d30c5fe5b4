package fsm

import (
	"cmp"
	"fmt"
	"maps"

	"orch/fsm/appspec"
)

// SetEnv replaces Spec.EnvSet in some services, as one deployment of each project. The new revisions have the
// images of the current ones, and start no before command and no one-time service.
type SetEnv struct {
	Services []ServiceEnv `json:"services" level:"19"`
	// Request is unique for each request, so that a repeated command changes nothing.
	Request string `json:"request"`
	By      string `json:"by,omitempty"`
	Why     string `json:"why,omitempty"`
	// Rollback is set if the values are those of the project's EnvUndo.
	Rollback bool `json:"rollback,omitempty" level:"20"`
}

// ServiceEnv is the part of a SetEnv for one service.
type ServiceEnv struct {
	Service string `json:"service"`
	// Base is the revision that the change is based on.
	Base uint64 `json:"base"`
	// Values are sealed. They include the variables that stay.
	Values map[string]string `json:"values,omitempty"`
	// Attachments are those that change. Any other variable keeps its own for as long as it keeps its value.
	Attachments map[string]appspec.Attachment `json:"attachments,omitempty" level:"19"`
	// Project and NameInFile are set only for an absent service. Base is then its KeptEnv.Index.
	Project    string `json:"project,omitempty" level:"20"`
	NameInFile string `json:"name_in_file,omitempty" level:"20"`
}

// Kind implements Command.
func (SetEnv) Kind() Kind { return KindSetEnv }

func (c SetEnv) author() string { return c.By }

func (c SetEnv) apply(d *draft) (any, error) {
	byProject := map[string][]ReplacedEnv{}
	for _, change := range c.Services {
		project, set := change.Project, c.setKept
		if project == "" {
			sv, _ := d.Service(change.Service)
			project, set = sv.Spec.Project, c.setInService
		}

		replaced, err := set(d, change)
		if err != nil {
			return nil, err
		}
		if replaced.Service != "" {
			byProject[project] = append(byProject[project], replaced)
		}
	}

	for _, project := range sortedKeys(byProject) {
		d.recordEnvUndo(project, c, byProject[project])
	}

	return nil, nil
}

// variables returns what the change makes of the current variables. An unchanged one keeps its author and time.
func (e ServiceEnv) variables(current map[string]appspec.SetVariable, by string,
	at int64) (map[string]appspec.SetVariable, error) {
	if len(e.Values) == 0 {
		return nil, nil
	}
	variables := map[string]appspec.SetVariable{}
	for name, value := range e.Values {
		v := current[name]
		attachment, attaches := e.Attachments[name]
		if err := CheckAttachment(attachment); err != nil {
			return nil, err
		}
		attachmentChanged := attaches && v.Attachment != attachment
		if v.Value != value || attachmentChanged {
			v = appspec.SetVariable{Value: value, By: truncate(by), At: at, Attachment: attachment}
		}
		variables[name] = v
	}
	return variables, nil
}

// setInService adds a revision. It returns the zero value if nothing changes.
func (c SetEnv) setInService(d *draft, change ServiceEnv) (ReplacedEnv, error) {
	s, err := d.editService(change.Service)
	if err != nil {
		return ReplacedEnv{}, err
	}

	last := s.Newest()
	spec := s.Spec
	if spec.EnvSet, err = change.variables(s.Spec.EnvSet, c.By, d.Stamp); err != nil {
		return ReplacedEnv{}, err
	}

	isRetry := c.Request != "" && s.hasRestart(c.Request)
	switch {
	case isRetry || maps.Equal(s.Spec.EnvSet, spec.EnvSet):
		return ReplacedEnv{}, nil
	case s.Removing:
		return ReplacedEnv{}, fmt.Errorf("%w: %q is being deleted", ErrNoSuchService, s.Name)
	case last.Number != change.Base:
		return ReplacedEnv{}, fmt.Errorf("%w: service %s is at revision %d, not %d",
			ErrStale, s.Name, last.Number, change.Base)
	}

	if err := d.CheckNoDataRollback(spec.Project); err != nil {
		return ReplacedEnv{}, err
	}

	r := Revision{Number: last.Number + 1, Build: last.Number + 1, Spec: spec, Marks: last.Marks,
		ImageID: last.ImageID, Fingerprint: last.Fingerprint, Digest: last.Digest, Restart: truncate(c.Request),
		BeforeFrom: last.TaskID(), SkipsBefore: s.isPastBefore(), By: truncate(c.By), Why: truncate(c.Why)}
	// A new build would run again, or replace the containers for nothing but an attachment.
	if spec.RunOnce || s.Completed() || appspec.SameEnvSet(s.Spec, spec) {
		r.Build = last.Build
	}

	replaced := newReplacedEnv(s.Name, spec.NameInFile(), s.Spec.EnvSet, spec.EnvSet)
	s.Index = d.index
	d.addRevision(s, r)
	d.addEvent("service-changed", change.Service, 0, "", fmt.Sprintf("revision %d: variables changed", r.Number))
	d.usePreview(spec.Project)
	d.syncImages()

	sv, _ := d.Service(change.Service)
	d.recordChange(sv, DeploymentRequest{ID: c.Request, Command: CommandEnv, Why: c.Why})
	return replaced, nil
}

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
	if d.AtLevel() >= SafeDefaultsLevel {
		if err := d.addIsolatedProject(change.Project); err != nil {
			return ReplacedEnv{}, err
		}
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

// prepareKeptEnv checks the names of a record, and adds an open project if there is none.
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

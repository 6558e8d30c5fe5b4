package fsm

import (
	"fmt"
	"maps"
	"slices"
)

// SetVariable is an environment variable that 'orchctl env set' has given a service.
type SetVariable struct {
	Value string `json:"value"` // always stored sealed
	By    string `json:"by,omitempty"`
	At    int64  `json:"at,omitempty"` // timestamp, ms
	// Attachment is set if the value is the URL of an attached database. It is no part of the containers.
	Attachment Attachment `json:"attachment,omitzero" level:"19"`
}

// Environment returns all variables of a spec's containers. Those that a command has set win over the file's.
func (s Spec) Environment() map[string]string {
	env := map[string]string{}
	maps.Copy(env, s.Env)
	maps.Copy(env, s.SecretEnv)
	for name, v := range s.EnvSet {
		env[name] = v.Value
	}
	return env
}

// envSetValues returns EnvSet with nothing but the values.
func (s Spec) envSetValues() map[string]SetVariable {
	values := maps.Clone(s.EnvSet)
	for name, v := range values {
		values[name] = SetVariable{Value: v.Value}
	}
	return values
}

func sameEnvSet(a, b Spec) bool { return maps.Equal(a.envSetValues(), b.envSetValues()) }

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
	Attachments map[string]Attachment `json:"attachments,omitempty" level:"19"`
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
func (e ServiceEnv) variables(current map[string]SetVariable, by string, at int64) (map[string]SetVariable, error) {
	if len(e.Values) == 0 {
		return nil, nil
	}
	variables := map[string]SetVariable{}
	for name, value := range e.Values {
		v := current[name]
		attachment, attaches := e.Attachments[name]
		if err := attachment.Validate(); err != nil {
			return nil, err
		}
		attachmentChanged := attaches && v.Attachment != attachment
		if v.Value != value || attachmentChanged {
			v = SetVariable{Value: value, By: truncate(by), At: at, Attachment: attachment}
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
	if spec.RunOnce || s.Completed() || sameEnvSet(s.Spec, spec) {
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

// isPastBefore reports whether the newest revision has a before command that it no longer waits for.
func (sv Service) isPastBefore() bool { return len(sv.Spec.Before) > 0 && !sv.NeedsBeforeTask() }

// rollbackBuild returns the build and the BeforeFrom of a rollback to a revision. The rollback keeps the variables
// that were set since, so that revision's containers may not do.
func (sv Service) rollbackBuild(to Revision, spec Spec) (build, beforeFrom uint64) {
	newest := sv.Newest()
	switch {
	case sameEnvSet(to.Spec, spec), to.Spec.RunOnce, to.Spec.MayComplete() && sv.Completed():
		return to.Build, to.BeforeFrom
	case SameContainers(sv.Spec, spec) && sameEnvSet(newest.Spec, spec) && sameImage(newest, to):
		return newest.Build, to.TaskID()
	}
	return newest.Number + 1, to.TaskID()
}

// differsOnlyInEnvSet reports whether nothing but 'orchctl env' separates two revisions.
func differsOnlyInEnvSet(a, b Revision) bool {
	spec := a.Spec
	spec.EnvSet = b.Spec.EnvSet
	isRestart := sameEnvSet(a.Spec, b.Spec) && a.TaskID() != b.TaskID() // a set and its unset keep the TaskID
	return !isRestart && sameSpec(spec, b.Spec) && sameImage(a, b)
}

// variablesSource returns the revision whose variables a service gets when it returns to another after a failure.
// Those from before the release that has failed stay, even if they have never run, because they may be the only copy.
func (s *State) variablesSource(sv Service, to Revision) Revision {
	if s.AtLevel() < IntegrityLevel {
		return to
	}
	for _, r := range slices.Backward(sv.Revisions) {
		if r.Number > to.Number && (r.TookKeptEnv || !s.hasCodeOf(sv, r)) {
			return r
		}
	}
	return to
}

// undoSetEnv returns the other services of a SetEnv to their earlier values once it has failed in one, so
// that a project does not go on with two values of a password.
func (d *draft) undoSetEnv(failed Service, b RollBack) {
	last := d.History(failed.Spec.Project).Current()
	own, _ := last.Service(failed.Name)
	if last.Request.Command != CommandEnv || own.Rollout != b.Left || !own.Changed || failed.Stopped {
		return
	}
	d.undoKeptEnv(failed.Spec.Project, last.Request.ID)
	entries := slices.Clip(last.Services)
	for _, sv := range d.ProjectServices(failed.Spec.Project) {
		if sv.StartPending && sv.Newest().Restart == last.Request.ID && d.AtLevel() >= IntegrityLevel {
			entries = append(entries, changedEntry(sv)) // the deployment does not list it
		}
	}
	for _, entry := range entries {
		sv, _ := d.Service(entry.Name)
		i := slices.IndexFunc(sv.Revisions, func(r Revision) bool { return r.Number == entry.Rollout-1 })
		if !entry.Changed || sv.Removing || sv.Newest().Number != entry.Rollout || i < 0 {
			continue
		}
		earlier, skipsBefore := sv.Revisions[i], sv.isPastBefore()
		variables := sv.Spec.envSetAfterFailure(earlier.Spec)
		if maps.Equal(variables, sv.Spec.EnvSet) {
			continue
		}
		s, _ := d.editService(entry.Name)
		s.Spec.EnvSet = variables
		d.rollBack(s, RollBack{Service: entry.Name, Left: entry.Rollout, To: earlier.Number, Failed: true,
			By: b.By, Reason: "the new variables failed in service " + failed.Name + ": " + b.Reason}, earlier)
		s, _ = d.editService(entry.Name)
		s.Revisions = slices.Clone(s.Revisions)
		r := &s.Revisions[len(s.Revisions)-1]
		r.SkipsBefore = skipsBefore
		if earlier.Outcome != Good && earlier.From == 0 {
			r.From = 0 // an unfinished update goes on: its before command runs, and its failure rolls it back
		}
		d.recordAutomaticRollback(*s, entry.Rollout)
	}
}

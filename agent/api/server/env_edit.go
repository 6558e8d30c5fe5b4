package server

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"orch/agent/api"
	"orch/agent/api/scope"
	"orch/fsm"
	"orch/fsm/appspec"
)

// envHolder is where the variables of one service are: in the service, or with its project while it is absent.
type envHolder struct {
	service fsm.Service
	kept    fsm.KeptEnv
}

func (h envHolder) isAbsent() bool { return h.kept.Project != "" }

func (h envHolder) spec() appspec.Spec {
	if h.isAbsent() {
		return h.kept.Spec()
	}
	return h.service.Spec
}

// findEnvHolder finds a service in the caller's scope. Only with a project, which the route has checked, can it be
// an absent one.
func (s *Server) findEnvHolder(ctx context.Context, v *fsm.State, project, name string) (envHolder, error) {
	if project != "" {
		return projectEnvHolder(v, project, name, name), nil
	}
	if err := s.checkScope(ctx, func(a scope.Access) error { return a.CheckService(name) }); err != nil {
		return envHolder{}, err
	}
	sv, exists := v.Service(name)
	if !exists || sv.Removing {
		return envHolder{}, fmt.Errorf("%w: %.80q", fsm.ErrNoSuchService, name)
	}
	return envHolder{service: sv}, nil
}

// projectEnvHolder gives a new service the name that an apply is expected to give it.
func projectEnvHolder(v *fsm.State, project, name, nameInFile string) envHolder {
	if sv, present := v.PresentService(project, name, nameInFile); present {
		return envHolder{service: sv}
	}
	kept, exists := v.FindKeptEnv(project, name, nameInFile)
	p, _ := v.Project(project)
	switch separated := v.SeparatedNames(project).Services[nameInFile]; {
	case exists:
	case separated != "":
		kept.Service = separated
	case p.Isolated && !p.PlainNames && !slices.Contains(p.KeptServices, name):
		kept.Service = fsm.SeparatedName(project, nameInFile, 0)
	}
	return envHolder{kept: kept}
}

// envEdit is what a request does to the variables of one service.
type envEdit struct {
	holder envHolder
	set    map[string]string // not sealed
	unset  []string
	// attachments are those of set that may change.
	attachments map[string]appspec.Attachment
}

// editFrom returns an edit that sets the variables of a sealed spec, with their attachments.
func (s *Server) editFrom(source appspec.Spec) (envEdit, error) {
	plain, err := s.backend.Unsealer.Unseal(appspec.Spec{Name: source.Name, EnvSet: source.EnvSet})
	edit := envEdit{set: plain.Environment(), attachments: map[string]appspec.Attachment{}}
	for name, v := range source.EnvSet {
		edit.attachments[name] = v.Attachment
	}
	return edit, err
}

// newSetEnv returns a command without services.
func (s *Server) newSetEnv(r *http.Request, why string) fsm.SetEnv {
	return fsm.SetEnv{Request: rand.Text(), By: s.callerName(r), Why: why}
}

// planEnv adds to a command the edits that change something. It stops as soon as the command is too large.
func (s *Server) planEnv(ctx context.Context, v *fsm.State, c *fsm.SetEnv, edits []envEdit) ([]api.EnvChange, error) {
	var changes []api.EnvChange
	for _, edit := range edits {
		spec, err := s.editedSpec(ctx, v, edit)
		if err != nil {
			return nil, err
		}

		change, part := edit.describe(spec)
		changes = append(changes, change)
		if !change.Changed {
			continue
		}

		c.Services = append(c.Services, part)
		if _, err := fsm.Encode(0, *c); err != nil {
			return nil, fmt.Errorf("%w: the variables of these services exceed %d bytes once encrypted: "+
				"change one service at a time", api.ErrTooLarge, fsm.MaxCommand)
		}
	}

	return changes, nil
}

// editedSpec returns the sealed spec that an edit gives its service, if an apply of that spec would be allowed.
func (s *Server) editedSpec(ctx context.Context, v *fsm.State, edit envEdit) (appspec.Spec, error) {
	spec := edit.holder.spec()
	spec.EnvSet = maps.Collect(maps.All(spec.EnvSet))
	for name, value := range edit.set {
		spec.EnvSet[name] = appspec.SetVariable{Value: value}
	}

	for _, name := range edit.unset {
		delete(spec.EnvSet, name)
	}

	seal := s.sealSpec
	if edit.holder.isAbsent() {
		seal = s.sealKeptEnv
	}

	spec, err := seal(ctx, spec)
	if err == nil {
		err = cmp.Or(api.CheckServiceSize(fsm.PutService{Spec: spec}), v.CheckNoDataRollback(spec.Project))
	}
	if err != nil {
		return spec, err
	}

	return spec, checkPreviewDatabase(s.wholeView(), s.backend.Unsealer, spec)
}

// describe returns the response and the part of the command for an edit that results in a sealed spec.
func (e envEdit) describe(spec appspec.Spec) (api.EnvChange, fsm.ServiceEnv) {
	change := api.EnvChange{Service: spec.Name}
	part := fsm.ServiceEnv{Service: spec.Name, Values: appspec.Spec{EnvSet: spec.EnvSet}.Environment(),
		Attachments: map[string]appspec.Attachment{}}
	before := e.holder.spec().EnvSet
	inFile := appspec.Spec{Env: spec.Env, SecretEnv: spec.SecretEnv}.Environment()
	for _, name := range slices.Concat(slices.Sorted(maps.Keys(e.set)), e.unset) {
		if _, ok := inFile[name]; ok {
			change.InFile = append(change.InFile, name)
		}

		old, had := before[name]
		value, has := part.Values[name]
		staying := old.Attachment
		if had != has || old.Value != value {
			change.Changed, staying = true, appspec.Attachment{}
		}
		if attachment, attaches := e.attachments[name]; attaches && attachment != staying {
			change.Changed, part.Attachments[name] = true, attachment
		}
	}

	if e.holder.isAbsent() {
		kept := e.holder.kept
		change.Absent, change.NextStart = true, true
		part.Project, part.NameInFile = kept.Project, kept.NameInFile
		part.Base = kept.Index
		return change, part
	}

	sv := e.holder.service
	stoppedByUser := sv.Stopped && !sv.Asleep
	change.NextStart = stoppedByUser || sv.Spec.RunOnce || sv.Completed()
	part.Base, change.Revision = sv.Newest().Number, sv.Newest().Number
	if change.Changed {
		change.Revision++
	}

	return change, part
}

package control

import (
	"maps"
	"slices"

	"orch/fsm"
	"orch/fsm/appspec"
)

const promiseVariables = "a variable changes only by a command that names it"

// modelVariables are values by service, as it is named in the file, and by name. In an edit, "" unsets one.
type modelVariables map[variableKey]string

type variableKey struct{ service, name string }

// variableHistory is what users expect of their variables. It follows what their commands mean.
type variableHistory struct {
	values modelVariables
	undo   modelVariables            // the edit that reverses the last command
	before modelVariables            // the undo that returns if the last command fails
	meant  map[string]modelVariables // the edits that are on their way, by request
	undoOf map[string]modelVariables // by request
}

func newVariableHistory() variableHistory {
	return variableHistory{values: modelVariables{}, meant: map[string]modelVariables{},
		undoOf: map[string]modelVariables{}}
}

func (v modelVariables) set(key variableKey, value string) {
	if value == "" {
		delete(v, key)
	} else {
		v[key] = value
	}
}

// storedVariables is 'orchctl env ls', with the values.
func storedVariables(v *fsm.State) modelVariables {
	all := modelVariables{}
	for _, kept := range v.ProjectKeptEnv(modelProject) {
		if _, present := v.PresentService(modelProject, kept.Service, kept.NameInFile); !present {
			all.add(kept.NameInFile, kept.Variables)
		}
	}
	for _, sv := range v.ProjectServices(modelProject) {
		if !sv.Removing {
			all.add(sv.Spec.NameInFile(), sv.Spec.EnvSet)
		}
	}
	return all
}

func (v modelVariables) add(service string, variables map[string]appspec.SetVariable) {
	for name, variable := range variables {
		v[variableKey{service, name}] = variable.Value
	}
}

// setEnv sets or unsets a variable in one service, which may be absent, or also in all that the project has.
func (m *clusterModel) setEnv(args []string) {
	name, value := "MODE", args[1]
	if slices.Contains(args, "api-key") {
		name, value = "API_KEY", m.unique(value)
	}
	if args[1] == "unset" {
		value = ""
	}
	edit := modelVariables{{args[0], name}: value}
	for _, sv := range m.s.ProjectServices(modelProject) {
		if slices.Contains(args, "all") {
			edit[variableKey{sv.Spec.NameInFile(), name}] = value
		}
	}
	m.requestEnv(fsm.SetEnv{Why: "set"}, edit)
}

func (m *clusterModel) copyEnv(args []string) {
	edit := modelVariables{}
	for key, value := range storedVariables(m.s) {
		if key.service == args[0] {
			edit[variableKey{args[1], key.name}] = value
		}
	}
	m.requestEnv(fsm.SetEnv{Why: "cp"}, edit)
}

// rollBackEnv sends what the state has recorded, and expects what the model has.
func (m *clusterModel) rollBackEnv([]string) {
	undo, _ := m.s.EnvUndo(modelProject)
	edit := modelVariables{}
	for _, replaced := range undo.Services {
		edit.add(replaced.NameInFile, replaced.Earlier)
		for _, name := range replaced.Added {
			edit[variableKey{replaced.NameInFile, name}] = ""
		}
	}
	if !maps.Equal(edit, m.variables.undo) {
		m.fail(promiseVariables, "'env rollback' sets %v, want %v", edit, m.variables.undo)
	}
	m.requestEnv(fsm.SetEnv{Why: "rollback", Rollback: true}, edit)
}

// requestEnv completes a command as the API does.
func (m *clusterModel) requestEnv(c fsm.SetEnv, edit modelVariables) {
	values := storedVariables(m.s)
	maps.DeleteFunc(edit, func(key variableKey, value string) bool { return values[key] == value })
	changed := map[string]bool{}
	for key, value := range edit {
		values.set(key, value)
		changed[key.service] = true
	}
	for _, service := range slices.Sorted(maps.Keys(changed)) {
		part := fsm.ServiceEnv{Service: clusterName(modelProject, service), Values: map[string]string{}}
		for key, value := range values {
			if key.service == service {
				part.Values[key.name] = value
			}
		}
		if sv, present := m.s.PresentService(modelProject, part.Service, service); present {
			part.Base = sv.Newest().Number
		} else {
			kept, _ := m.s.FindKeptEnv(modelProject, part.Service, service)
			part.Project, part.NameInFile, part.Base = modelProject, service, kept.Index
		}
		c.Services = append(c.Services, part)
	}
	if len(c.Services) > 0 {
		c.Request = m.unique("env")
		m.variables.meant[c.Request] = edit
		m.request(c)
	}
}

// checkVariables runs after each command that has changed the state.
func (m *clusterModel) checkVariables(command fsm.Command, before *fsm.State) {
	h := &m.variables
	if len(h.meant) == 0 {
		return
	}
	stored := storedVariables(m.s)
	switch c := command.(type) {
	case fsm.SetEnv:
		m.followEnv(c)
	case fsm.DropKeptEnv:
		h.undo, h.before = nil, nil
		maps.DeleteFunc(h.values, func(key variableKey, _ string) bool {
			return !m.hasService(clusterName(modelProject, key.service))
		})
	case fsm.PutService:
		if _, returns := before.ReturningEnv(c.Spec); returns {
			m.stats.paths["variables return with their service"]++
		}
	case fsm.RollBack:
		if c.Failed {
			m.followFailedEnv(c, stored, before)
			h.dropFailedUndo()
		}
	}
	m.stats.checks[promiseVariables]++
	if !maps.Equal(stored, h.values) {
		m.fail(promiseVariables, "after %s, the variables are %v, want %v", commandName(command), stored, h.values)
	}
}

func (m *clusterModel) followEnv(c fsm.SetEnv) {
	h := &m.variables
	undo := modelVariables{}
	for key, value := range h.meant[c.Request] {
		if h.values[key] != value {
			undo[key] = h.values[key]
		}
		h.values.set(key, value)
	}
	if len(undo) > 0 {
		h.undo, h.before = undo, h.undo
		h.undoOf[c.Request] = undo
		h.meant[c.Request] = nil // a repeat changes nothing
		m.stats.paths["env "+c.Why]++
	}
}

// followFailedEnv allows 'env' commands whose own rollout has failed to be taken back, but none from before the
// release that has failed.
func (m *clusterModel) followFailedEnv(c fsm.RollBack, stored modelVariables, before *fsm.State) {
	sv, _ := before.Service(c.Service)
	for _, r := range slices.Backward(sv.Revisions) {
		if r.Outcome == fsm.Good || r.Spec.Image != sv.Spec.Image {
			return
		}
		for key, earlier := range m.variables.undoOf[r.Restart] {
			if stored[key] == earlier {
				m.variables.values.set(key, earlier)
				m.stats.paths["failed env taken back"]++
			}
		}
	}
}

// dropFailedUndo forgets the commands that have been taken back completely.
func (h *variableHistory) dropFailedUndo() {
	for len(h.undo) > 0 {
		for key, earlier := range h.undo {
			if h.values[key] != earlier {
				return
			}
		}
		h.undo, h.before = h.before, nil
	}
}

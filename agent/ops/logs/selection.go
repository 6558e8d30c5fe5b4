package logs

import (
	"slices"
	"strconv"
	"strings"

	"orch/agent/api"
	"orch/fsm"
)

// selection decides which output a search reads.
type selection struct {
	api.LogSearch
	projects []string // the only ones that the caller may see; nil for all
}

// matchingSources returns those of Sources that name a service, and whether the service is selected.
func (s selection) matchingSources(v *fsm.State, service, project string) (sources []string, selected bool) {
	allowed := s.projects == nil || slices.Contains(s.projects, project)
	requested := s.Project == "" || s.Project == project
	if !allowed || !requested {
		return nil, false
	}

	// An opened backup needs an admin. The API can check that only for a named project or a current service.
	if v.IsOpenedBackup(project) && s.Project == "" && !hasService(v, service, project) {
		return nil, false
	}

	// A name that has passed to another project means the current service.
	if current, ok := v.Service(service); ok && current.Spec.Project != project && s.Project == "" && s.projects == nil {
		return nil, false
	}

	for _, source := range s.Sources {
		if name, _, _ := strings.Cut(source, "/"); s.namesService(v, name, service, project) {
			sources = append(sources, source)
		}
	}

	return sources, len(sources) > 0 || len(s.Sources) == 0
}

// namesService reports whether the name in a source means a service of a project.
func (s selection) namesService(v *fsm.State, name, service, project string) bool {
	if name == service {
		return true
	}
	// A client cannot translate the name that a removed service had in its project's file.
	return s.Project != "" && fsm.SeparatedName(project, name, 0) == service && !hasService(v, name, project)
}

func hasService(v *fsm.State, name, project string) bool {
	sv, ok := v.Service(name)
	return ok && sv.Spec.Project == project
}

// includes reports whether the sources that name a service select one of its replicas.
func includes(sources []string, replica string) bool {
	return len(sources) == 0 || slices.ContainsFunc(sources, func(source string) bool {
		_, named, ok := strings.Cut(source, "/")
		return !ok || named == replica
	})
}

func isJob(replica string) bool {
	return replica != "before" && strings.Trim(replica, "0123456789") != ""
}

func isReplicaNumber(replica string) bool {
	return replica != "" && replica != "before" && !isJob(replica)
}

func (s selection) selectsService(v *fsm.State) func(fsm.Service) bool {
	return func(sv fsm.Service) bool {
		_, selected := s.matchingSources(v, sv.Name, sv.Spec.Project)
		return selected
	}
}

// selectsReplica combines matchingSources and includes.
func (s selection) selectsReplica(v *fsm.State, service, project, replica string) bool {
	sources, selected := s.matchingSources(v, service, project)
	return selected && includes(sources, replica)
}

// isRecentOnly reports whether the search only asks what has been printed lately.
func (s selection) isRecentOnly() bool {
	return s.Tail > 0 && s.Since.IsZero() && s.Until.IsZero() && s.Grep == ""
}

// currentReplica is a replica that the state knows.
type currentReplica struct {
	service       fsm.Service
	replica, node string
	exited        bool // its container is gone for good
}

// currentReplicas returns the selected rows, finished containers and before commands.
func (s selection) currentReplicas(v *fsm.State) (list []currentReplica) {
	for _, sv := range v.Services {
		sources, selected := s.matchingSources(v, sv.Name, sv.Spec.Project)
		if !selected {
			continue
		}

		add := func(replica, node string, exited bool) {
			if node != "" && includes(sources, replica) {
				list = append(list, currentReplica{sv, replica, node, exited})
			}
		}

		for _, row := range v.Rows(sv.Name) {
			add(strconv.Itoa(row.Number), row.Node, false)
		}

		for _, f := range sv.FinishedContainers() {
			add(strconv.Itoa(f.Number), f.Node, true)
		}

		for _, c := range v.StoppedContainers(sv) {
			add(strconv.Itoa(c.Number), c.Node, false) // its output is still in the engine
		}

		add("before", sv.Task.Node, true)
	}

	return list
}

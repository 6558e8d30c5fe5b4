package server

import (
	"net/http"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/fsm"
)

// projectFilter shortens responses that are complete. A scoped view would also change what they say about the
// cluster, and about the room for containers.
type projectFilter struct {
	projects map[string]bool // nil means all
	hidden   map[string]bool
	hosts    []string // of the services that are not hidden
}

// filterOf keeps a service with any revision in the projects, because a rollback can move it while a command waits.
func filterOf(r *http.Request, v *fsm.State) (f projectFilter) {
	if r.Header.Values(api.ProjectsHeader) == nil {
		return f
	}
	names := strings.Split(r.Header.Get(api.ProjectsHeader), ",")
	f = projectFilter{projects: map[string]bool{}, hidden: map[string]bool{}}
	for _, name := range names[:len(names)-1] {
		f.projects[name] = true
	}
	for _, sv := range v.Services {
		f.hidden[sv.Name] = !slices.ContainsFunc(sv.Revisions, func(revision fsm.Revision) bool {
			return f.projects[revision.Spec.Project]
		})
		if !f.hidden[sv.Name] {
			f.hosts = append(f.hosts, sv.Spec.AllHosts()...)
		}
	}
	return f
}

func (f projectFilter) status(s api.Status) api.Status {
	if f.projects == nil {
		return s
	}
	s.Services = slices.DeleteFunc(slices.Clone(s.Services), func(sv api.ServiceStatus) bool {
		return f.hidden[sv.Name]
	})
	s.Pending = slices.DeleteFunc(slices.Clone(s.Pending), func(p api.Pending) bool { return f.hidden[p.Service] })
	s.Impaired = slices.DeleteFunc(slices.Clone(s.Impaired), func(i api.Impairment) bool {
		return f.hidden[impairmentSubject(i).Service]
	})
	s.CodedNotes = slices.DeleteFunc(slices.Clone(s.CodedNotes), func(n fsm.CodedNote) bool {
		return len(n.Subjects) == 1 && f.hidden[n.Subjects[0].Service]
	})
	s.Notes = fsm.NoteMessages(s.CodedNotes)
	return s
}

func (f projectFilter) rows(rows []api.Row) []api.Row {
	return slices.DeleteFunc(rows, func(row api.Row) bool { return f.hidden[row.Service] })
}

// hidesEvent keeps the events that a service had in an earlier project.
func (f projectFilter) hidesEvent(e fsm.Event) bool {
	if f.projects == nil || e.Project == "" || f.projects[e.Project] {
		return false
	}
	hidden, exists := f.hidden[e.Service]
	return hidden || !exists
}

func (f projectFilter) hidesCertificate(c api.CertificateInfo) bool {
	return f.projects != nil && !slices.ContainsFunc(f.hosts, fsm.Certificate{Names: c.Names}.Covers)
}

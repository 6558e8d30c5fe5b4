package api

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"orch/fsm"
)

// Owners maps each name in the cluster to the project that owns it. The empty project stands for
// services that have none.
type Owners struct {
	Level int `json:"level"`
	// Services has the project of each service that is not being deleted.
	Services map[string]string `json:"services"`
	// Volumes has the projects that use each volume, or that used it last.
	Volumes map[string][]string `json:"volumes"`
	// Mounts has the volumes of each service.
	Mounts map[string][]string `json:"mounts"`
	// Separated has the separated names of each project that has any.
	Separated map[string]fsm.Separated `json:"separated"`

	// DefaultsLevels has each service's fsm.Spec.DefaultsLevel, which is left out when a spec is served.
	DefaultsLevels map[string]int `json:"defaults_levels,omitempty"`
	// Root is the service that serves all hosts and paths on port 80.
	Root string `json:"root,omitempty"`
	// Ports has the service of each published port.
	Ports map[int]string `json:"ports,omitempty"`
	// HTTPS is set if the nodes use port 443 themselves.
	HTTPS bool `json:"https,omitempty"`
}

// OwnersOf lists the owners of the names in a state.
func OwnersOf(v *fsm.State) Owners {
	o := Owners{Level: v.AtLevel(), Services: map[string]string{}, Volumes: map[string][]string{}, Mounts: map[string][]string{},
		Separated: map[string]fsm.Separated{}, DefaultsLevels: map[string]int{},
		Root: v.RouteOwners()[fsm.NormalRoute("", "/")], Ports: v.PortOwners(), HTTPS: v.ServesHTTPS()}
	addVolume := func(name, project string) {
		if !slices.Contains(o.Volumes[name], project) {
			o.Volumes[name] = append(o.Volumes[name], project)
		}
	}
	for _, sv := range v.Services {
		if !sv.Removing {
			o.Services[sv.Name], o.DefaultsLevels[sv.Name] = sv.Spec.Project, sv.Spec.DefaultsLevel
		}
		for _, volume := range sv.Spec.Volumes {
			addVolume(volume.Name, sv.Spec.Project)
			o.Mounts[sv.Name] = append(o.Mounts[sv.Name], volume.Name)
		}
	}
	for _, r := range v.Volumes {
		// Data imported under a new name belongs to the first project that uses the name.
		imported := r.Incoming != "" && r.Replaces == 0
		if r.Project != "" || !imported && len(o.Volumes[r.Name()]) == 0 {
			addVolume(r.Name(), r.Project)
		}
	}
	for _, p := range v.Separated {
		o.Separated[p.Project] = p.Names
	}
	return o
}

func (s *Server) owners(w http.ResponseWriter, r *http.Request) {
	s.backend.Proposer.CatchUp(r.Context()) // another project may have been applied a moment ago, through any node
	writeJSON(w, http.StatusOK, OwnersOf(s.view()))
}

// Owners returns which project each name belongs to.
func (c *Client) Owners(ctx context.Context) (o Owners, err error) {
	return o, c.call(ctx, http.MethodGet, "/v1/owners", nil, &o)
}

// checkProject refuses a spec that would take over another project's service or volume. A client
// that does not send keep_project may still move a service between projects.
func (s *Server) checkProject(r *http.Request, spec fsm.Spec) error {
	v, query := s.view(), r.URL.Query()
	if query.Get("shadowed") == "1" { // a snapshot is restored as it is
		return nil
	}
	if owner := otherOwner(v, spec); owner != "" && query.Get("keep_project") == "1" {
		return fmt.Errorf("%w: service %s belongs to project %s: apply the file again, with --separate or --adopt",
			fsm.ErrProjectConflict, spec.Name, owner)
	}
	return checkPlainNames(v, spec)
}

// otherOwner returns the project that a spec would take its service from, or "".
func otherOwner(v *fsm.State, spec fsm.Spec) string {
	if old, ok := v.Service(spec.Name); ok && !old.Removing && old.Spec.Project != spec.Project {
		return old.Spec.Project
	}
	return ""
}

// checkPlainNames refuses a name that the spec's project has been separated from. An older orchctl
// sends those, and would replace the other project's service or mount its data.
func checkPlainNames(v *fsm.State, spec fsm.Spec) error {
	names := v.SeparatedNames(spec.Project)
	isPlain := func(names map[string]string, name string) bool {
		return names[name] != "" && !slices.Contains(slices.Collect(maps.Values(names)), name)
	}
	refuse := func(kind, plain, name string) error {
		return fmt.Errorf("%w: %s %s of project %s is called %s in this cluster: use that name, or apply the project's file with the current orchctl",
			fsm.ErrProjectConflict, kind, plain, spec.Project, name)
	}
	if isPlain(names.Services, spec.Name) {
		return refuse("service", spec.Name, names.Services[spec.Name])
	}
	old, _ := v.Service(spec.Name)
	for _, volume := range spec.Volumes {
		if _, had := old.Spec.Volume(volume.Name); !had && isPlain(names.Volumes, volume.Name) {
			return refuse("volume", volume.Name, names.Volumes[volume.Name])
		}
	}
	return nil
}

// warnOfTakeover adds to a plan's note that the plan takes a service from another project.
func warnOfTakeover(v *fsm.State, spec fsm.Spec, note string) string {
	if owner := otherOwner(v, spec); owner != "" {
		return strings.TrimSuffix(fmt.Sprintf("this replaces service %s of project %s; %s", spec.Name, owner, note), "; ")
	}
	return note
}

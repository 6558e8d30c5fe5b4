package api

import (
	"cmp"
	"context"
	"net/http"
	"slices"

	"orch/fsm"
	"orch/fsm/appspec"
)

// Owners maps each name in the cluster to the project that owns it. The empty project stands for
// services that have none.
type Owners struct {
	Level int `json:"level"`
	// Services has the project of each service that is not being deleted.
	Services map[string]string `json:"services"`
	// Removing has that of the others.
	Removing map[string]string `json:"removing,omitempty"`
	// Volumes has the projects that use each volume, or that used it last.
	Volumes map[string][]string `json:"volumes"`
	// Mounts has the volumes of each service.
	Mounts map[string][]string `json:"mounts"`
	// Separated has the separated names of each project that has any.
	Separated map[string]appspec.Separated `json:"separated"`
	// Isolated has the isolated projects, each with its fsm.Project.KeptVolumes.
	Isolated map[string][]string `json:"isolated,omitempty"`
	// KeptServices has the project of each name in an fsm.Project.KeptServices.
	KeptServices map[string]string `json:"kept_services,omitempty"`
	// PlainNames are the projects that have fsm.Project.PlainNames.
	PlainNames []string `json:"plain_names,omitempty"`
	// Imported are the volumes whose data were imported for no project, and that no service mounts yet.
	Imported []string `json:"imported,omitempty"`
	// IsolationGap says what the responding node cannot keep apart.
	IsolationGap string `json:"isolation_gap,omitempty"`
	// Previews has the parent of each project that is a preview.
	Previews map[string]string `json:"previews,omitempty"`
	// Restored has the volumes that were created from a backup and have not been mounted since, each with
	// its project, or with "" if the backup names none.
	Restored map[string]string `json:"restored,omitempty"`

	// DefaultsLevels has each service's appspec.Spec.DefaultsLevel, which is left out when a spec is served.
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
		Separated: map[string]appspec.Separated{}, DefaultsLevels: map[string]int{}, Isolated: map[string][]string{}, KeptServices: map[string]string{},
		Restored: map[string]string{}, Root: v.RouteOwners()[appspec.NormalRoute("", "/")], Ports: v.PortOwners(), HTTPS: v.ServesHTTPS()}
	o.Previews, o.Removing = map[string]string{}, map[string]string{}

	addVolume := func(name, project string) {
		if !slices.Contains(o.Volumes[name], project) {
			o.Volumes[name] = append(o.Volumes[name], project)
		}
	}

	for _, sv := range v.Services {
		if !sv.Removing {
			o.Services[sv.Name], o.DefaultsLevels[sv.Name] = sv.Spec.Project, sv.Spec.DefaultsLevel
		} else {
			o.Removing[sv.Name] = sv.Spec.Project
		}
		for _, volume := range sv.Spec.Volumes {
			addVolume(volume.Name, sv.Spec.Project)
			o.Mounts[sv.Name] = append(o.Mounts[sv.Name], volume.Name)
		}
	}

	for _, r := range v.Volumes {
		// A record without a project leaves the owner to the services that mount it, now or after an import.
		ownedByMounts := r.Project == "" && (r.IsImported() || len(o.Volumes[r.Name()]) > 0)
		if !ownedByMounts {
			addVolume(r.Name(), r.Project)
		}
		if ownedByMounts && len(o.Volumes[r.Name()]) == 0 && !r.Unclaimed {
			o.Imported = append(o.Imported, r.Name())
		}
		if r.Unclaimed {
			o.Restored[r.Name()] = cmp.Or(o.Restored[r.Name()], r.Project)
		}
	}

	for _, p := range v.Separated {
		o.Separated[p.Project] = p.Names
	}

	for _, p := range v.Projects {
		if p.Isolated {
			o.Isolated[p.Name] = append([]string{}, p.KeptVolumes...)
		}
		if p.PlainNames {
			o.PlainNames = append(o.PlainNames, p.Name)
		}
		if p.IsPreview() {
			o.Previews[p.Name] = p.Preview.Parent
		}
		for _, name := range p.KeptServices {
			o.KeptServices[name] = p.Name
		}
	}

	return o
}

// Owners returns which project each name belongs to.
func (c *Client) Owners(ctx context.Context) (o Owners, err error) {
	return o, c.call(ctx, http.MethodGet, "/v1/owners", nil, &o)
}

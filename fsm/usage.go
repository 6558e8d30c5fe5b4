package fsm

import (
	"cmp"
	"encoding/json"
	"strings"
	"time"

	"orch/fsm/appspec"
)

// Usage is an amount of each resource that projects share.
type Usage struct {
	// Addresses are those of services and of their replicas.
	Addresses int `json:"addresses"`
	// Ports count by scale.min or a manual scale, also for stopped services, so that a start is never refused.
	// Those of a project count by the largest scale.min that a rollback can return to.
	Ports int `json:"ports"`
	// Containers are Ports and what autoscaling has added.
	Containers int `json:"containers"`
	// SpecBytes counts each service's newest spec, and the variables of absent services.
	SpecBytes int `json:"spec_bytes"`
	// StateBytes is room in a snapshot. It includes what can be added without a command that may be refused.
	StateBytes int `json:"state_bytes"`
}

func (u Usage) plus(o Usage) Usage {
	return Usage{u.Addresses + o.Addresses, u.Ports + o.Ports, u.Containers + o.Containers,
		u.SpecBytes + o.SpecBytes, u.StateBytes + o.StateBytes}
}

// Usages has the usage of the cluster and of each project. That of a project includes its previews and rehearsals,
// which are also listed on their own, and the previews together under PreviewsPrefix and the project's name.
type Usages struct {
	Cluster  Usage
	Projects map[string]Usage
}

// The room that records take in a snapshot, in bytes; see docs/decisions/limits.md.
const (
	serviceRoom = 32 << 10 // without its specs, request counts, jobs and volumes
	volumeRoom  = 8 << 10  // with its backup record and its entries in checkpoints
	recordRoom  = 4 << 10  // a project, a deployment, a job with its runs, or a pushed image
	nameRoom    = 256
	entryRoom   = 128
	bucketRoom  = 64
	// specRoomStep keeps most updates from needing more room.
	specRoomStep = 2 << 10
)

// ServiceSize is stored with a service, so that no command has to encode the specs of the others.
type ServiceSize struct {
	Spec int `json:"spec"`
	Room int `json:"room"`
}

func encodedSize(v any) int {
	data, _ := json.Marshal(v) // it came out of a command
	return len(data)
}

// measureService reserves room as if every revision were the largest, because rollbacks can bring that about and are
// never refused. They keep the variables of SetEnv, so those are measured apart.
func measureService(newest appspec.Spec, revisions []Revision) ServiceSize {
	var largest, variables, records int
	for _, r := range revisions {
		spec := r.Spec
		spec.EnvSet = nil
		largest, variables = max(largest, encodedSize(spec)), max(variables, encodedSize(r.Spec.EnvSet))
		seconds := int(time.Duration(spec.Scale.Window+spec.Scale.Cooldown) / time.Second)
		room := seconds*bucketRoom + len(spec.Jobs)*recordRoom
		for _, v := range spec.Volumes {
			room += volumeRoom
			if v.Scope == appspec.ScopeReplica {
				room += (spec.Scale.Max - 1) * volumeRoom
			}
		}
		records = max(records, room)
	}
	copies, specRoom := 1+max(len(revisions), MaxRevisions), ((largest+variables)/specRoomStep+1)*specRoomStep
	return ServiceSize{Spec: encodedSize(newest), Room: serviceRoom + records + copies*specRoom}
}

func (d *draft) updateSize(s *Service) {
	if d.AtLevel() >= DeploymentLevel {
		s.Size = measureService(s.Spec, s.Revisions)
	}
}

// networkUsage returns the addresses and ports that a service needs with that many containers.
func (sv *Service) networkUsage(desired int) Usage {
	u := Usage{Addresses: 1 + len(sv.ReplicaAddresses), Ports: max(sv.Spec.Scale.Min, sv.Manual)}
	u.Containers = max(u.Ports, desired)
	if sv.Spec.HasScope(appspec.ScopeReplica) {
		u.Addresses = max(u.Addresses, 1+u.Containers)
	}
	return u
}

// accounts returns the keys of Usages.Projects that a project's usage is added to.
func (s *State) accounts(project string) []string {
	if p, _ := s.Project(project); p.Preview.Rehearsal { // previews must not be able to block it
		return []string{project, p.Preview.Parent}
	} else if p.IsPreview() {
		return []string{project, appspec.PreviewsPrefix + p.Preview.Parent, p.Preview.Parent}
	}
	return []string{project}
}

func (u *Usages) add(s *State, project string, amount Usage) {
	u.Cluster = u.Cluster.plus(amount)
	for _, account := range s.accounts(project) {
		u.Projects[account] = u.Projects[account].plus(amount)
	}
}

// serviceUsages returns the part of Usages that services take.
func (s *State) serviceUsages() Usages {
	u := Usages{Projects: map[string]Usage{}}
	for i := range s.Services {
		sv := &s.Services[i]
		used := sv.networkUsage(sv.Decision.Desired)
		ports := u.Cluster.Ports + used.Ports
		for k := range sv.Revisions {
			used.Ports = max(used.Ports, sv.Revisions[k].Spec.Scale.Min)
		}
		used.SpecBytes, used.StateBytes = sv.Size.Spec, sv.Size.Room
		u.add(s, sv.Spec.Project, used)
		u.Cluster.Ports = ports
	}
	return u
}

// Usages returns what is used of the shared resources. Sizes are 0 below DeploymentLevel.
func (s *State) Usages() Usages {
	u := s.serviceUsages()
	if s.AtLevel() < DeploymentLevel {
		return u
	}

	addRoom := func(project string, bytes int) { u.add(s, project, Usage{StateBytes: bytes}) }
	for _, p := range s.Projects {
		names := len(p.Names) + len(p.OutsideNames) + len(p.KeptServices) + len(p.KeptVolumes) + len(p.DeletableVolumes)
		addRoom(p.Name, recordRoom+names*entryRoom+len(p.Settings.Hosts)*nameRoom)
		for _, o := range p.OriginalNames {
			addRoom(p.Name, entryRoom+len(o.Original)+len(o.Key))
		}
	}

	for _, p := range s.Separated {
		addRoom(p.Project, (len(p.Names.Services)+len(p.Names.Volumes))*nameRoom)
	}

	for _, h := range s.Histories {
		for _, d := range h.Deployments {
			addRoom(h.Project, recordRoom+(len(d.Services)+len(d.Dropped)+len(d.Request.Remaining))*entryRoom)
		}
	}

	for _, k := range s.KeptEnv {
		u.add(s, k.Project, Usage{SpecBytes: k.Size, StateBytes: recordRoom + k.Size})
	}

	for _, undo := range s.EnvUndos {
		addRoom(undo.Project, undo.Size)
	}

	for i := range s.Volumes {
		addRoom(s.Volumes[i].Project, volumeRoom)
	}

	for _, image := range s.Images {
		u.Cluster.StateBytes += len(image.Pushed)*recordRoom + len(image.Copies)*entryRoom
		for _, name := range image.ProjectNames {
			addRoom(name.Project, recordRoom)
		}
	}

	u.Cluster.StateBytes += (len(s.Leases) + len(s.Directories) + len(s.UsedReplicas)) * entryRoom
	return u
}

// defaultMaxShare is ProjectSettings.MaxShare if that is not set.
const defaultMaxShare = 25

// Share returns the most that scoped users may take for a key of Usages.Projects. A preview has that of all previews,
// and a rehearsal that of its parent.
func (s *State) Share(account string) Usage {
	parent, isPreviews := strings.CutPrefix(account, appspec.PreviewsPrefix)
	p, _ := s.Project(parent)
	if p.IsPreview() {
		return s.Share(s.accounts(parent)[1])
	}
	part := func(limit int) int {
		share := int64(limit) * int64(cmp.Or(p.Settings.MaxShare, defaultMaxShare)) / 100
		if isPreviews {
			share /= 2
		}
		return int(share)
	}
	l := clusterLimits
	return Usage{part(l.Addresses), part(l.Ports), part(l.Containers), part(l.SpecBytes), part(l.StateBytes)}
}

package fsm

import (
	"maps"
	"slices"
)

// State is one version of the replicated state. All slices are sorted by their
// keys. It is immutable once published by a Store. Its queries return copies, so callers cannot modify it.
type State struct {
	// Level defines what the state and the log may contain (see NewestLevel). Absent means 1.
	Level     int    `json:"level,omitempty" level:"2"`
	ClusterID string `json:"cluster_id"`
	// Applied is the index of the last command applied, Term its Raft term.
	Applied uint64 `json:"applied"`
	Term    uint64 `json:"term"`
	// Changed is the last index that changed anything other than turns and request counts.
	Changed uint64 `json:"changed"`
	// Stamp is the newest timestamp of any command, in milliseconds since the Unix epoch. It is the
	// state's only clock and never goes backward.
	Stamp int64 `json:"stamp"`
	// ComparedAt is the timestamp of the last CompareStates.
	ComparedAt int64 `json:"compared_at,omitempty" level:"20"`

	// TurnFloor is above every turn of the deleted services. A service that reuses a name starts
	// here, so that no turn is issued twice.
	TurnFloor uint64 `json:"turn_floor,omitempty"`

	Services   []Service   `json:"services,omitempty"`   // by Name
	Containers []Container `json:"containers,omitempty"` // by Service, Number
	Nodes      []Node      `json:"nodes,omitempty"`      // by ID
	Leases     []Lease     `json:"leases,omitempty"`     // by Service, Node
	Events     []Event     `json:"events,omitempty"`     // oldest first, at most maxSharedEvents

	Trust Trust `json:"trust,omitzero"`

	Images     []KeptImage `json:"images,omitempty" level:"5"`     // by Key
	Registries []Registry  `json:"registries,omitempty" level:"5"` // by Host

	ACME         ACME          `json:"acme,omitzero" level:"7"`
	Certificates []Certificate `json:"certificates,omitempty" level:"7"` // by Names

	LastAddressNumber int `json:"inside,omitempty" level:"8"` // the most recently assigned Service.AddressNumber

	ReservedAddresses []ReservedAddress `json:"reserved_addresses,omitempty" level:"12"` // oldest first

	Volumes     []VolumeRecord    `json:"volumes,omitempty" level:"11"`     // by Key
	Directories []VolumeDirectory `json:"directories,omitempty" level:"11"` // by Key, Node

	Separated []SeparatedProject `json:"separated,omitempty" level:"11"` // by Project

	Backups  []BackupRecord  `json:"backups,omitempty" level:"14"`  // by Key
	Restores []VolumeRestore `json:"restores,omitempty" level:"14"` // by ID
	// BackupRepository is nil if the cluster has none.
	BackupRepository *BackupRepository `json:"backup_repository,omitempty" level:"14"`
	Export           ExportRecord      `json:"export,omitzero" level:"18"`
	ClusterRestore   ClusterRestore    `json:"cluster_restore,omitzero" level:"18"`

	// UsedReplicas are the sorted keys of the replica volumes that have or had data; see VolumeHistory.
	UsedReplicas []string `json:"used_replicas,omitempty" level:"14"`

	Notifications Notifications `json:"notifications,omitzero" level:"16"`

	WireGuard WireGuard `json:"wireguard,omitzero" level:"17"`

	PublicAPI PublicAPI `json:"public_api,omitzero" level:"18"`

	Reboot RollingReboot `json:"reboot,omitzero" level:"18"`

	Projects []Project `json:"projects,omitempty" level:"18"` // by Name

	KeptEnv  []KeptEnv `json:"kept_env,omitempty" level:"20"`  // by Project, Service
	EnvUndos []EnvUndo `json:"env_undos,omitempty" level:"20"` // by Project

	ApplyLocks []ApplyLock `json:"apply_locks,omitempty" level:"18"` // by Project

	DNS DNS `json:"dns,omitzero" level:"18"`

	Histories []ProjectHistory `json:"histories,omitempty" level:"19"` // by Project
}

// Limits of the state.
const (
	// MaxEvents is where new events begin to replace old ones; see eventsPerShare. A thousand events cover
	// more than a night of failures, in under 200 KiB.
	MaxEvents = 1000
	// MaxRevisions is how many revisions a service keeps: two working weeks of daily releases, and
	// under a megabyte with the largest specs.
	MaxRevisions = 10
	// MaxReason is the longest reason kept, in bytes: one line of a terminal. See also maxQuotingReason.
	MaxReason = 200
	// MaxTurnsPerTake limits the turns issued at once. A node that serves 100,000 req/s takes 5,000
	// for 50 ms, so a request for many times that is a bug.
	MaxTurnsPerTake = 1 << 16
)

// ClusterRestore is a restore of another cluster's backups that has not ended, or a rehearsal of one,
// which never does.
type ClusterRestore struct {
	// Repository is the BackupRepository.ID. Nothing is written there meanwhile.
	Repository string `json:"repository"`
	Cluster    string `json:"cluster"`
	Rehearsal  bool   `json:"rehearsal,omitempty"`
}

// RepositoryReadOnly reports whether the cluster has a repository that it must not change.
func (s *State) RepositoryReadOnly() bool {
	return s.BackupRepository != nil && s.BackupRepository.ID == s.ClusterRestore.Repository
}

// StoresBackups reports whether the cluster has a repository that it writes to.
func (s *State) StoresBackups() bool { return s.BackupRepository != nil && !s.RepositoryReadOnly() }

// PublicAPI reports whether the nodes also serve the API to users on their HTTPS port.
type PublicAPI struct {
	Enabled bool `json:"enabled,omitempty"`
	// Hosts, each HOST:PORT, replace the nodes' own addresses in new bundles.
	Hosts []string `json:"hosts,omitempty"`
}

func filter[T any](in []T, keep func(T) bool) []T {
	var out []T
	for _, x := range in {
		if keep(x) {
			out = append(out, x)
		}
	}
	return out
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

// setOf is for looking up the entries of one list in another, where a request decides how long both are.
func setOf[T comparable](list []T) map[T]bool {
	set := make(map[T]bool, len(list))
	for _, entry := range list {
		set[entry] = true
	}
	return set
}

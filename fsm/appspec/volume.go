package appspec

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"orch/fsm/lazyregexp"
)

// Volume is a named directory on a node that containers mount. Scope says which containers share
// it.
type Volume struct {
	Name   string `json:"name" yaml:"name"`     // subdirectory of the node's volume directory
	Target string `json:"target" yaml:"target"` // absolute path in the container
	// IfLost says what a container does when its node is lost with the data: wait for it
	// (IfLostWait), or start elsewhere with whatever is there (IfLostBegin). Empty means wait if it
	// is the service's only container.
	IfLost string `json:"if_lost,omitempty" yaml:"if_lost,omitempty" level:"4"`
	// Scope says how many directories the volume has; see ScopeCluster and fsm.State.ScopeOf.
	Scope string `json:"scope,omitempty" yaml:"scope,omitempty" level:"11"`

	ReadOnly bool `json:"read_only,omitempty" yaml:"read_only,omitempty" level:"13"`
	// NoCopy creates the volume empty, instead of with the files that the image has at Target.
	NoCopy bool `json:"no_copy,omitempty" yaml:"no_copy,omitempty" level:"13"`
	// Owner and Mode are given to the top directory when the volume is created. If the user of the container that
	// creates it could not use it then, that user becomes the owner.
	Owner Owner         `json:"owner,omitempty" yaml:"owner,omitempty" level:"23"`
	Mode  DirectoryMode `json:"mode,omitempty" yaml:"mode,omitempty" level:"23"`

	// Backup turns on the standby copy, and backups if the cluster has a repository.
	Backup *Backup `json:"backup,omitempty" yaml:"backup,omitempty" level:"14"`
	// RestoreAfter is how long the owner must be lost before IfLostRestore applies; see RestoreDelay.
	RestoreAfter Duration `json:"restore_after,omitempty" yaml:"restore_after,omitempty" level:"14"`
}

// The values of Volume.IfLost.
const (
	IfLostWait  = "wait"
	IfLostBegin = "begin"
	// IfLostRestore continues from the standby copy on another node.
	IfLostRestore = "restore"
)

// The values of Volume.Scope.
const (
	ScopeCluster = "cluster" // one directory in the cluster; all its users run on its node
	ScopeReplica = "replica" // one directory for each container number
	ScopeNode    = "node"    // one directory on each node, for data that may be lost
)

// VolumeKey returns NAME for replica 0, which stands for the whole volume, and otherwise
// NAME.REPLICA.
func VolumeKey(name string, replica int) string {
	if replica == 0 {
		return name
	}
	return name + "." + strconv.Itoa(replica)
}

// ParseVolumeKey reverses VolumeKey. A key that it accepts is safe as a file name.
func ParseVolumeKey(key string) (name string, replica int, ok bool) {
	name, number, _ := strings.Cut(key, ".")
	replica, _ = strconv.Atoi(number)
	return name, replica, ValidName(name) && replica >= 0 && VolumeKey(name, replica) == key
}

// Key returns the key of the directory that the container with that number mounts. Containers
// without a number, such as the one for the before command, mount the first replica.
func (v Volume) Key(number int) string {
	if v.Scope == ScopeReplica {
		return VolumeKey(v.Name, max(number, 1))
	}
	return v.Name
}

// HasScope reports whether the spec declares a volume with that scope.
func (s Spec) HasScope(scope string) bool {
	return slices.ContainsFunc(s.Volumes, func(v Volume) bool { return v.Scope == scope })
}

// Volume returns the spec's volume of that name.
func (s Spec) Volume(name string) (Volume, bool) {
	i := slices.IndexFunc(s.Volumes, func(v Volume) bool { return v.Name == name })
	if i < 0 {
		return Volume{}, false
	}
	return s.Volumes[i], true
}

// checkVolumes validates the volumes of a spec.
func (s Spec) checkVolumes(check func(ok bool, key string, value any, want string)) {
	for i, v := range s.Volumes {
		key, scope := fmt.Sprintf("volumes[%d]", i), fmt.Sprintf("%q", v.Scope)
		check(ValidName(v.Name), key+".name", fmt.Sprintf("%q", v.Name), "a name such as acts-data")
		check(strings.HasPrefix(v.Target, "/") && len(v.Target) > 1 && !strings.Contains(v.Target, ".."), key+".target",
			fmt.Sprintf("%q", v.Target), "an absolute path such as /data")
		check(slices.Contains([]string{"", IfLostWait, IfLostBegin, IfLostRestore}, v.IfLost), key+".if_lost", fmt.Sprintf("%q", v.IfLost),
			`"wait", "begin" or "restore"`)
		check(slices.Contains([]string{"", ScopeCluster, ScopeReplica, ScopeNode}, v.Scope), key+".scope", scope,
			`"cluster", "replica" or "node"`)
		check(v.IfLost != IfLostBegin || v.Scope != ScopeCluster, key+".if_lost", "",
			fmt.Sprintf("a volume of scope %s never starts empty: remove if_lost, or use scope: node", v.Scope))
		check(v.IfLost != IfLostWait || v.Scope != ScopeNode, key+".if_lost", "",
			"containers do not wait for a volume of scope node: remove if_lost, or use scope: cluster")

		first, _ := s.Volume(v.Name)
		check(first.Scope == v.Scope, key+".scope", "", fmt.Sprintf("volume %s is listed twice: give both the same scope", v.Name))
	}

	s.checkBackups(check)
	check(slices.Contains([]string{"", StopFirst, StartFirst}, s.Rollout.Order), "rollout.order",
		fmt.Sprintf("%q", s.Rollout.Order), `"stop-first" or "start-first"; omit it to let orch decide`)
}

// ImpliesCluster reports whether a volume without a scope is one directory in the cluster.
func (s Spec) ImpliesCluster(v Volume) bool {
	return v.Scope == "" && v.IfLost != IfLostBegin && s.Scale.Max == 1
}

// PerNode reports whether a volume explicitly asks for a directory on each node, with scope: node or
// with if_lost: begin.
func (v Volume) PerNode() bool {
	if v.Scope == ScopeReplica {
		return false // if_lost: begin has another meaning here; see BeginsEmpty
	}
	return v.Scope == ScopeNode || v.IfLost == IfLostBegin
}

// Declaration describes the scope of a volume as its spec states it, for messages.
func (v Volume) Declaration() string {
	if v.Scope == "" {
		return "if_lost: " + v.IfLost
	}
	return "scope: " + v.Scope
}

// MountsVolume reports whether a container of that spec and number mounts the key.
func (s Spec) MountsVolume(key string, number int) bool {
	return slices.ContainsFunc(s.Volumes, func(v Volume) bool { return v.Key(number) == key })
}

// BeginsEmpty reports whether a replica's volume is replaced by an empty one when its data are gone.
func (v Volume) BeginsEmpty() bool { return v.Scope == ScopeReplica && v.IfLost == IfLostBegin }

var scratchDirectoryRE = lazyregexp.New(`^(/var)?/(tmp|run|dev|cache|log)(/|$)`)

// IsScratchDirectory reports whether a path in a container is meant for caches, logs or temporary files.
func IsScratchDirectory(path string) bool { return scratchDirectoryRE.MatchString(path) }

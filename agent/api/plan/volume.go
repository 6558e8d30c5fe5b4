package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/go-units"

	"orch/fsm"
	"orch/fsm/appspec"
)

// VolumeStatus is the machine-readable status of a volume.
type VolumeStatus string

// The values of VolumeInfo.Status.
const (
	VolumeReady        VolumeStatus = "ready"
	VolumeMoving       VolumeStatus = "moving"
	VolumeMissing      VolumeStatus = "missing"
	VolumeNodeDown     VolumeStatus = "node_down"
	VolumeNotCreated   VolumeStatus = "not_created"
	VolumeChoiceNeeded VolumeStatus = "choice_needed"
	VolumeUnconfirmed  VolumeStatus = "unconfirmed" // a node has yet to report the directory
	VolumeRemoving     VolumeStatus = "removing"
	VolumeUnused       VolumeStatus = "unused" // a directory that no service would mount
)

// VolumeInfo is a line of `volume ls`: a volume of scope cluster, a replica, or another directory.
type VolumeInfo struct {
	Name    string `json:"name"` // NAME.N for a replica
	Project string `json:"project"`
	Scope   string `json:"scope"`
	Node    string `json:"node"`
	// SharedWith are the other nodes that have the same directory.
	SharedWith []string `json:"shared_with,omitempty"`
	// NodeDown is set if no node with the directory is up.
	NodeDown bool         `json:"node_down,omitempty"`
	Size     *int64       `json:"size"` // bytes on the disk; null if unknown
	Users    []string     `json:"users"`
	Status   VolumeStatus `json:"status"`
	Message  string       `json:"message"` // human-readable status
	// Recorded is set on the line of the volume itself, if its scope is cluster or replica.
	Recorded bool            `json:"recorded"`
	Epoch    uint64          `json:"epoch,omitempty"`
	Move     fsm.VolumeMove  `json:"move,omitzero"`
	Failure  fsm.MoveFailure `json:"failure,omitzero"`
	// Outdated is set if the node has a directory that went back in time.
	Outdated bool `json:"outdated,omitempty"`
	// TakeOver is set if the data came from Docker Compose.
	TakeOver fsm.TakeOver `json:"take_over,omitzero"`
	// Protection is set if the volume has a backup.
	Protection VolumeProtection `json:"protection,omitzero"`
}

// VolumeProtection is the status of the standby copy, the backups and their verification. A stage
// that does not apply is nil. The replicas of a volume with a dump all have the same.
type VolumeProtection struct {
	Copy         *BackupStageInfo `json:"copy,omitempty"`
	Backup       *BackupStageInfo `json:"backup,omitempty"`
	Verification *BackupStageInfo `json:"verification,omitempty"`
}

// BackupStageInfo is the status of one stage of VolumeProtection.
type BackupStageInfo struct {
	// AgeSeconds is the age of the data in the last good copy or backup, or the time since a
	// verification passed. It is null if there is none.
	AgeSeconds *int64 `json:"age_seconds"`
	// Node has the standby copy.
	Node    string `json:"node,omitempty"`
	Overdue bool   `json:"overdue"`
	// Failure is why the last attempt failed. A success clears it.
	Failure string `json:"failure,omitempty"`
}

// Nodes lists all nodes that have the directory.
func (i VolumeInfo) Nodes() []string {
	if i.Node == "" {
		return nil
	}
	return append([]string{i.Node}, i.SharedWith...)
}

// Matches reports whether the entry has that name, or is a replica of it.
func (i VolumeInfo) Matches(name string) bool {
	return i.Name == name || strings.HasPrefix(i.Name, name+".")
}

// VolumeList returns the volumes by name, each before the other directories of its name.
func VolumeList(v *fsm.State) []VolumeInfo {
	list := []VolumeInfo{}
	for _, r := range v.Volumes {
		list = append(list, recordInfo(v, r))
	}

	for _, dir := range v.Directories {
		listed := slices.ContainsFunc(list, func(i VolumeInfo) bool {
			return i.Name == dir.Key && v.SameLocation(i.Node, dir.Node) && (i.Status == VolumeRemoving) == (dir.Remove != 0)
		})
		if !listed {
			list = append(list, directoryInfo(v, dir))
		}
	}

	for _, sv := range v.Services {
		for _, volume := range sv.Spec.Volumes {
			if !slices.ContainsFunc(list, func(i VolumeInfo) bool { return i.Matches(volume.Name) }) {
				info := declaredInfo(v, volume.Name)
				info.Status, info.Message = VolumeNotCreated, "not created yet"
				list = append(list, info)
			}
		}
	}

	slices.SortStableFunc(list, func(a, b VolumeInfo) int {
		nameA, replicaA, _ := appspec.ParseVolumeKey(a.Name)
		nameB, replicaB, _ := appspec.ParseVolumeKey(b.Name)
		return cmp.Or(cmp.Compare(nameA, nameB), cmp.Compare(replicaA, replicaB))
	})

	return list
}

func recordInfo(v *fsm.State, r fsm.VolumeRecord) VolumeInfo {
	info := VolumeInfo{
		Name: r.Key, Project: r.Project, Scope: r.Scope(), Users: append([]string{}, v.VolumeUsers(r.Name())...),
		Recorded: true, Epoch: r.Epoch, Move: r.Move, Failure: r.Failure, TakeOver: r.TakeOver,
	}
	info.locate(v, r.Node)
	info.Status, info.Message = recordStatus(v, r)
	if restore, active := v.RestoreOf(r.Key); active {
		info.Message += "; being restored: " + restore.Progress()
	}
	info.Outdated = r.Outdated
	if r.Failure.ID != 0 && !r.Moving() {
		info.Message += fmt.Sprintf("; the last move, to %s, did not complete: %s", r.Failure.To, r.Failure.Reason)
	}
	return info
}

func recordStatus(v *fsm.State, r fsm.VolumeRecord) (VolumeStatus, string) {
	_, member := v.Node(r.Node)
	switch locations := v.DataLocations(r.Key); {
	case r.AwaitsCopy():
		return VolumeUnconfirmed, "being copied from the parent to " + r.Copy.To
	case r.Node == "" && len(locations) > 1:
		return VolumeChoiceNeeded, "waiting for a choice among " + strings.Join(locations, ", ")
	case r.Node == "" && v.Unreported() != "":
		return VolumeUnconfirmed, "waiting for " + v.Unreported() + " to list its directories"
	case r.Node == "" && r.State != fsm.VolumeNew:
		return VolumeMissing, "missing: no node has its data"
	case r.Node == "":
		return VolumeNotCreated, "not created yet"
	case !member:
		return VolumeNodeDown, "node removed"
	case LiveNodeAt(v, r.Node) == "":
		return VolumeNodeDown, "node down"
	case r.Moving():
		return VolumeMoving, moveMessage(r.Move)
	case r.Outdated:
		return VolumeMissing, r.OutdatedReason()
	case r.Missing:
		return VolumeMissing, "missing: the node does not have its data"
	case r.State == fsm.VolumeNew:
		return VolumeNotCreated, "not created yet"
	case r.State == fsm.VolumeExpected:
		return VolumeUnconfirmed, "waiting for " + r.Node + " to confirm the data"
	}

	return VolumeReady, "ready"
}

func moveMessage(m fsm.VolumeMove) string {
	phase := "copying"
	switch m.Phase {
	case fsm.MoveCopied:
		return "moving to " + m.To + ": copied, waiting to pause its services"
	case fsm.MoveFrozen:
		phase = "services paused, copying the rest"
	}
	if m.Total > 0 {
		phase += fmt.Sprintf(", %s of %s", units.BytesSize(float64(min(m.Bytes, m.Total))), units.BytesSize(float64(m.Total)))
	}
	return "moving to " + m.To + ": " + phase
}

// declaredInfo is what the specs say about a volume without a record.
func declaredInfo(v *fsm.State, name string) VolumeInfo {
	info := VolumeInfo{Name: name, Users: append([]string{}, v.VolumeUsers(name)...)}
	for _, user := range info.Users {
		sv, _ := v.Service(user)
		volume, _ := sv.Spec.Volume(name)
		info.Project, info.Scope = cmp.Or(info.Project, sv.Spec.Project), cmp.Or(info.Scope, volume.Scope)
	}
	return info
}

func directoryInfo(v *fsm.State, dir fsm.VolumeDirectory) VolumeInfo {
	info := VolumeInfo{Name: dir.Key, Users: []string{}, Status: VolumeUnused, Message: "unused"}
	record, recorded := v.Volume(dir.Key)
	switch declared := declaredInfo(v, dir.Key); {
	case dir.Remove != 0:
		info.Status, info.Message = VolumeRemoving, "being removed"
	case recorded && record.Node != "":
		info.Message = "unused: the volume is on " + record.Node
	case recorded:
		info.Message = "unused: it can be chosen"
	case len(declared.Users) > 0:
		info = declared
		info.Status, info.Message = VolumeReady, "ready"
	}

	info.locate(v, dir.Node)
	switch {
	case info.NodeDown && info.Status == VolumeReady:
		info.Status, info.Message = VolumeNodeDown, "node down"
	case info.NodeDown:
		info.Message += "; node down"
	}

	return info
}

func (i *VolumeInfo) locate(v *fsm.State, node string) {
	n, _ := v.Node(node)
	i.Node = node
	i.SharedWith = n.SharedWith()
	i.NodeDown = node != "" && LiveNodeAt(v, node) == ""
}

// LiveNodeAt returns node if it is up, or else a live node that shares its directory, or else "".
func LiveNodeAt(v *fsm.State, node string) string {
	n, _ := v.Node(node)
	for _, id := range append([]string{node}, n.SharedWith()...) {
		if other, ok := v.Node(id); ok && other.Status != fsm.NodeDead && other.Status != fsm.NodeLeft {
			return id
		}
	}
	return ""
}

// CheckVolumeName refuses what is neither the name of a volume nor that of a replica.
func CheckVolumeName(key string) error {
	if _, _, ok := appspec.ParseVolumeKey(key); !ok {
		return fmt.Errorf("%w: invalid volume name %.80q: expected a name such as db-data, or db-data.2 for a replica", ErrBadRequest, key)
	}
	return nil
}

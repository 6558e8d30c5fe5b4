package api

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"github.com/docker/go-units"

	"orch/fsm"
)

// BackupRequest is the response to a request for a backup.
type BackupRequest struct {
	// Volumes are the keys that are copied: the volume, or each of its replicas.
	Volumes []string `json:"volumes"`
	// After is less than the IDs of the requested copies, and at least those of earlier ones.
	After uint64 `json:"after"`
	// With are the other keys that are copied in the same pause as the first.
	With []string `json:"with,omitempty"`
}

// BackupProgress is the progress of a requested backup of one volume or replica.
type BackupProgress struct {
	Name string `json:"name"`
	// Copy is the new standby copy, once it is complete.
	Copy fsm.StandbyCopy `json:"copy,omitzero"`
	// SameDisk is true if the copy is at the location of the volume itself.
	SameDisk bool `json:"same_disk,omitempty"`
	// Backup is the ID of the new backup in the repository, once it is stored.
	Backup string `json:"backup,omitempty"`
	// Warning names the files of that backup that restic does not restore as they are.
	Warning string `json:"warning,omitempty"`
	// Damage is what is known or suspected of the volume's backups. The new one may share it.
	Damage string `json:"damage,omitempty"`
	// Pending says what is going on, and Error what has failed. Both are empty after a success.
	Pending string `json:"pending,omitempty"`
	Error   string `json:"error,omitempty"`
}

var volumeBackupRoutes = []route{
	{"POST /v1/volumes/{key}/backup", (*Server).requestBackup, deploy, volumeInPath, action("volume backup")},
	{"POST /v1/backup/export", (*Server).requestExport, deploy, denied, action("backup now")},
	{"GET /v1/volumes/{key}/backup", (*Server).backupProgress, anyRole, volumeInPath, read("volume backup")},
}

// backupKeysOf returns the keys that are copied for a volume's name or a replica's key.
func backupKeysOf(v *fsm.State, name string) ([]string, error) {
	if v.AtLevel() < fsm.BackupLevel {
		return nil, levelError(v, "backups", fsm.BackupLevel)
	}
	var keys []string
	for _, r := range v.Volumes {
		if r.Key == name || r.Name() == name {
			keys = append(keys, v.BackupKey(r.Key))
		}
	}
	if len(keys) == 0 && len(v.VolumeUsers(name)) == 0 {
		return nil, fmt.Errorf("%w: %q", fsm.ErrNoSuchVolume, name)
	}
	if len(keys) == 0 {
		keys = []string{name} // StandbySource says why it cannot be copied
	}
	return slices.Compact(keys), nil
}

func (s *Server) requestBackup(w http.ResponseWriter, r *http.Request) {
	v, err := s.volumeView(r.Context(), r.PathValue("key"), "")
	var keys []string
	if err == nil {
		keys, err = backupKeysOf(v, r.PathValue("key"))
	}
	for i := 0; err == nil && i < len(keys); i++ {
		_, err = v.StandbySource(keys[i])
	}
	if err != nil {
		writeError(w, err)
		return
	}
	for i := 0; err == nil && i < len(keys); i++ {
		err = s.commitCommand(r.Context(), idempotent, fsm.RequestStandby{Key: keys[i], By: s.callerName(r)})
	}
	group, _ := v.StandbyGroup(keys[0])
	reply(w, BackupRequest{keys, v.Applied, slices.DeleteFunc(group, func(key string) bool { return slices.Contains(keys, key) })}, err)
}

func (s *Server) backupProgress(w http.ResponseWriter, r *http.Request) {
	after, err := queryInt(r, "after")
	var v *fsm.State
	if err == nil {
		v, err = s.volumeView(r.Context(), r.PathValue("key"), "")
	}
	var keys []string
	if err == nil {
		keys, err = backupKeysOf(v, r.PathValue("key"))
	}
	var list []BackupProgress
	for _, key := range keys {
		list = append(list, backupProgressOf(v, key, uint64(after)))
	}
	reply(w, list, err)
}

// backupProgressOf describes the copies of a key that began after an index, and their backups.
func backupProgressOf(v *fsm.State, key string, after uint64) BackupProgress {
	b, _ := v.BackupRecord(key)
	p := BackupProgress{Name: key}
	if b.Standby.ID > after {
		r, _ := v.Volume(key)
		p.Copy, p.SameDisk = b.Standby, v.SameLocation(b.Standby.Node, r.Node)
	}

	standby, _ := v.Node(p.Copy.Node)
	switch obstacle := standbyObstacle(v, key); {
	case p.Copy.ID != 0 && v.BackupRepository == nil:
	case p.Copy.ID != 0 && v.RepositoryReadOnly():
		p.Error = fmt.Sprintf("the standby copy on %s is good, but %v", p.Copy.Node, errReadOnlyRepository)
	case p.Copy.ID != 0 && b.History.Newest.Copy > after:
		p.Backup, p.Warning = b.History.Newest.ID, b.History.Newest.Warning
		p.Damage = backupCheckStatus(v, key).Damage
	case p.Copy.ID != 0 && b.IsDamaged(p.Copy.Node, p.Copy.Slot):
		if b.NeedsRepairCopy() && b.FailedID == 0 && obstacle == nil {
			p.Pending = b.UnrepairedDamage() + "; waiting for a new copy"
		} else {
			p.Error = b.UnrepairedDamage() + "; run the command again to make a new copy"
		}
	case p.Copy.ID != 0 && b.History.Failure.At > p.Copy.At:
		p.Error = fmt.Sprintf("the standby copy on %s is good, but was not stored in the repository: %s", p.Copy.Node, b.History.Failure.Reason)
	case p.Copy.ID != 0 && p.Copy.Missing:
		p.Error = "the standby copy has disappeared from " + p.Copy.Node
	case p.Copy.ID != 0 && standby.Status == fsm.NodeDead:
		p.Error = fmt.Sprintf("node %s went down before it stored the standby copy in the repository; run the command again", p.Copy.Node)
	case p.Copy.ID != 0:
		p.Pending = p.Copy.Node + " is storing the copy in the repository"
	case b.FailedID > after:
		p.Error = b.CopyFailure.Reason
	case b.Run.ID > after:
		p.Pending = describeStandbyRun(b.Run)
	case b.Run.ID != 0:
		p.Pending = "this backup starts when the copy that was already running has ended (" +
			describeStandbyRun(b.Run) + ")"
	case obstacle != nil:
		p.Error = obstacle.Error()
	default:
		p.Pending = "this backup starts when a node is free to receive its copy"
	}

	return p
}

// standbyObstacle returns why a key cannot be copied, or a volume that is copied together with it.
func standbyObstacle(v *fsm.State, key string) error {
	group, _ := v.StandbyGroup(key)
	for _, member := range append([]string{key}, group...) {
		if _, err := v.StandbySource(member); err != nil {
			return err
		}
	}
	return nil
}

func describeStandbyRun(run fsm.StandbyRun) string {
	switch {
	case run.Phase == fsm.StandbyCopied:
		return "copied to " + run.To + "; waiting to freeze its containers"
	case run.Phase == fsm.StandbyFrozen:
		return "copying the last changes to " + run.To
	case run.Phase == fsm.StandbySyncing:
		return run.To + " is writing the copy to its disk"
	case run.Bytes > 0:
		return fmt.Sprintf("copying to %s, %s so far", run.To, units.BytesSize(float64(run.Bytes)))
	}
	return "copying to " + run.To
}

// BackUpVolume requests a standby copy of a volume, or of all its replicas, and so a backup if the
// cluster has a repository.
func (c *Client) BackUpVolume(ctx context.Context, name string) (req BackupRequest, err error) {
	err = c.volumeCall(ctx, http.MethodPost, volumePath(name, "/backup", nil), nil, &req)
	return req, err
}

// BackupProgress returns the progress of a BackupRequest.
func (c *Client) BackupProgress(ctx context.Context, name string, after uint64) (list []BackupProgress, err error) {
	err = c.volumeCall(ctx, http.MethodGet, volumePath(name, "/backup", url.Values{"after": {strconv.FormatUint(after, 10)}}), nil, &list)
	return list, err
}

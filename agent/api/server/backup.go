package server

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/docker/go-units"

	"orch/agent/api"
	"orch/agent/api/plan"
	"orch/fsm"
)

var backupRoutes = []route{
	{"GET /v1/backup", (*Server).backupStatus, anyRole, denied, read("backup status")},
	{"GET /v1/volumes/{key}/backups", (*Server).volumeBackups, anyRole, volumeInPath, read("volume backups")},
	{"POST /v1/volumes/{key}/backup", (*Server).requestBackup, deploy, volumeInPath, action("volume backup")},
	{"GET /v1/volumes/{key}/backup", (*Server).backupProgress, anyRole, volumeInPath, read("volume backup")},
}

func (s *Server) backupStatus(w http.ResponseWriter, r *http.Request) {
	v, err := s.repositoryView(r.Context())
	if err != nil {
		writeError(w, err)
		return
	}

	status := api.RepositoryStatus{Nodes: []api.RepositoryNode{}, Volumes: []api.RepositoryVolume{}}
	if repository := v.BackupRepository; repository != nil {
		status.Repository = repository.Location
		status.Region = repository.Region
		status.PasswordPending = repository.PasswordPending
		status.Nodes = s.backend.Backups.CheckNodes(r.Context(), api.RepositoryCheck{Repository: *repository})
	}

	status.ReadOnly = v.RepositoryReadOnly()
	status.Projects = plan.NextCheckpoints(v, v.Projects)
	status.Export = exportStatus(v)

	if s.backend.Exports != nil {
		status.Losses = s.backend.Exports.Losses(v)
	}
	if hosts := status.HostNodes(); len(hosts) > 0 {
		everything := api.Loss{What: "everything", Lost: "all: the repository is on " + strings.Join(hosts, ", ")}
		status.Losses = slices.Insert(status.Losses, 0, everything)
	}

	for _, key := range v.BackupKeys() {
		b, _ := v.BackupRecord(key)
		h := b.History
		volume := api.RepositoryVolume{Name: key, Newest: h.Newest.ID, Pending: b.AwaitsUpload(),
			Error: h.Failure.Reason, PruneError: h.PruneFailure.Reason,
			Warning: h.Newest.Warning, CopyCheck: copyCheckStatus(b), BackupCheck: backupCheckStatus(v, key)}
		if h.Newest.ID != "" {
			volume.Time = time.UnixMilli(h.Newest.At).UTC()
		}
		status.Volumes = append(status.Volumes, volume)
	}

	writeJSON(w, http.StatusOK, status)
}

// volumeBackups does not require that the volume exists, because a new cluster has none.
func (s *Server) volumeBackups(w http.ResponseWriter, r *http.Request) {
	key := r.PathValue("key")
	v, err := s.repositoryView(r.Context())
	if err == nil {
		err = plan.CheckVolumeName(key)
	}
	if err != nil {
		writeError(w, err)
		return
	}

	key = v.BackupKey(key)
	keys := v.BackupKeys()
	if i := slices.IndexFunc(keys, func(k string) bool { return strings.HasPrefix(k, key+".") }); i >= 0 {
		writeError(w, fmt.Errorf("%w: each replica of volume %s has its own backups: name one, such as %s", api.ErrBadRequest, key, keys[i]))
		return
	}

	list := api.VolumeBackups{Volume: key, Cluster: v.ClusterID, Standby: standbyListing(v, key),
		Backups: []api.BackupInfo{}}
	list.Damage = knownDamage(v, key)

	if v.BackupRepository != nil {
		list.Repository = v.BackupRepository.Location
		var backups []api.BackupInfo
		if backups, list.Warning, err = s.backend.Backups.Inventory(r.Context(), key); err != nil {
			list.Error = api.UserMessage(err)
		} else {
			isCheckpoint := func(b api.BackupInfo) bool { return b.Checkpoint != "" }
			list.Backups = slices.DeleteFunc(slices.Clone(backups), isCheckpoint)
			list.Checkpoints = slices.DeleteFunc(backups, func(b api.BackupInfo) bool { return b.Checkpoint == "" })
		}
	}

	if len(list.Checkpoints) > 0 {
		list.InHistory = plan.ListedCheckpoints(s.wholeView(), s.ownProjects(), key, s.now())
	}

	writeJSON(w, http.StatusOK, list)
}

func knownDamage(v *fsm.State, key string) (damage []string) {
	record, _ := v.BackupRecord(key)
	for _, check := range []api.CheckStatus{copyCheckStatus(record), backupCheckStatus(v, key)} {
		if check.Damage != "" {
			damage = append(damage, check.Damage)
		}
	}
	return damage
}

func standbyListing(v *fsm.State, key string) *api.StandbyListing {
	b, _ := v.BackupRecord(key)
	if b.Standby.ID == 0 || b.Standby.Missing {
		return nil
	}
	return &api.StandbyListing{Node: b.Standby.Node, Time: time.UnixMilli(b.Standby.At).UTC(), Size: b.Standby.Bytes, Dump: b.Standby.Dump}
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
	reply(w, api.BackupRequest{Volumes: keys, After: v.Applied, With: slices.DeleteFunc(group, func(key string) bool { return slices.Contains(keys, key) })}, err)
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
	var list []api.BackupProgress
	for _, key := range keys {
		list = append(list, backupProgressOf(v, key, uint64(after)))
	}
	reply(w, list, err)
}

// backupProgressOf describes the copies of a key that began after an index, and their backups.
func backupProgressOf(v *fsm.State, key string, after uint64) api.BackupProgress {
	b, _ := v.BackupRecord(key)
	p := api.BackupProgress{Name: key}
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
		p.Pending = fmt.Sprintf("%s is storing the copy in the repository (%s)", p.Copy.Node,
			units.BytesSize(float64(p.Copy.Bytes)))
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

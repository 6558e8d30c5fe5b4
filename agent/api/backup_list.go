package api

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"orch/agent/api/plan"
	"orch/fsm"
)

// BackupInfo is one backup in the repository.
type BackupInfo struct {
	ID      string    `json:"id"`
	Time    time.Time `json:"time"` // of the data
	Size    int64     `json:"size"`
	Dump    bool      `json:"dump"`
	Cluster string    `json:"cluster"`
	// Current is false for a backup of another cluster's volume, or of a removed one.
	Current bool `json:"current"`
	// Checkpoint is the name of the checkpoint that it belongs to, such as cp-4711.
	Checkpoint string `json:"checkpoint,omitempty"`
	// SetAside marks the checkpoint in which a rollback has saved the data that it was about to replace.
	SetAside bool `json:"set_aside,omitempty"`
}

// StandbyListing is a volume's last good standby copy.
type StandbyListing struct {
	Node string    `json:"node"`
	Time time.Time `json:"time"` // of the data
	Size int64     `json:"size"`
	Dump bool      `json:"dump"`
}

// VolumeBackups lists what a volume can be restored from.
type VolumeBackups struct {
	Volume  string          `json:"volume"`
	Cluster string          `json:"cluster"`
	Standby *StandbyListing `json:"standby,omitempty"`
	// Repository is empty if the cluster has none. Error is why it could not be read.
	Repository string       `json:"repository,omitempty"`
	Error      string       `json:"error,omitempty"`
	Backups    []BackupInfo `json:"backups"` // newest first
	// Checkpoints are like Backups, which has none of them.
	Checkpoints []BackupInfo `json:"checkpoints,omitempty"`
	// InHistory describes those of them that follow a kept deployment, by name.
	InHistory map[string]ListedCheckpoint `json:"in_history,omitzero"`
	// Warning is why a backup may be missing from the list.
	Warning string `json:"warning,omitempty"`
	// Damage describes the known damage to the standby copy and the backups.
	Damage []string `json:"damage,omitempty"`
}

// RepositoryStatus is the state of the backup repository.
type RepositoryStatus struct {
	// Repository is the location as restic takes it, or empty if the cluster has none.
	Repository string `json:"repository,omitempty"`
	Region     string `json:"region,omitempty"`
	// PasswordPending is true if the generated password may never have been printed.
	PasswordPending bool               `json:"password_pending,omitempty"`
	Nodes           []RepositoryNode   `json:"nodes"`
	Volumes         []RepositoryVolume `json:"volumes"`
	// ReadOnly is true during a restore of another cluster, and in a rehearsal.
	ReadOnly bool `json:"read_only,omitempty"`
	// Export is nil if the repository gets no exports.
	Export *ExportStatus `json:"export,omitempty"`
	// Losses are what the loss of all machines would cost now. If there are HostNodes, the first is everything,
	// and the others are the cost if the repository survives.
	Losses []Loss `json:"losses,omitempty"`
	// Projects say which checkpoint each project's next migration would get.
	Projects []NextCheckpoint `json:"projects,omitempty"`
}

// HostNodes returns the nodes whose own machine is known to hold the repository.
func (s RepositoryStatus) HostNodes() (names []string) {
	for _, n := range s.Nodes {
		if n.Local {
			names = append(names, n.Node)
		}
	}
	return names
}

// RepositoryVolume is the state of one volume's backups.
type RepositoryVolume struct {
	Name string `json:"name"`
	// Newest is the ID of its newest backup, and Time the time of that backup's data.
	Newest string    `json:"newest,omitempty"`
	Time   time.Time `json:"time,omitzero"`
	// Pending is true if the standby copy is not in the repository yet.
	Pending bool `json:"pending"`
	// Error is why the last backup failed, and PruneError why expired ones were not deleted.
	Error      string `json:"error,omitempty"`
	PruneError string `json:"prune_error,omitempty"`
	// Warning names the files of the newest backup that restic does not restore as they are.
	Warning string `json:"warning,omitempty"`

	CopyCheck   CheckStatus `json:"copy_check,omitzero"`
	BackupCheck CheckStatus `json:"backup_check,omitzero"`
}

func (s *Server) backupStatus(w http.ResponseWriter, r *http.Request) {
	v, err := s.repositoryView(r.Context())
	if err != nil {
		writeError(w, err)
		return
	}

	status := RepositoryStatus{Nodes: []RepositoryNode{}, Volumes: []RepositoryVolume{}}
	if repository := v.BackupRepository; repository != nil {
		status.Repository = repository.Location
		status.Region = repository.Region
		status.PasswordPending = repository.PasswordPending
		status.Nodes = s.backend.Backups.CheckNodes(r.Context(), RepositoryCheck{Repository: *repository})
	}

	status.ReadOnly = v.RepositoryReadOnly()
	status.Projects = plan.NextCheckpoints(v, v.Projects)
	status.Export = exportStatus(v)

	if s.backend.Exports != nil {
		status.Losses = s.backend.Exports.Losses(v)
	}
	if hosts := status.HostNodes(); len(hosts) > 0 {
		everything := Loss{What: "everything", Lost: "all: the repository is on " + strings.Join(hosts, ", ")}
		status.Losses = slices.Insert(status.Losses, 0, everything)
	}

	for _, key := range v.BackupKeys() {
		b, _ := v.BackupRecord(key)
		h := b.History
		volume := RepositoryVolume{Name: key, Newest: h.Newest.ID, Pending: b.AwaitsUpload(),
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
		writeError(w, fmt.Errorf("%w: each replica of volume %s has its own backups: name one, such as %s", ErrBadRequest, key, keys[i]))
		return
	}

	list := VolumeBackups{Volume: key, Cluster: v.ClusterID, Standby: standbyListing(v, key), Backups: []BackupInfo{}}
	list.Damage = knownDamage(v, key)

	if v.BackupRepository != nil {
		list.Repository = v.BackupRepository.Location
		var backups []BackupInfo
		if backups, list.Warning, err = s.backend.Backups.Inventory(r.Context(), key); err != nil {
			list.Error = UserMessage(err)
		} else {
			isCheckpoint := func(b BackupInfo) bool { return b.Checkpoint != "" }
			list.Backups = slices.DeleteFunc(slices.Clone(backups), isCheckpoint)
			list.Checkpoints = slices.DeleteFunc(backups, func(b BackupInfo) bool { return b.Checkpoint == "" })
		}
	}

	if len(list.Checkpoints) > 0 {
		list.InHistory = plan.ListedCheckpoints(s.wholeView(), s.ownProjects(), key, s.now())
	}

	writeJSON(w, http.StatusOK, list)
}

func knownDamage(v *fsm.State, key string) (damage []string) {
	record, _ := v.BackupRecord(key)
	for _, check := range []CheckStatus{copyCheckStatus(record), backupCheckStatus(v, key)} {
		if check.Damage != "" {
			damage = append(damage, check.Damage)
		}
	}
	return damage
}

func standbyListing(v *fsm.State, key string) *StandbyListing {
	b, _ := v.BackupRecord(key)
	if b.Standby.ID == 0 || b.Standby.Missing {
		return nil
	}
	return &StandbyListing{Node: b.Standby.Node, Time: time.UnixMilli(b.Standby.At).UTC(), Size: b.Standby.Bytes, Dump: b.Standby.Dump}
}

// RepositoryStatus returns the state of the backup repository, which every node opens for that.
func (c *Client) RepositoryStatus(ctx context.Context) (status RepositoryStatus, err error) {
	err = c.call(ctx, http.MethodGet, "/v1/backup", nil, &status)
	return status, err
}

// VolumeBackups returns a volume's standby copy, and its backups in the repository.
func (c *Client) VolumeBackups(ctx context.Context, name string) (list VolumeBackups, err error) {
	err = c.call(ctx, http.MethodGet, volumePath(name, "/backups", nil), nil, &list)
	return list, err
}

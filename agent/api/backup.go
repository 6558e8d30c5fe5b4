package api

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"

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

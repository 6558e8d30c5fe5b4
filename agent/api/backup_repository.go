package api

import (
	"context"
	"net/http"

	"orch/fsm"
)

// BackupInitRequest sets the cluster's backup repository.
type BackupInitRequest struct {
	// Repository is an absolute directory or the URL of a bucket or an SFTP server.
	Repository string `json:"repository"`
	// Password is empty to use the cluster's, which is generated if it has none.
	Password        string `json:"password,omitempty"`
	AccessKeyID     string `json:"access_key_id,omitempty"`
	SecretAccessKey string `json:"secret_access_key,omitempty"`
	InstanceRole    bool   `json:"instance_role,omitempty"`
	// SSHKey and KnownHosts are the contents of OpenSSH's files, for an SFTP server.
	SSHKey     string `json:"ssh_key,omitempty"`
	KnownHosts string `json:"known_hosts,omitempty"`
	// Replace allows a repository other than the current one.
	Replace bool `json:"replace,omitempty"`
	// NoCreate changes nothing if the location has no repository; the result is then Missing.
	NoCreate bool `json:"no_create,omitempty"`
	// Export turns exports on or off. If it is nil, a new repository gets them, and an existing one does not
	// begin to.
	Export *bool `json:"export,omitempty"`
}

// BackupInitResult describes the repository after a BackupInitRequest.
type BackupInitResult struct {
	// Repository is the location as restic takes it.
	Repository string `json:"repository"`
	Created    bool   `json:"created"`
	Missing    bool   `json:"missing,omitempty"`
	Export     bool   `json:"export,omitempty"`
	// Password is the generated password. Each result has it, until ConfirmBackupPassword.
	Password string   `json:"password,omitempty"`
	Notes    []string `json:"notes,omitempty"`
}

// PreparedRepository is a repository that every live node can use, and that is not committed yet.
type PreparedRepository struct {
	Repository fsm.BackupRepository `json:"repository"`
	Replaces   fsm.BackupRepository `json:"replaces"`
	Created    bool                 `json:"created"`
	Missing    bool                 `json:"missing,omitempty"`
	Password   string               `json:"password,omitempty"`
	Notes      []string             `json:"notes,omitempty"`
}

// RepositoryCheck asks a node whether it can use a repository. One without an ID is not opened.
type RepositoryCheck struct {
	Repository fsm.BackupRepository `json:"repository"`
	// Probe is a file that the node must find in the repository's directory.
	Probe string `json:"probe,omitempty"`
	// ReadOnly skips the test of whether the node can write there.
	ReadOnly bool `json:"read_only,omitempty"`
}

// RepositoryNode is one node's result of a RepositoryCheck.
type RepositoryNode struct {
	Node   string `json:"node"`
	Down   bool   `json:"down,omitempty"`
	Restic string `json:"restic,omitempty"` // its version
	Error  string `json:"error,omitempty"`
	// Local is set if the repository is known to be on this node's machine.
	Local bool `json:"local,omitempty"`
}

// BackupAccess is what the backup routes need from their node.
type BackupAccess struct {
	// Prepare runs PrepareHere on the leader, which opens or creates the repository.
	Prepare, PrepareHere func(context.Context, BackupInitRequest) (PreparedRepository, error)
	// CheckNodes runs CheckHere on every node.
	CheckNodes func(context.Context, RepositoryCheck) []RepositoryNode
	CheckHere  func(context.Context, RepositoryCheck) RepositoryNode
	// Inventory returns the backups of a key, newest first, and says why a backup may be missing.
	Inventory func(ctx context.Context, key string) (list []BackupInfo, warning string, err error)
	// Snapshots is like Inventory, for all volumes. It is not limited to the scope of a user.
	Snapshots func(ctx context.Context) (list []StoredSnapshot, warning string, err error)
	// CheckCheckpoint, if set, fails unless the repository still has what was stored of a checkpoint.
	CheckCheckpoint func(ctx context.Context, id uint64) error
}

// InitBackups opens or creates a repository, and makes it the cluster's. It is safe to repeat.
func (c *Client) InitBackups(ctx context.Context, request BackupInitRequest) (result BackupInitResult, err error) {
	return result, c.call(ctx, http.MethodPost, "/v1/backup/init", request, &result)
}

// ConfirmBackupPassword records that the user has the generated password, which is then never
// returned again.
func (c *Client) ConfirmBackupPassword(ctx context.Context) error {
	return c.call(ctx, http.MethodPost, "/v1/backup/confirm-password", nil, nil)
}

// PrepareRepository asks the leader to open or create a repository.
func (c *Client) PrepareRepository(ctx context.Context, request BackupInitRequest) (p PreparedRepository, err error) {
	err = c.call(ctx, http.MethodPost, "/v1/node/backup-prepare", request, &p)
	return p, err
}

// CheckRepository asks a node whether it can use a repository.
func (c *Client) CheckRepository(ctx context.Context, check RepositoryCheck) (n RepositoryNode, err error) {
	err = c.call(ctx, http.MethodPost, "/v1/node/backup-check", check, &n)
	return n, err
}

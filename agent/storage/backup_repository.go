package storage

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"orch/agent/api"
	"orch/agent/cluster/pki"
	"orch/agent/storage/restic"
	"orch/fsm"
)

const (
	// resticDir is the directory, next to the volumes, for what each node's restic keeps.
	resticDir = ".restic"
	// repositoryTimeout bounds a restic command that transfers no data of a volume. restic itself
	// retries an unreachable server for up to a quarter of an hour.
	repositoryTimeout = time.Minute

	backupPasswordPurpose    = "backup password"
	backupCredentialsPurpose = "backup credentials"
)

var (
	errNoRepository      = fmt.Errorf("%w: the cluster has no backup repository: run 'orchctl backup init REPOSITORY'", api.ErrBadRequest)
	errRepositoryTimeout = errors.New("the repository did not respond in time")
)

func withRepositoryTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, repositoryTimeout, errRepositoryTimeout)
}

// repositoryAt returns this node's access to a location, without secrets.
func (nv *Volumes) repositoryAt(l restic.Location) restic.Repository {
	return restic.Repository{Location: l, StateDir: filepath.Join(nv.Store.Dir, resticDir, nv.Store.Node), HelperSocket: restic.DefaultHelperSocket}
}

func (nv *Volumes) unsealRepository(sealed *fsm.BackupRepository) (r restic.Repository, err error) {
	if sealed == nil {
		return r, errNoRepository
	}
	r = nv.repositoryAt(restic.Location{Address: sealed.Location, Region: sealed.Region})
	r.ReadOnly = sealed.ID == nv.views.Committed().ClusterRestore.Repository
	if r.Password, err = pki.OpenText(nv.clusterKey(), backupPasswordPurpose, sealed.Password); err != nil || sealed.Credentials == "" {
		return r, err
	}
	credentials, err := pki.OpenText(nv.clusterKey(), backupCredentialsPurpose, sealed.Credentials)
	if err != nil {
		return r, err
	}
	err = json.Unmarshal([]byte(credentials), credentialsOf(&r))
	return r, err
}

// credentialsOf returns the field that fsm.BackupRepository.Credentials holds.
func credentialsOf(r *restic.Repository) any {
	if r.Location.IsSFTP() {
		return &r.SSH
	}
	return &r.Credentials
}

// explainRestic adds what to do about an error of restic on this node.
func (nv *Volumes) explainRestic(err error) error {
	if errors.Is(err, restic.ErrNotInstalled) {
		return fmt.Errorf("%w; on node %s, run 'apt install restic' if it has Debian or Ubuntu 24.04, and otherwise install "+
			"the binary from https://github.com/restic/restic/releases as /usr/local/bin/restic", err, nv.Store.Node)
	}
	return err
}

// listBackups returns the backups that any cluster has stored under a key, newest first.
func (nv *Volumes) listBackups(ctx context.Context, key string) ([]restic.Snapshot, error) {
	inventory, err := nv.backupInventory(ctx, key)
	return inventory.Backups, err
}

func (nv *Volumes) backupInventory(ctx context.Context, key string) (restic.Inventory, error) {
	repository, err := nv.unsealRepository(nv.views.Committed().BackupRepository)
	if err != nil {
		return restic.Inventory{}, err
	}
	return nv.listIn(ctx, repository, key)
}

func (nv *Volumes) listIn(ctx context.Context, repository restic.Repository, key string) (restic.Inventory, error) {
	ctx, cancel := withRepositoryTimeout(ctx)
	defer cancel()
	inventory, err := repository.Inventory(ctx, key)
	return inventory, nv.explainRestic(err)
}

// fetchBackup restores the backup or checkpoint whose ID starts with id. dir must be missing or empty,
// and becomes the volume's top directory.
func (nv *Volumes) fetchBackup(ctx context.Context, key, id, dir string) (restic.Snapshot, error) {
	repository, err := nv.unsealRepository(nv.views.Committed().BackupRepository)
	if err != nil {
		return restic.Snapshot{}, err
	}
	inventory, err := nv.listIn(ctx, repository, key)
	if err != nil {
		return restic.Snapshot{}, err
	}
	snapshot, err := restic.Select(slices.Concat(inventory.Backups, inventory.Checkpoints), id)
	if err != nil {
		return restic.Snapshot{}, err
	}
	// A lock would hold up the deletion of expired backups, and with it the next backup. Prunes wait instead.
	repository.ReadOnly = repository.ReadOnly || isBeingOpened(nv.views.Committed(), id)
	return snapshot, repository.Restore(ctx, snapshot, dir, nv.Store.Reserve())
}

package storage

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"orch/agent/api"
	"orch/agent/storage/restic"
	"orch/fsm"
)

// OpenRepository returns this node's access to the cluster's repository, once it has checked that the
// location still has that one.
func (nv *Volumes) OpenRepository(ctx context.Context, sealed fsm.BackupRepository) (restic.Repository, error) {
	repository, err := nv.unsealRepository(&sealed)
	if err == nil {
		err = nv.checkRepositoryID(ctx, repository, sealed.ID)
	}
	return repository, err
}

// OpenForRestore opens an existing repository without writing to it, and checks that every live node can
// read it. It also returns the repository as the state would store it.
func (nv *Volumes) OpenForRestore(ctx context.Context, request api.BackupInitRequest) (repository restic.Repository, sealed fsm.BackupRepository, err error) {
	s, current := nv.backups, nv.views.Committed().BackupRepository
	request.Replace = true // only the ID tells whether it is another

	repository, passwords, err := s.requestedRepository(request, current)
	if err != nil {
		return repository, sealed, err
	}

	repository.ReadOnly = true
	address := repository.Location.Address
	switch id, err := openWithAny(ctx, &repository, passwords); {
	case errors.Is(err, restic.ErrNoRepository):
		return repository, sealed, fmt.Errorf("node %s finds no repository in %s: check the address, and that a directory is mounted", nv.Store.Node, address)
	case err != nil:
		return repository, sealed, fmt.Errorf("open %s: %w", address, nv.explainRestic(err))
	case current != nil && current.ID != id:
		return repository, sealed, fmt.Errorf("this cluster stores its backups in another repository, %s: restore into a new cluster, or first change that with 'orchctl backup init REPOSITORY --replace --password-file FILE'",
			current.Location)
	default:
		if sealed, err = s.sealRepository(repository, id); err != nil {
			return repository, sealed, err
		}
	}

	return repository, sealed, nodeFailures(s.checkNodes(ctx, api.RepositoryCheck{Repository: sealed, ReadOnly: true}))
}

// VerifyBackup runs a volume's backup.verify on this node, on the backup with that ID.
func (nv *Volumes) VerifyBackup(ctx context.Context, key, id string) error {
	v := nv.views.Committed()
	sv, _, _ := v.BackupOwner(key)
	if !sv.Spec.Verifies(key) {
		return fmt.Errorf("no service has a backup.verify for volume %s", key)
	}
	scratch := nv.Store.Staging("verify-" + rand.Text()) // if orchd dies, the sweep deletes it after a day
	_, err := nv.verify(ctx, v, key, fsm.VerificationRun{Revision: sv.Newest().Number, Backup: id}, scratch)
	return errors.Join(err, nv.removeScratch(context.WithoutCancel(ctx), scratch))
}

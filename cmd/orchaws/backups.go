package main

import (
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"log/slog"
	"strings"
	"time"

	"orch/agent/api"
	"orch/cmd/orchaws/autojoin"
	"orch/cmd/orchaws/aws"
	"orch/fsm"
)

// Objects in the bucket of the auto-join records, which outlives the cluster and already holds its key.
const (
	backupRepositoryFile = "backup.repository" // its URL, written by deploy/aws
	backupPasswordFile   = "backup.password"
)

// backupInitTimeout limits the creation of the repository and its check on every node.
const backupInitTimeout = 5 * time.Minute

// backupCluster is what backupSetup needs from orchd.
type backupCluster interface {
	ReadStatus(context.Context) (autojoin.NodeStatus, error)
	RepositoryStatus(context.Context) (api.RepositoryStatus, error)
	InitBackups(context.Context, api.BackupInitRequest) (api.BackupInitResult, error)
}

// backupSetup gives a cluster that has no backup repository the one that deploy/aws has created.
type backupSetup struct {
	node   backupCluster
	bucket *aws.Bucket
	log    *slog.Logger
	// finished is the cluster that is known to have a repository, be it one that a user has chosen.
	finished string
}

func (b *backupSetup) run(ctx context.Context) error {
	for failure := ""; ; {
		wait, err := b.reconcile(ctx)
		if err != nil && ctx.Err() == nil && err.Error() != failure {
			failure = err.Error()
			b.log.Warn("failed to set up the backup repository; retrying", "reason", err)
		}
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return nil
		}
	}
}

func (b *backupSetup) reconcile(ctx context.Context) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, backupInitTimeout)
	defer cancel()

	local, err := b.node.ReadStatus(ctx)
	if err != nil || local.Cluster == "" || local.Leader != local.Node {
		return 2 * pollInterval, nil // auto-join reports why there is no leader
	}
	if local.Cluster == b.finished {
		return idleInterval, nil
	}

	url, err := b.bucket.ReadObject(ctx, backupRepositoryFile)
	if errors.Is(err, fs.ErrNotExist) {
		return idleInterval, nil
	}
	if err != nil {
		return pollInterval, err
	}

	// Until then there may be a second cluster, and two runs of 'restic init' can damage a repository.
	if record, err := autojoin.Newest(ctx, b.bucket, 1); err != nil || record.Cluster != local.Cluster || !record.Settled {
		return pollInterval, err
	}

	status, err := b.node.RepositoryStatus(ctx)
	if errors.Is(err, fsm.ErrLevel) { // the upgrade is not finished
		return idleInterval, nil
	}
	if err == nil && status.Repository == "" {
		err = b.initRepository(ctx, strings.TrimSpace(string(url)))
	}
	if err == nil {
		b.finished = local.Cluster
	}

	return idleInterval, err
}

// initRepository stores the password before it is used, and never replaces it. So the cluster that
// follows a lost one opens the same repository.
func (b *backupSetup) initRepository(ctx context.Context, url string) error {
	if err := b.bucket.CreateObject(ctx, backupPasswordFile, []byte(rand.Text()+"\n")); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	stored, err := b.bucket.ReadObject(ctx, backupPasswordFile)
	if err != nil {
		return err
	}
	password := strings.TrimSpace(string(stored))
	if password == "" { // orchd would generate one that nobody has
		return errors.New(backupPasswordFile + " in the auto-join bucket is empty: put the repository's password there")
	}
	result, err := b.node.InitBackups(ctx, api.BackupInitRequest{Repository: url, Password: password, InstanceRole: true})
	if err == nil {
		b.log.Info("backup repository is set up; its password is "+backupPasswordFile+" in the auto-join bucket", "repository", result.Repository,
			"opens_secrets", result.Export)
	}
	return err
}

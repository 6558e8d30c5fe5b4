package storage

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"orch/agent/runner"
	"orch/agent/runner/engine"
	"orch/agent/storage/restic"
	"orch/fsm"
	"orch/fsm/appspec"
)

// verifyDir holds a directory for each node, with the restored data that it is verifying.
const verifyDir = ".verify"

var (
	errVerifyTimeout = fmt.Errorf("it did not finish within %s", appspec.FormatDuration(fsm.VerifyTimeout))
	errBackupExpired = errors.New("it has expired, and there is a newer one")
)

// verifyBackups runs the verifications that are assigned to this node, one at a time. A run that an
// earlier orchd did not finish starts again, after its data have been deleted here and its container
// by the runner.
func (nv *Volumes) verifyBackups(ctx context.Context, v *fsm.State) error {
	scratch := filepath.Join(nv.Store.Dir, verifyDir, nv.Store.Node)
	err := nv.removeScratch(ctx, scratch)
	i := slices.IndexFunc(v.Backups, func(r fsm.BackupRecord) bool { return r.Verification.Run.Node == nv.Store.Node })
	if i < 0 || err != nil { // the container of a killed orchd may still be writing
		return err
	}

	key, run := v.Backups[i].Key, v.Backups[i].Verification.Run
	runCtx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	defer func() { cancel(); <-ended }()

	go func() {
		defer close(ended)
		defer cancel()
		_ = nv.views.WaitFor(runCtx, func(v *fsm.State) bool { // fails only when runCtx is done
			r, _ := v.BackupRecord(key)
			return v.Applied >= run.ID && r.Verification.Run.ID != run.ID
		})
	}()

	end := fsm.EndVerification{Key: key, Run: run.ID, Node: run.Node}
	nv.log.Info("verifying backup", "volume", key)
	end.Reason, err = nv.verify(runCtx, v, key, run, scratch)
	end.Passed = err == nil
	if err != nil {
		end.Canceled, end.Reason = errors.Is(err, errBackupExpired), fsm.ShortenReason(err.Error(), 0)
		end.Code = fsm.CauseCodeOf(err)
	}

	err = nv.removeScratch(ctx, scratch)
	if runCtx.Err() == nil {
		nv.log.Info("verification of backup ended", "volume", key, "passed", end.Passed, "reason", end.Reason)
		_ = nv.proposeUntilDecided(runCtx, end) // fails only if the run is no longer wanted
	}

	<-ended // or the next pass could find the run unfinished
	return err
}

func (nv *Volumes) removeScratch(ctx context.Context, dir string) error {
	if _, err := os.Lstat(dir); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return nv.removeAll(ctx, dir)
}

// verify restores the backup of a run and runs the command on it. It returns what has passed.
func (nv *Volumes) verify(ctx context.Context, v *fsm.State, key string, run fsm.VerificationRun, scratch string) (string, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, fsm.VerifyTimeout, errVerifyTimeout)
	defer cancel()

	sv, declared, _ := v.BackupOwner(key)
	revision := sv.RunRevision(fsm.JobRun{Revision: run.Revision})
	if !revision.Spec.Verifies(key) { // the service no longer keeps that revision
		revision = sv.Newest()
	}
	if !revision.Spec.Verifies(key) {
		<-ctx.Done() // the leader cancels the run
		return "", context.Cause(ctx)
	}

	volume, _ := revision.Spec.Volume(declared.Name)
	dir := filepath.Join(scratch, key)
	what, err := nv.restoreScratch(ctx, key, run.Backup, dir)
	if err == nil {
		err = nv.runVerifyCommand(ctx, sv, revision, volume, dir)
	}
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}

	return what, err
}

// restoreScratch restores a backup, or else this node's standby copy, as dir, and describes it.
func (nv *Volumes) restoreScratch(ctx context.Context, key, backup, dir string) (what string, err error) {
	if err := os.MkdirAll(filepath.Dir(dir), 0o700); err != nil {
		return "", err
	}

	var at time.Time
	var dump bool
	if backup == "" {
		what = "the standby copy"
		standby, cloneErr := nv.cloneStandby(ctx, key, dir)
		at = time.UnixMilli(standby.At)
		dump = standby.Dump
		err = cloneErr
	} else {
		what = fmt.Sprintf("backup %.8s", backup)
		snapshot, fetchErr := nv.fetchBackup(ctx, key, backup, dir)
		at = snapshot.At
		dump = snapshot.Dump
		err = fetchErr
		if err != nil && nv.hasExpired(ctx, key, backup) {
			err = errBackupExpired
		}
		if errors.Is(err, restic.ErrNoBackup) || restic.SuggestsDamage(err) {
			nv.suspectOnce(ctx, key, backup)
		}
	}

	if err == nil && dump { // the service's user needs the file, and room to load it; the parent keeps others out
		err = errors.Join(os.Chmod(dir, 0o777), os.Chmod(filepath.Join(dir, fsm.DumpFile), 0o644))
	}
	if err != nil {
		return "", fmt.Errorf("restore %s: %w", what, err)
	}

	return what + " of " + at.UTC().Format(time.RFC3339), nil
}

// hasExpired reports whether a backup was pruned after a newer one was made, which a small
// backup.keep allows during a verification.
func (nv *Volumes) hasExpired(ctx context.Context, key, backup string) bool {
	if r, _ := nv.views.Committed().BackupRecord(key); r.History.Newest.ID == backup {
		return false
	}
	list, err := nv.listBackups(ctx, key)
	return err == nil && !slices.ContainsFunc(list, func(s restic.Snapshot) bool { return strings.HasPrefix(s.ID, backup) })
}

func (nv *Volumes) runVerifyCommand(ctx context.Context, sv fsm.Service, revision fsm.Revision, volume appspec.Volume, dir string) error {
	output := &outputTail{}
	code, err := nv.Runner.RunVerification(ctx, revision, volume, dir, func(spec runner.Spec) (int, error) {
		spec.Attach = &engine.Session{Out: output, Err: output}
		return nv.commands.engine.RunOnce(ctx, spec)
	})
	if err == nil && code != 0 {
		err = errors.New(output.explain(nv.commands.redactor(sv), "the command "+describeExit(code)))
		if code == killedCode {
			err = fsm.CauseOutOfMemory.Errorf("%w", err)
		}
	}
	return err
}

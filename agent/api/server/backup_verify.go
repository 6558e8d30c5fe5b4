package server

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/agent/api/plan"
	"orch/fsm"
)

var backupVerifyRoutes = []route{
	{"POST /v1/volumes/{key}/verify", (*Server).verifyVolume, deploy, volumeInPath, action("volume verify")},
	{"GET /v1/volumes/{key}/verify", (*Server).listVerifications, anyRole, volumeInPath, read("volume verify")},
}

// verifications returns the entries for the volume that a request names, or for all its replicas.
func verifications(v *fsm.State, name string) ([]api.VerificationInfo, error) {
	if err := plan.CheckVolumeName(name); err != nil {
		return nil, err
	}

	matches := func(key string) bool { return key == name || strings.HasPrefix(key, name+".") }
	if !slices.ContainsFunc(v.Volumes, func(r fsm.VolumeRecord) bool { return matches(r.Key) }) {
		return nil, fmt.Errorf("%w: %q; 'orchctl volume ls' lists the volumes, and only those of scope cluster or replica have backups", fsm.ErrNoSuchVolume, name)
	}

	sv, _, declared := v.BackupOwner(name)
	if !declared {
		return nil, fmt.Errorf("%w: volume %s has no backup: add 'backup: {}' to it", api.ErrBadRequest, name)
	}
	if !sv.Spec.Verifies(name) && v.AtLevel() < fsm.IntegrityLevel {
		return nil, fmt.Errorf("%w: volume %s has no backup.verify: add a command that checks the restored data to "+
			"the spec of its service, or run 'orchctl upgrade --finish'", api.ErrBadRequest, name)
	}

	var list []api.VerificationInfo
	for _, key := range v.BackupKeys() {
		if matches(key) || key == v.BackupKey(name) {
			list = append(list, verificationOf(v, key))
		}
	}

	return list, nil
}

// testsBackup reports whether a verification does more than check the standby copy.
func testsBackup(v *fsm.State, key string) bool {
	sv, _, _ := v.BackupOwner(key)
	return sv.Spec.Verifies(key) || (v.StoresBackups() && v.NewestBackup(key) != "")
}

// verificationOf reports both checks of a volume as one, so that a client waits for both.
func verificationOf(v *fsm.State, key string) api.VerificationInfo {
	sv, _, _ := v.BackupOwner(key)
	r, _ := v.BackupRecord(key)
	info := api.VerificationInfo{Ended: r.Check.Ended}
	switch read := r.History.ReadBack; {
	case sv.Spec.Verifies(key):
		state := r.Verification
		info = api.VerificationInfo{
			Node: state.Run.Node, Requested: state.Requested, Ended: state.Ended, Failure: state.Failure.Reason,
		}
	case v.RepositoryReadOnly():
		info.Warning = "only the standby copy was checked, because this cluster stores no backups in its repository"
	case !v.StoresBackups():
	case r.History.Newest.ID == "":
		info.Warning = "only the standby copy was checked, because the repository had no backup of it yet"
	case read.Requested || read.Run.Requested || read.Ended != 0: // not if the first backup came after the request
		info = readBackInfo(read)
	}

	info.Volume, info.Index = key, v.Applied
	if v.AtLevel() >= fsm.IntegrityLevel {
		addStandbyCheck(&info, v, r)
	}

	return info
}

func readBackInfo(state fsm.ReadBack) api.VerificationInfo {
	info := api.VerificationInfo{Node: state.Run.Node, Requested: state.Requested}
	if !state.Requested && !state.Run.Requested {
		info.Ended = state.Ended
	}
	if state.Unread.Count > 0 {
		info.Failure = "the backup could not be read: " + state.Unread.Reason
	} else if state.Damage.Count > 0 {
		info.Failure = damageWithAdvice(state)
	}
	return info
}

func damageWithAdvice(state fsm.ReadBack) string {
	return state.Damage.Reason + "; see docs/troubleshooting.md, 'Damaged repository'"
}

func addStandbyCheck(info *api.VerificationInfo, v *fsm.State, r fsm.BackupRecord) {
	const unchecked = "the standby copy was not checked, because it is missing or its node is down"
	switch _, readable := v.StandbyOf(r.Key); {
	case !readable && testsBackup(v, info.Volume):
		info.Warning = unchecked
	case !readable:
		info.Ended, info.Failure = v.Applied, unchecked
	case r.Check.Requested != 0:
		info.Ended = 0
		info.Node = cmp.Or(info.Node, r.Standby.Node)
	case r.Check.Damage != "":
		addVerificationFailure(info, r.Check.Damage+"; a new copy repairs it, but check that node's disk")
	case r.Check.Error != "":
		addVerificationFailure(info, r.Check.Error)
	}
}

func addVerificationFailure(info *api.VerificationInfo, reason string) {
	if info.Failure != "" {
		info.Failure += "\n"
	}
	info.Failure += reason
}

func foundWholeAt(ms int64) api.CheckStatus {
	if ms == 0 {
		return api.CheckStatus{}
	}
	return api.CheckStatus{Whole: time.UnixMilli(ms).UTC()}
}

func copyCheckStatus(r fsm.BackupRecord) api.CheckStatus {
	status := foundWholeAt(r.Check.Passed)
	status.Damage, status.Warning = r.UnrepairedDamage(), r.Check.Error
	return status
}

func backupCheckStatus(v *fsm.State, key string) api.CheckStatus {
	status, state := foundWholeAt(v.BackupFoundWhole(key)), v.ReadBack(key)
	if state.Unread.Count > 0 {
		status.Warning = "the last read-back did not finish: " + state.Unread.Reason
	}
	if state.Damage.Count > 0 {
		status.Damage = damageWithAdvice(state)
	} else if state.Suspect != "" {
		status.Damage = fmt.Sprintf("snapshot %.8s seems damaged or deleted, and will be read again", state.Suspect)
	}
	return status
}

func (s *Server) listVerifications(w http.ResponseWriter, r *http.Request) {
	list, err := verifications(s.view(), r.PathValue("key"))
	reply(w, list, err)
}

// hasCopyToVerify reports whether a volume has a backup, or a standby copy if only that is tested.
func hasCopyToVerify(v *fsm.State, key string) bool {
	record, _ := v.BackupRecord(key)
	if v.StoresBackups() && testsBackup(v, key) {
		return record.History.Newest.ID != ""
	}
	return record.Standby.ID != 0 && !record.Standby.Missing
}

// verifyVolume responds with the entries as they were before the request.
func (s *Server) verifyVolume(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("key")
	v, err := s.volumeView(r.Context(), name, "")
	var list []api.VerificationInfo
	if err == nil {
		list, err = verifications(v, name)
	}
	for _, info := range list {
		if !hasCopyToVerify(v, info.Volume) {
			err = fmt.Errorf("%w: volume %s has nothing to verify yet: run 'orchctl volume backup %[2]s' first", fsm.ErrVolumeConflict, info.Volume)
		}
	}
	for i := 0; i < len(list) && err == nil; i++ {
		err = s.requestChecks(r.Context(), v, list[i].Volume, s.callerName(r))
	}
	reply(w, list, err)
}

// requestChecks asks for the check of the standby copy first. A node that shows the result of the other
// then knows of both.
func (s *Server) requestChecks(ctx context.Context, v *fsm.State, key, by string) error {
	check := fsm.RequestStandbyCheck{Key: key, By: by}
	if !testsBackup(v, key) {
		return s.commitCommand(ctx, idempotent, check)
	}
	if _, readable := v.StandbyOf(key); readable && v.AtLevel() >= fsm.IntegrityLevel {
		if err := s.commitCommand(ctx, idempotent, check); err != nil {
			return err
		}
	}
	return s.commitCommand(ctx, idempotent, fsm.RequestVerification{Key: key, By: by})
}

package api

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"orch/agent/internal/plan"
	"orch/fsm"
)

// VerificationInfo is the state of the verification of one volume or replica.
type VerificationInfo struct {
	Volume string `json:"volume"`
	// Node is running a verification. Requested is true while one waits to start.
	Node      string `json:"node,omitempty"`
	Requested bool   `json:"requested,omitempty"`
	// Ended is the log index at which the last completed verification began, and Failure is why that
	// one failed. It began after a request if Ended is above the Index of the response to that.
	Ended   uint64 `json:"ended,omitempty"`
	Failure string `json:"failure,omitempty"`
	Index   uint64 `json:"index"`
}

// verifications returns the entries for the volume that a request names, or for all its replicas.
func verifications(v *fsm.State, name string) ([]VerificationInfo, error) {
	if err := plan.CheckVolumeName(name); err != nil {
		return nil, err
	}
	matches := func(key string) bool { return key == name || strings.HasPrefix(key, name+".") }
	if !slices.ContainsFunc(v.Volumes, func(r fsm.VolumeRecord) bool { return matches(r.Key) }) {
		return nil, fmt.Errorf("%w: %q; 'orchctl volume ls' lists the volumes, and only those of scope cluster or replica have backups", fsm.ErrNoSuchVolume, name)
	}
	if sv, _, _ := v.BackupOwner(name); !sv.Spec.Verifies(name) {
		return nil, fmt.Errorf("%w: volume %s has no backup.verify: add a command that checks the restored data to the spec of its service", ErrBadRequest, name)
	}
	var list []VerificationInfo
	for _, key := range v.BackupKeys() {
		if matches(key) || key == v.BackupKey(name) {
			r, _ := v.BackupRecord(key)
			state := r.Verification
			list = append(list, VerificationInfo{Volume: key, Node: state.Run.Node, Requested: state.Requested, Ended: state.Ended,
				Failure: state.Failure.Reason, Index: v.Applied})
		}
	}
	return list, nil
}

func (s *Server) listVerifications(w http.ResponseWriter, r *http.Request) {
	list, err := verifications(s.view(), r.PathValue("key"))
	reply(w, list, err)
}

// hasCopyToVerify reports whether a volume has a backup, or a standby copy if the cluster stores no backups.
func hasCopyToVerify(v *fsm.State, key string) bool {
	record, _ := v.BackupRecord(key)
	if v.StoresBackups() {
		return record.History.Newest.ID != ""
	}
	return record.Standby.ID != 0 && !record.Standby.Missing
}

// verifyVolume responds with the entries as they were before the request.
func (s *Server) verifyVolume(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("key")
	v, err := s.volumeView(r.Context(), name, "")
	var list []VerificationInfo
	if err == nil {
		list, err = verifications(v, name)
	}
	for _, info := range list {
		if !hasCopyToVerify(v, info.Volume) {
			err = fmt.Errorf("%w: volume %s has nothing to verify yet: run 'orchctl volume backup %[2]s' first", fsm.ErrVolumeConflict, info.Volume)
		}
	}
	for i := 0; i < len(list) && err == nil; i++ {
		err = s.commitCommand(r.Context(), idempotent, fsm.RequestVerification{Key: list[i].Volume, By: s.callerName(r)})
	}
	reply(w, list, err)
}

// VerifyVolume requests a verification of the newest backup of a volume, or of each of its replicas.
func (c *Client) VerifyVolume(ctx context.Context, name string) (list []VerificationInfo, err error) {
	err = c.call(ctx, http.MethodPost, verificationPath(name), nil, &list)
	return list, err
}

// Verifications returns the state of the verification of a volume, or of each of its replicas.
func (c *Client) Verifications(ctx context.Context, name string) (list []VerificationInfo, err error) {
	err = c.call(ctx, http.MethodGet, verificationPath(name), nil, &list)
	return list, err
}

func verificationPath(name string) string { return "/v1/volumes/" + url.PathEscape(name) + "/verify" }

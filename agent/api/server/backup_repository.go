package server

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"orch/agent/api"
	"orch/fsm"
)

var backupRepositoryRoutes = []route{
	{"POST /v1/backup/init", withBody((*Server).initBackups), admin, denied, action("backup init")},
	{"POST /v1/backup/confirm-password", (*Server).confirmBackupPassword,
		admin, denied, action("backup confirm password")},
	nodeRoute("POST /v1/node/backup-prepare", withBody((*Server).prepareRepository)),
	nodeRoute("POST /v1/node/backup-check", withBody((*Server).checkRepository)),
}

// maxBackupSecret limits the password and each S3 key, in bytes.
const maxBackupSecret = 1024

// maxSSHBytes limits the private key and the host keys together.
const maxSSHBytes = 16 << 10

func (s *Server) prepareRepository(w http.ResponseWriter, r *http.Request, request api.BackupInitRequest) {
	prepared, err := s.backend.Backups.PrepareHere(r.Context(), request)
	reply(w, prepared, err)
}

func (s *Server) checkRepository(w http.ResponseWriter, r *http.Request, check api.RepositoryCheck) {
	writeJSON(w, http.StatusOK, s.backend.Backups.CheckHere(r.Context(), check))
}

// repositoryView returns the current state, if its level has backups.
func (s *Server) repositoryView(ctx context.Context) (*fsm.State, error) {
	if err := s.catchUp(ctx); err != nil {
		return nil, err
	}
	switch v := s.view(); {
	case v.ClusterID == "":
		return nil, api.ErrNotMember
	case v.AtLevel() < fsm.BackupLevel:
		return nil, levelError(v, "backups", fsm.BackupLevel)
	default:
		return v, nil
	}
}

func validateBackupInit(r api.BackupInitRequest) error {
	for _, secret := range []string{r.Password, r.AccessKeyID, r.SecretAccessKey} {
		if len(secret) > maxBackupSecret || strings.ContainsAny(secret, "\x00\r\n") {
			return fmt.Errorf("%w: the password and each S3 key must be one line of at most %d bytes", api.ErrBadRequest, maxBackupSecret)
		}
	}
	switch {
	case (r.AccessKeyID == "") != (r.SecretAccessKey == ""):
		return fmt.Errorf("%w: S3 credentials need both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY", api.ErrBadRequest)
	case (r.SSHKey == "") != (r.KnownHosts == "") || len(r.SSHKey)+len(r.KnownHosts) > maxSSHBytes:
		return fmt.Errorf("%w: expected both an SSH key and known hosts, of at most %d bytes together; list only this server", api.ErrBadRequest, maxSSHBytes)
	case r.InstanceRole && r.AccessKeyID != "":
		return fmt.Errorf("%w: give either S3 credentials or the instance role, not both", api.ErrBadRequest)
	}
	return nil
}

func (s *Server) initBackups(w http.ResponseWriter, r *http.Request, request api.BackupInitRequest) {
	err := validateBackupInit(request)
	if err == nil {
		_, err = s.repositoryView(r.Context())
	}
	if v := s.view(); err == nil && request.SSHKey != "" && v.AtLevel() < fsm.ProjectLevel { // before a repository is created
		err = levelError(v, "SFTP repositories", fsm.ProjectLevel)
	}
	if v := s.view(); err == nil && request.Export != nil && v.AtLevel() < fsm.ProjectLevel {
		if *request.Export {
			err = levelError(v, "exports", fsm.ProjectLevel)
		}
		request.Export = nil // the leader may not know the key
	}

	var p api.PreparedRepository
	if err == nil {
		p, err = s.backend.Backups.Prepare(r.Context(), request)
	}
	if err == nil && !p.Missing {
		c := fsm.SetBackupRepository{Repository: p.Repository, Replaces: p.Replaces, By: s.callerName(r)}
		err = s.commitCommand(r.Context(), idempotent, c)
	}

	reply(w, api.BackupInitResult{Repository: p.Repository.Location, Created: p.Created, Missing: p.Missing, Export: p.Repository.Export,
		Password: p.Password, Notes: p.Notes}, err)
}

func (s *Server) confirmBackupPassword(w http.ResponseWriter, r *http.Request) {
	v, err := s.repositoryView(r.Context())
	if err != nil || v.BackupRepository == nil {
		reply(w, struct{}{}, err)
		return
	}
	confirmed := *v.BackupRepository
	confirmed.PasswordPending = false
	s.proposeAndReply(w, r, fsm.SetBackupRepository{Repository: confirmed, Replaces: *v.BackupRepository, By: s.callerName(r)})
}

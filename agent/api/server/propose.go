package server

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/agent/api/scope"
	"orch/fsm"
)

var proposeRoutes = []route{
	nodeRoute("POST /v1/propose", (*Server).propose),
}

// propose handles a forwarded command on the leader. It never forwards it again.
func (s *Server) propose(w http.ResponseWriter, r *http.Request) {
	data, err := io.ReadAll(http.MaxBytesReader(w, r.Body, fsm.MaxCommand))
	if err != nil {
		writeError(w, wrapBodyError(err))
		return
	}

	_, c, err := fsm.Decode(data)
	if err != nil {
		writeError(w, fmt.Errorf("%w: %w", api.ErrBadRequest, err))
		return
	}
	if err := authorizeProposal(s.identify(r), s.view(), c); err != nil {
		writeError(w, err)
		return
	}

	ctx, cancel := context.WithTimeout(r.Context(), writeTimeout)
	defer cancel()

	result, err := s.backend.Proposer.ProposeHere(ctx, c)
	if err != nil {
		writeError(w, err)
		return
	}

	var out api.ProposeResponse
	switch result := result.(type) {
	case uint64:
		out.Turn = &result
	case []fsm.TurnGrant:
		out.Grants = result
	}

	api.SetChangedHeader(ctx)
	writeJSON(w, http.StatusOK, out)
}

// requiredRoles lists the commands that a node may forward for a user, with the role each requires.
// Only the leader may propose a command that is neither here nor in authorizeProposal.
var requiredRoles = map[fsm.Kind]fsm.Role{
	fsm.KindPutService: fsm.RoleDeploy, fsm.KindRemoveService: fsm.RoleDeploy, fsm.KindManualScale: fsm.RoleDeploy, fsm.KindRollBack: fsm.RoleDeploy,
	fsm.KindSetNodeStatus: fsm.RoleAdmin, fsm.KindRemoveNode: fsm.RoleAdmin, fsm.KindDrainNode: fsm.RoleAdmin, fsm.KindLabelNode: fsm.RoleAdmin, fsm.KindNote: fsm.RoleAdmin,
	fsm.KindKeepImage: fsm.RoleDeploy, fsm.KindDropImage: fsm.RoleDeploy, fsm.KindPutRegistry: fsm.RoleDeploy, fsm.KindRemoveRegistry: fsm.RoleDeploy,
	fsm.KindPutCertificate: fsm.RoleDeploy, fsm.KindRequestCertificate: fsm.RoleDeploy, fsm.KindRemoveCertificate: fsm.RoleDeploy, fsm.KindSetACME: fsm.RoleAdmin,
	fsm.KindAddNotifyTarget: fsm.RoleAdmin, fsm.KindRemoveNotifyTarget: fsm.RoleAdmin, fsm.KindReportDelivery: fsm.RoleAdmin,
	fsm.KindBeginCheckpoint: fsm.RoleDeploy, fsm.KindRollBackProject: fsm.RoleDeploy,
	fsm.KindBeginDataRollback: fsm.RoleAdmin, fsm.KindSetEnv: fsm.RoleDeploy,
	fsm.KindSetAtomicDeadline: fsm.RoleDeploy,
	fsm.KindLockProject:       fsm.RoleDeploy, fsm.KindUnlockProject: fsm.RoleDeploy,
	fsm.KindRequestStandbyCheck: fsm.RoleDeploy,
	fsm.KindPutToken:            fsm.RoleAdmin, fsm.KindGrant: fsm.RoleAdmin, fsm.KindRevoke: fsm.RoleAdmin,
	fsm.KindBeginReboot: fsm.RoleAdmin, fsm.KindStopReboot: fsm.RoleAdmin,
	fsm.KindStopService: fsm.RoleDeploy, fsm.KindMoveVolume: fsm.RoleDeploy, fsm.KindRequestJob: fsm.RoleDeploy,
	fsm.KindRequestVerification: fsm.RoleDeploy, fsm.KindRequestStandby: fsm.RoleDeploy, fsm.KindCopyPreviewData: fsm.RoleDeploy,
	fsm.KindRemoveVolume: fsm.RoleAdmin, fsm.KindExpectVolume: fsm.RoleAdmin, fsm.KindImportVolume: fsm.RoleAdmin,
	fsm.KindAcceptVolume:        fsm.RoleAdmin,
	fsm.KindSetBackupRepository: fsm.RoleAdmin, fsm.KindBeginRestore: fsm.RoleAdmin, fsm.KindAbortRestore: fsm.RoleAdmin,
	fsm.KindSetClusterRestore: fsm.RoleAdmin, fsm.KindRestoreProject: fsm.RoleAdmin, fsm.KindRestoreCertificate: fsm.RoleAdmin,
	fsm.KindRequestExport: fsm.RoleDeploy,
	fsm.KindSetLevel:      fsm.RoleAdmin, fsm.KindAddAuthority: fsm.RoleAdmin, fsm.KindSetGossipKeys: fsm.RoleAdmin,
	fsm.KindSetPublicAPI: fsm.RoleAdmin,
	fsm.KindSetWireGuard: fsm.RoleAdmin, fsm.KindSetDNSLogin: fsm.RoleAdmin, fsm.KindSetDNSAddresses: fsm.RoleAdmin,
	fsm.KindPutProject: fsm.RoleDeploy, fsm.KindRemoveProject: fsm.RoleDeploy, fsm.KindDefineNames: fsm.RoleDeploy,
	fsm.KindAdoptProject: fsm.RoleDeploy,
	fsm.KindPutPreview:   fsm.RoleDeploy, fsm.KindRemovePreview: fsm.RoleDeploy,
	fsm.KindDropKeptEnv: fsm.RoleAdmin, fsm.KindRestoreKeptEnv: fsm.RoleAdmin,
	fsm.KindRestoreOpenedBackup: fsm.RoleAdmin,
}

// authorizeProposal checks that a node may ask the leader to commit a command. A node may only
// report on itself and forward the requests of users.
func authorizeProposal(caller api.Identity, v *fsm.State, c fsm.Command) error {
	requireSelf := func(node string) error {
		if node != caller.Node {
			return fmt.Errorf("%w: node %s may not act on behalf of node %q", api.ErrForbidden, caller.Node, node)
		}
		return nil
	}

	switch c := c.(type) {
	case fsm.Observe:
		return requireSelf(c.Node)
	case fsm.TakeTurns:
		return requireSelf(c.Node)
	case fsm.TakeTurnBatch:
		return requireSelf(c.Node)
	case fsm.HaveImage:
		return requireSelf(c.Node)
	case fsm.EndTask:
		return requireSelf(c.Node)
	case fsm.ClaimJob:
		return requireSelf(c.Node)
	case fsm.EndJob:
		return requireSelf(c.Node)
	case fsm.EndVerification:
		return requireSelf(c.Node)
	case fsm.EndReadBack:
		return requireSelf(c.Node)
	case fsm.SuspectBackup:
		return requireSelf(c.Node)
	case fsm.ReportResponses:
		return requireSelf(c.Node)
	case fsm.ReportListening:
		return requireSelf(c.Node)
	case fsm.ReportCertificateChange:
		return requireSelf(c.Node)
	case fsm.ReportImageData:
		return requireSelf(c.Node)
	case fsm.ReportCall:
		return requireSelf(c.Node)
	case fsm.ReportFailing:
		return requireSelf(c.Node)
	case fsm.ReportWireGuard:
		return requireSelf(c.Node)
	case fsm.UsePreview:
		return requireSelf(c.Node)
	case fsm.ReportMemory:
		return requireSelf(c.Node)
	case fsm.ReportVolumes:
		return requireSelf(c.Node)
	case fsm.CountVolumes:
		return requireSelf(c.Node)
	case fsm.ShareVolumes:
		return requireSelf(c.Node)
	case fsm.ReportMove:
		return requireSelf(c.Node)
	case fsm.FinishMove:
		return requireSelf(c.Node)
	case fsm.AbortMove:
		return requireSelf(c.Node)
	case fsm.ReportStandby:
		return requireSelf(c.Node)
	case fsm.ConfirmStandby:
		return requireSelf(c.Node)
	case fsm.FinishStandby:
		return requireSelf(c.Node)
	case fsm.AbortStandby:
		return requireSelf(c.Node)
	case fsm.ReportStandbyDamage:
		return requireSelf(c.Node)
	case fsm.EndStandbyCheck:
		return requireSelf(c.Node)
	case fsm.ObserveStandby:
		return requireSelf(c.Node)
	case fsm.ReportBackup:
		return requireSelf(c.Node)
	case fsm.ReportCheckpoint:
		return requireSelf(c.Node)
	case fsm.LoseCheckpoint:
		return requireSelf(c.Node)
	case fsm.ReportExport:
		return requireSelf(c.Node)
	case fsm.ReportPrune:
		return requireSelf(c.Node)
	case fsm.ConfirmLease:
		return requireSelf(c.Node)
	case fsm.ReportRestore:
		return requireSelf(c.Node)
	case fsm.FinishRestore:
		return requireSelf(c.Node)
	case fsm.AbortRestore:
		if c.Node != "" {
			return requireSelf(c.Node)
		}
	case fsm.StopReboot:
		if c.Node != "" {
			return requireSelf(c.Node)
		}
	case fsm.BeginRestore:
		if c.Automatic || c.Rollback != 0 {
			return fmt.Errorf("%w: only the leader may begin an automatic restore", api.ErrForbidden)
		}
	case fsm.StopService:
		if c.Rollback != 0 {
			return fmt.Errorf("%w: only the leader may carry out a rollback", api.ErrForbidden)
		}
	case fsm.PutNode:
		if c.Node.Key != "" && c.Node.Key != caller.Key {
			return fmt.Errorf("%w: node %s proposed a key that differs from its certificate", api.ErrForbidden,
				caller.Node)
		}
		return requireSelf(c.Node.ID)
	case fsm.Note:
		if slices.Contains([]string{"died", "stopped", "kept", fsm.EventOOMKilled, "leader-restored"}, c.What) {
			return requireSelf(c.Node)
		}
	case fsm.Admit:
		return nil // authorized by the join token that it contains
	case fsm.SetNodeStatus:
		leaves := c.ID == caller.Node && c.Status == fsm.NodeDraining && !c.Revoke
		if removed := c.Status == fsm.NodeLeft && c.Revoke; !leaves && !removed {
			return fmt.Errorf("%w: only the leader may mark node %q as %s", api.ErrForbidden, c.ID, c.Status)
		}
	case fsm.SetGossipKeys:
		if g := v.Trust.Gossip; len(c.Keys) != 2 || len(g) == 0 || c.Keys[0].ID != g[0].ID {
			return fmt.Errorf("%w: node %s may only add a gossip key; the leader completes the rotation", api.ErrForbidden, caller.Node)
		}
	}

	minRole, ok := requiredRoles[c.Kind()]
	if !ok {
		return fmt.Errorf("%w: only the leader may propose command %d", api.ErrForbidden, c.Kind())
	}

	if move, ok := c.(fsm.MoveVolume); ok && move.Abandon {
		minRole = fsm.RoleAdmin
	}
	if put, ok := c.(fsm.PutPreview); ok && put.OpenedBackup {
		minRole = fsm.RoleAdmin
	}
	if remove, ok := c.(fsm.RemoveProject); ok && len(v.Trust.UsersOf(remove.Name)) > 0 {
		minRole = fsm.RoleAdmin
	}

	if put, ok := c.(fsm.PutProject); ok {
		if old, _ := v.Project(put.Name); !old.Settings.Previews.Equal(put.Settings.Previews) {
			minRole = fsm.RoleAdmin
		}
	}

	return authorizeAuthor(caller, v, c, minRole)
}

// authorizeAuthor checks the role and the scope of the user for whom a node forwards a command.
func authorizeAuthor(caller api.Identity, v *fsm.State, c fsm.Command, minRole fsm.Role) error {
	by := fsm.Author(c)
	if strings.HasSuffix(by, " on "+caller.Node) { // a local user on the node's socket
		return nil
	}
	p, ok := v.Trust.User(by)
	if !ok || !p.Role.Includes(minRole) {
		return fmt.Errorf("%w: %q lacks the role %s, which is required for command %d from node %s",
			api.ErrForbidden, by, minRole, c.Kind(), caller.Node)
	}
	if p.Projects != "" {
		return scope.New(v, p.Projects).CheckCommand(c)
	}
	return nil
}

package ui

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

// actions has the role that the API requires for each action, and the function that plans it.
var actions = map[string]struct {
	role fsm.Role
	plan func(p *preview, ctx context.Context, s state) error
}{
	"scale":    {fsm.RoleDeploy, (*preview).planScale},
	"restart":  {fsm.RoleDeploy, (*preview).planRestart},
	"rollback": {fsm.RoleDeploy, (*preview).planRollback},
	"stop":     {fsm.RoleDeploy, (*preview).planStop},
	"start":    {fsm.RoleDeploy, (*preview).planStart},
	"run-job":  {fsm.RoleDeploy, (*preview).planJobRun},
	"backup":   {fsm.RoleDeploy, (*preview).planBackup},
	"drain":    {fsm.RoleAdmin, (*preview).planDrain},
	"undrain":  {fsm.RoleAdmin, (*preview).planUndrain},
}

func allowedActions(role fsm.Role) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(actions)), func(name string) bool { return !role.Includes(actions[name].role) })
}

// actionRole returns the role that decides about actions. Those of an admin concern nodes, and so are not
// for a scoped user.
func actionRole(o api.Overview) fsm.Role {
	if o.Projects != "" && o.Role == fsm.RoleAdmin {
		return fsm.RoleDeploy
	}
	return o.Role
}

type actionRequest struct {
	Action   string `json:"action"`
	Service  string `json:"service"`
	Count    *int   `json:"count"`    // 0 means autoscaling
	Revision uint64 `json:"revision"` // 0 means the previous good one
	Node     string `json:"node"`
	Volume   string `json:"volume"`
	Job      string `json:"job"`
}

// preview is an action that waits for the user's confirmation.
type preview struct {
	ID       string       `json:"id"`
	Title    string       `json:"title"`
	Command  string       `json:"command"`
	Effects  []string     `json:"effects"`
	Warnings []string     `json:"warnings"`
	Changes  []api.Change `json:"changes"`

	request  actionRequest
	revision uint64   // of the service when the preview was made; 0 if unknown
	args     []string // of orchctl
	send     func(context.Context, *api.Client) error
	accepted string // the message after send has succeeded
}

func (p *preview) effect(format string, args ...any) {
	p.Effects = append(p.Effects, fmt.Sprintf(format, args...))
}

func (p *preview) warn(format string, args ...any) {
	p.Warnings = append(p.Warnings, fmt.Sprintf(format, args...))
}

func newPreview(ctx context.Context, s state, request actionRequest) (*preview, error) {
	action, ok := actions[request.Action]
	if !ok {
		return nil, errorf("bad_request", "invalid action %.80q: expected one of %s", request.Action, strings.Join(allowedActions(fsm.RoleAdmin), ", "))
	}
	if o := s.overview; !o.Role.Includes(action.role) {
		return nil, errorf("forbidden", "%s has the role %s, but %s requires %s", o.User, o.Role, request.Action, action.role)
	} else if !actionRole(o).Includes(action.role) {
		return nil, errorf("forbidden", "%s is scoped to %s, and %s concerns the whole cluster", o.User, o.Projects, request.Action)
	}
	p := &preview{request: request, revision: s.overview.Services[request.Service].Revision, Warnings: []string{}, Changes: []api.Change{}}
	if s.overview.Status.Leader == "" {
		p.warn("The cluster has no leader, and accepts no change until it has one.")
	}
	return p, action.plan(p, ctx, s)
}

func (s *Server) previewAction(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), s.cfg.Timeout)
	defer cancel()
	var request actionRequest
	var p *preview
	err := readJSON(w, r, &request)
	if err == nil {
		err = s.monitor.read(ctx, func(ctx context.Context, s state) (err error) {
			p, err = newPreview(ctx, s, request)
			return err
		})
	}
	if err != nil {
		writeError(w, err)
		return
	}
	p.Command = s.commandLine(p.args)
	p.ID = s.previews.add(p)
	writeJSON(w, http.StatusOK, p)
}

func (s *Server) runAction(w http.ResponseWriter, r *http.Request) {
	var body struct {
		ID string `json:"id"`
	}
	if err := readJSON(w, r, &body); err != nil {
		writeError(w, err)
		return
	}
	p, ok := s.previews.take(body.ID)
	if !ok {
		writeError(w, errorf("stale", "this preview has been used or has expired: check the events, and open the action again if you need it"))
		return
	}
	// Closing the tab does not take back a confirmation.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), s.cfg.Timeout)
	defer cancel()
	if err := s.sendOnce(ctx, p); err != nil {
		writeError(w, err)
		return
	}
	writeJSON(w, http.StatusOK, map[string]string{"message": p.accepted})
}

// sendOnce sends an action to a node that has just responded. It never retries, because a restart
// or a job whose response was lost would run twice.
func (s *Server) sendOnce(ctx context.Context, p *preview) error {
	current, err := s.monitor.stateAfter(ctx, time.Now())
	if err != nil {
		return errorf(toAPIError(err).Code, "nothing was changed: %v", err)
	}
	if now, known := current.overview.Services[p.request.Service]; known && p.revision != 0 && now.Revision != p.revision {
		return errorf("stale", "nothing was changed: the preview was for revision %d of %s, which now has revision %d; open the action again",
			p.revision, p.request.Service, now.Revision)
	}
	err = p.send(ctx, current.node.client)
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "dial" {
		return errorf("unreachable", "nothing was changed: %v", err)
	}
	if isConnectionError(err) || errors.Is(err, api.ErrUnknown) || errors.Is(err, context.DeadlineExceeded) {
		return errorf("outcome_unknown", "node %s did not confirm the action, which may or may not have been made: check the events before you try again",
			current.overview.Node)
	}
	return err
}

// commandLine returns an orchctl command for this cluster. With --addr it names the node in use,
// because the one that the user chose may have failed.
func (s *Server) commandLine(args []string) string {
	words := append([]string{"orchctl"}, args...)
	if s.cfg.Context != "" {
		words = append(words, "--context", s.cfg.Context)
	}
	if s.cfg.ByAddr {
		words = append(words, "--addr", s.monitor.current().node.addr)
	}
	return shellJoin(words)
}

var plainShellWord = regexp.MustCompile(`^[\w./:@-]+$`)

func shellJoin(words []string) string {
	quoted := slices.Clone(words)
	for i, word := range words {
		if !plainShellWord.MatchString(word) {
			quoted[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
	}
	return strings.Join(quoted, " ")
}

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
	"orch/cmd/orchctl/apply"
	"orch/fsm"
)

// action is what the API requires for an action, and the function that plans it.
type action struct {
	role        fsm.Role
	clusterWide bool // and so not for a scoped user
	plan        func(p *preview, ctx context.Context, s state) error
}

var actions = map[string]action{
	"scale":    {role: fsm.RoleDeploy, plan: (*preview).planScale},
	"restart":  {role: fsm.RoleDeploy, plan: (*preview).planRestart},
	"rollback": {role: fsm.RoleDeploy, plan: (*preview).planRollback},
	"stop":     {role: fsm.RoleDeploy, plan: (*preview).planStop},
	"start":    {role: fsm.RoleDeploy, plan: (*preview).planStart},
	"run-job":  {role: fsm.RoleDeploy, plan: (*preview).planJobRun},
	"backup":   {role: fsm.RoleDeploy, plan: (*preview).planBackup},

	"env-set":          {role: fsm.RoleDeploy, plan: (*preview).planSetVariable},
	"env-unset":        {role: fsm.RoleDeploy, plan: (*preview).planUnsetVariable},
	"project-rollback": {role: fsm.RoleDeploy, plan: (*preview).planCodeRollback},
	"data-rollback":    {role: fsm.RoleAdmin, plan: (*preview).planDataRollback},

	"drain":   {role: fsm.RoleAdmin, clusterWide: true, plan: (*preview).planDrain},
	"undrain": {role: fsm.RoleAdmin, clusterWide: true, plan: (*preview).planUndrain},
}

// checkAction returns why the user of an overview may not take an action, or nil.
func checkAction(o api.Overview, name string) error {
	action, ok := actions[name]
	switch {
	case !ok:
		names := strings.Join(slices.Sorted(maps.Keys(actions)), ", ")
		return errorf("bad_request", "invalid action %.80q: expected one of %s", name, names)
	case !o.Role.Includes(action.role):
		return errorf("forbidden", "%s has the role %s, but %s requires %s", o.User, o.Role, name, action.role)
	case action.clusterWide && o.Projects != "":
		return errorf("forbidden", "%s is scoped to %s, and %s concerns the whole cluster", o.User, o.Projects, name)
	}
	return nil
}

func allowedActions(o api.Overview) []string {
	names := slices.Sorted(maps.Keys(actions))
	return slices.DeleteFunc(names, func(name string) bool { return checkAction(o, name) != nil })
}

type actionRequest struct {
	Action   string `json:"action"`
	Service  string `json:"service"`
	Count    *int   `json:"count"`    // 0 means autoscaling
	Revision uint64 `json:"revision"` // 0 means the previous good one
	Node     string `json:"node"`
	Volume   string `json:"volume"`
	Job      string `json:"job"`

	Project    string   `json:"project"`
	Deployment uint64   `json:"deployment"`
	Variable   string   `json:"variable"`
	Services   []string `json:"services"` // whose variable changes
}

// confirmation runs the action of a preview.
type confirmation struct {
	ID      string `json:"id"`
	Project string `json:"project"` // as the user has typed it
	Value   string `json:"value"`   // of a variable
}

// serviceChange names its service if the action may change several.
type serviceChange struct {
	Service string `json:"service,omitempty"`
	api.Change
}

type sendFunc func(context.Context, *api.Client) error

// preview is an action that waits for the user's confirmation.
type preview struct {
	ID       string          `json:"id"`
	Title    string          `json:"title"`
	Command  string          `json:"command"`
	Effects  []string        `json:"effects"`
	Warnings []string        `json:"warnings"`
	Changes  []serviceChange `json:"changes"`
	Label    string          `json:"label,omitempty"` // replaces that of the button which confirms

	request  actionRequest
	revision uint64   // of the service when the preview was made; 0 if unknown
	args     []string // of orchctl
	replaces []string // the services whose written files must be checked
	send     sendFunc
	accepted string           // the message after send has succeeded
	rollback *startedRollback // set by send

	needsProjectName bool
	needsValue       bool
	value            string // set by confirm
}

// confirm checks what the user has typed.
func (p *preview) confirm(c confirmation) error {
	if p.needsProjectName && c.Project != p.request.Project {
		return errorf("bad_request", "nothing was changed: expected the project's name, %s, as confirmation, got %.80q",
			p.request.Project, c.Project)
	}
	p.value = strings.TrimSuffix(c.Value, "\n") // as 'orchctl env set' does with stdin
	if p.needsValue && p.value == "" {
		return errorf("bad_request", "nothing was changed: got no value; for an empty one, run 'orchctl env set KEY='")
	}
	return nil
}

func (p *preview) effect(format string, args ...any) {
	p.Effects = append(p.Effects, fmt.Sprintf(format, args...))
}

func (p *preview) warn(format string, args ...any) {
	p.Warnings = append(p.Warnings, fmt.Sprintf(format, args...))
}

func newPreview(ctx context.Context, s state, request actionRequest) (*preview, error) {
	if err := checkAction(s.overview, request.Action); err != nil {
		return nil, err
	}
	p := &preview{request: request, revision: s.overview.Services[request.Service].Revision,
		Effects: []string{}, Warnings: []string{}, Changes: []serviceChange{}}
	if s.overview.Status.Leader == "" {
		p.warn("The cluster has no leader, and accepts no change until it has one.")
	}
	return p, actions[request.Action].plan(p, ctx, s)
}

func (s *Server) previewAction(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), s.cfg.Timeout)
	defer cancel()

	var request actionRequest
	var p *preview
	err := readJSON(w, r, &request)
	if err == nil {
		err = s.monitor.read(ctx, func(ctx context.Context, current state) (err error) {
			if p, err = newPreview(ctx, current, request); err != nil {
				return err
			}
			return s.checkWrittenFiles(ctx, current.node.client, p)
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

// checkWrittenFiles refuses an action, as its command does, if the containers that it replaces have written files.
func (s *Server) checkWrittenFiles(ctx context.Context, c *api.Client, p *preview) error {
	if len(p.replaces) == 0 {
		return nil
	}

	losses, err := apply.FindLosses(ctx, c, p.replaces, s.cfg.Timeout)
	if err != nil {
		return err
	}
	if refusal := losses.Files.Refusal(); refusal != nil {
		return errorf("bad_request", "%v\nThe command for this action is: %s", refusal, s.commandLine(p.args))
	}

	for _, reason := range losses.Unchecked {
		p.warn("Cannot check for files that would be lost in %s. Its node keeps a container that has any for 7 days.",
			reason)
	}
	return nil
}

func (s *Server) runAction(w http.ResponseWriter, r *http.Request) {
	var body confirmation
	if err := readJSONUpTo(w, r, maxConfirmation, &body); err != nil {
		writeError(w, err)
		return
	}

	p, ok := s.previews.take(body.ID)
	if !ok {
		writeError(w, errorf("stale", "this preview has been used or has expired: check the events, and open the action again if you need it"))
		return
	}
	if err := p.confirm(body); err != nil {
		writeError(w, err)
		return
	}

	// Closing the tab does not take back a confirmation.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), s.cfg.Timeout)
	defer cancel()

	if err := s.sendOnce(ctx, p); err != nil {
		writeError(w, err)
		return
	}
	writeJSON(w, http.StatusOK, map[string]any{"message": p.accepted, "rollback": p.rollback})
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

var plainShellWord = regexp.MustCompile(`^[\w.,/:@-]+$`)

func shellJoin(words []string) string {
	quoted := slices.Clone(words)
	for i, word := range words {
		if !plainShellWord.MatchString(word) {
			quoted[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
	}
	return strings.Join(quoted, " ")
}

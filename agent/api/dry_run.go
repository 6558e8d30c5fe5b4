package api

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"orch/agent/api/plan"
	"orch/agent/api/scope"
	"orch/fsm"
	"orch/fsm/appspec"
)

// putCommand builds the command that applies a spec. A plan checks the same command.
func (s *Server) putCommand(r *http.Request, spec appspec.Spec, image fsm.Image, base uint64) fsm.PutService {
	query, level := r.URL.Query(), s.view().AtLevel()
	c := fsm.PutService{Spec: spec, Base: base, ImageID: image.ID, Fingerprint: image.Fingerprint, Digest: image.Digest,
		By: s.callerName(r), Why: query.Get("why")}
	if query.Get("restart") == "1" {
		c.Restart = rand.Text()
	}

	c.Stopped = query.Get("stopped") == "1"
	c.Shadowed = query.Get("shadowed") == "1" && level >= 2 // level 1 does not reject route conflicts
	if level >= fsm.VolumeLevel {
		c.DataFrom = spec.Source.DataFrom
	}

	if level >= fsm.ProjectLevel {
		c.KeepProject = query.Get("keep_project") == "1"
		c.OwnVolumes = query["own_volume"]
		c.Share = query.Get("share") == "1"
		c.StartPending = c.Stopped && query.Get("start_pending") == "1"
		if c.Shadowed { // a ManualScale would not count as part of the restore
			c.Manual, _ = strconv.Atoi(query.Get("manual"))
		}
	}

	if level >= fsm.DeploymentLevel {
		c.Marks = spec.Source.Marks
		c.Marks.AllowsWorker = c.Marks.AllowsWorker && level >= fsm.ExplicitSettingsLevel
	}

	return c
}

// CheckServiceSize refuses a command that does not fit into the log.
func CheckServiceSize(c fsm.PutService) error {
	if _, err := fsm.Encode(0, c); err != nil {
		body, _ := json.Marshal(c) // Encode has marshalled it already
		return fmt.Errorf("%w: the service is %d bytes as JSON, and the limit is %d including orch's own fields: move large values of env and files into the image or a volume",
			ErrTooLarge, len(body), fsm.MaxCommand)
	}
	return nil
}

// dryRun performs the checks of a proposal and applies c to a copy of the state.
func (s *Server) dryRun(ctx context.Context, v *fsm.State, c fsm.PutService) error {
	if err := CheckServiceSize(c); err != nil {
		return err
	}
	if err := s.backend.Upgrader.CheckSupported(ctx, c); err != nil {
		return err
	}
	_, err := plan.Try(v, c)
	return cmp.Or(s.wholeView().CheckLimits(c), err) // a scoped user's view lacks the other projects
}

// CheckedSpec is one service in the body of POST /v1/check. Query has the parameters of a plan.
type CheckedSpec struct {
	Spec  appspec.Spec `json:"spec"`
	Query string       `json:"query,omitempty"`
}

// checkTogether applies specs in order to a copy of the state. It finds conflicts between them,
// which their individual plans cannot detect.
func (s *Server) checkTogether(w http.ResponseWriter, r *http.Request, list specList[CheckedSpec]) {
	if err := s.checkScope(r.Context(), func(a scope.Access) error { return checkScopedSpecs(a, list) }); err != nil {
		writeError(w, err)
		return
	}

	before := s.view()
	v := before
	var commands []fsm.Command
	for _, item := range list {
		spec, err := normalizeCheckedSpec(item, v)
		if err == nil {
			c := plan.SpecCommand(v, spec)
			c.By = s.callerName(r)
			commands = append(commands, c)
			v, err = plan.TrySpec(v, spec)
		}
		if err != nil {
			err = fmt.Errorf("service %.40s: %w", item.Spec.Name, err)
			writeError(w, cmp.Or(s.wholeView().CheckLimits(commands...), err))
			return
		}
		if r.Context().Err() != nil {
			return
		}
	}

	result := CheckResult{before.BackupLosses(plan.StateWithout(v, distinct(r.URL.Query()["remove"])))}
	reply(w, result, s.wholeView().CheckLimits(commands...))
}

// maxCheckedVolumes limits the volumes in a scoped user's check, because each is compared with all others.
const maxCheckedVolumes = 1024

func checkScopedSpecs(a scope.Access, list []CheckedSpec) error {
	volumes := 0
	for _, item := range list {
		if err := a.CheckProject(item.Spec.Project); err != nil {
			return err
		}
		volumes += len(item.Spec.Volumes)
	}
	if volumes > maxCheckedVolumes {
		return BadRequestf("volumes: expected at most %d in all services, got %d: apply fewer services at once",
			maxCheckedVolumes, volumes)
	}
	return nil
}

// padding stands for what a client has left out of a spec, which counts against the limits.
var padding = strings.Repeat("x", fsm.MaxCommand)

func normalizeCheckedSpec(c CheckedSpec, v *fsm.State) (appspec.Spec, error) {
	query, err := url.ParseQuery(c.Query)
	if err != nil {
		return c.Spec, fmt.Errorf("%w: invalid query: %w", ErrBadRequest, err)
	}
	c.Spec.Source = DecodeSource(query)
	spec, err := validSpec(c.Spec)
	if err != nil {
		return spec, err
	}
	if v.AtLevel() < fsm.VolumeLevel {
		spec = WithoutScopes(spec, v.AtLevel()) // as the client will send it
	}
	if omitted, _ := strconv.Atoi(query.Get("omitted")); omitted > len(`"env":{"_":""},`) {
		spec.Env = map[string]string{"_": padding[:min(omitted, len(padding))-len(`"env":{"_":""},`)]}
	}
	return spec, nil
}

// CheckResult is the response to POST /v1/check.
type CheckResult struct {
	BackupLosses []string `json:"backup_losses,omitempty"`
}

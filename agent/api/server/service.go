package server

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"slices"
	"time"

	"orch/agent/api"
	"orch/agent/api/plan"
	"orch/fsm"
)

var serviceRoutes = []route{
	{"DELETE /v1/services/{name}", (*Server).removeService, deploy, serviceInPath, action("service rm")},
	{"GET /v1/services/{name}/revisions", (*Server).history, anyRole, serviceInPath, read("history")},
	{"POST /v1/services/{name}/restart", (*Server).restart, deploy, serviceInPath, action("restart")},
	{"POST /v1/services/{name}/scale", (*Server).scale, deploy, serviceInPath, action("scale", "count")},
	{"POST /v1/services/{name}/stop", (*Server).stopService, deploy, serviceInPath, action("stop")},
	{"POST /v1/services/{name}/start", (*Server).startService, deploy, serviceInPath, action("start")},
}

func (s *Server) lookupService(r *http.Request) (fsm.Service, error) {
	sv, ok := s.view().Service(r.PathValue("name"))
	if !ok {
		return sv, fmt.Errorf("%w: %q", fsm.ErrNoSuchService, r.PathValue("name"))
	}
	return sv, nil
}

func (s *Server) history(w http.ResponseWriter, r *http.Request) {
	sv, err := s.lookupService(r)
	list := revisionHistory(s.view(), sv)
	if !s.identify(r).Role.Includes(fsm.RoleDeploy) { // the role of getSpec
		for _, revision := range list {
			plan.HideSpecValues(revision.Changes)
		}
	}
	reply(w, list, err)
}

// revisionHistory returns the revisions of a service, newest first.
func revisionHistory(v *fsm.State, sv fsm.Service) []api.RevisionInfo {
	out := make([]api.RevisionInfo, 0, len(sv.Revisions))
	for i, r := range sv.Revisions {
		info := api.RevisionInfo{
			Revision: r.Number, Build: r.Build, Image: r.Spec.Image, At: time.UnixMilli(r.At).UTC(), By: r.By, Why: api.DisplayWhy(r),
			From: r.From, Outcome: r.Outcome, Reason: api.DisplayRowReason(r.Reason), Changes: []api.Change{}, Responses: responsesOf(r),
		}
		info.RevisionProgress = progressOf(v, sv, r)
		info.Lost = v.ImageLost(r)
		if i > 0 {
			info.Changes = api.Diff(sv.Revisions[i-1].Spec, r.Spec)
		}
		out = append(out, info)
	}
	slices.Reverse(out)
	return out
}

func responsesOf(r fsm.Revision) api.RolloutResponses {
	version := func(c fsm.ResponseCounts) api.VersionResponses {
		return api.VersionResponses{Requests: c.Requests, Failures: c.Failures,
			LatencyMS: float64(c.LatencyUS/max(1, c.Requests)) / 1000}
	}
	tooFew := r.Code.OrParsed(fsm.TextOfRevision, r.Reason) == fsm.CauseTooFewRequests
	noResponse := tooFew && r.FirstResponse == fsm.FirstResponseAwaited
	out := api.RolloutResponses{New: version(r.Responses.New), Old: version(r.Responses.Old), TooFew: tooFew,
		NoResponse: noResponse}

	if r.Regression.ReportedAt != 0 {
		out.Regression = &api.ComparedResponses{}
	}
	isRecovering := r.Regression.Since != 0 && !r.Regression.IsSerious()
	if out.Regression != nil && !isRecovering {
		out.Regression.New, out.Regression.Old = version(r.Regression.Responses.New), version(r.Regression.Responses.Old)
	}
	return out
}

func progressOf(v *fsm.State, sv fsm.Service, r fsm.Revision) (p api.RevisionProgress) {
	p.BeforeFailed = r.Outcome == fsm.Failed && sv.Task.Build == r.TaskID() && sv.Task.Failed()
	if r.Number == sv.Newest().Number {
		p.Completed = sv.Completed()
		p.RunFailed = sv.Spec.RunOnce && r.Outcome == fsm.Failed && !p.Completed
		p.Waiting, p.Blocked = v.DependencyWait(sv)
		p.AllowsDependents = v.AllowsDependents(sv)
		if r.Outcome == fsm.Rolling && v.FailedMigration(sv) != "" {
			p.Blocked = false // the leader is about to roll it back
		}
		if down := sv.DownContainers(r.Build); len(down) > 0 {
			p.Exited = api.DescribeFailure(sv.Name, down[0])
		}
	}
	return p
}

func (s *Server) scale(w http.ResponseWriter, r *http.Request) {
	var body struct {
		Count int `json:"count"` // 0 means autoscaling
	}
	if err := readJSON(w, r, &body); err != nil {
		writeError(w, err)
		return
	}

	name := r.PathValue("name")
	v := s.view()
	sv, _ := v.Service(name)
	if sv.Removing {
		writeError(w, fmt.Errorf("%w: service %s is being deleted: apply its file to keep it", api.ErrBadRequest, name))
		return
	}
	if sv.IsOnlyForRun() {
		writeError(w, errOnlyForRun(sv))
		return
	}
	if err := plan.CheckScale(v, sv, body.Count); err != nil {
		writeError(w, err)
		return
	}

	s.proposeAndReply(w, r, fsm.ManualScale{Service: name, Count: body.Count, By: s.callerName(r)})
}

// movedTagTimeout is how long a restart waits to learn whether the tag has moved.
const movedTagTimeout = 4 * time.Second

// restart replaces the containers of a service with new ones of the same image.
func (s *Server) restart(w http.ResponseWriter, r *http.Request) {
	var body struct {
		Why string `json:"why"`
	}
	sv, err := s.lookupService(r)
	if err == nil {
		err = readJSON(w, r, &body)
	}

	deployment, headerErr := s.deploymentOf(r)
	err = cmp.Or(err, headerErr, s.view().CheckNoDataRollback(sv.Spec.Project))
	if err == nil && sv.Stopped && !sv.Asleep {
		err = fmt.Errorf("%w: service %s is stopped: run 'orchctl start %[2]s' to start it", api.ErrBadRequest, sv.Name)
	}
	if err != nil {
		writeError(w, err)
		return
	}

	// A command without an image keeps that of the newest revision.
	c := fsm.PutService{Spec: sv.Spec, Base: sv.Newest().Number, Restart: rand.Text(), By: s.callerName(r),
		Why: body.Why, Deployment: deployment}
	lookupCtx, cancel := context.WithTimeout(r.Context(), movedTagTimeout)
	defer cancel()

	result := api.Restarted{Revision: c.Base + 1}
	now, err := s.lookUpImage(lookupCtx, sv.Spec, "")
	switch {
	case err != nil || now.Unchecked:
		result.Note = fmt.Sprintf("could not check whether the tag %s has moved; the service keeps its image", sv.Spec.Image)
	case !hasImage(sv, sv.Spec.Image): // it was missing at the apply, and may have been pushed since
		c.ImageID = now.ID
		c.Fingerprint = now.Fingerprint
		c.Digest = now.Digest
	case plan.HeldImageNote(sv, sv.Spec.Image, now.Image, now.BuiltAt) != "": // an apply would not deploy it either
	case sv.Newest().Retagged(sv.Spec, now.Image):
		result.Note = fmt.Sprintf("the tag %s has moved to another image; the service keeps its image, and 'orchctl apply' deploys the new one", sv.Spec.Image)
	}

	reply(w, result, s.commitCommand(r.Context(), idempotent, c))
}

func (s *Server) stopService(w http.ResponseWriter, r *http.Request) { s.setStopped(w, r, true) }

func (s *Server) startService(w http.ResponseWriter, r *http.Request) { s.setStopped(w, r, false) }

func (s *Server) setStopped(w http.ResponseWriter, r *http.Request, stopped bool) {
	if s.view().AtLevel() < fsm.VolumeLevel {
		s.backend.Proposer.CatchUp(r.Context())
	}
	if err := requireVolumeLevel(s.view()); err != nil {
		writeError(w, err)
		return
	}
	if sv, _ := s.view().Service(r.PathValue("name")); sv.IsOnlyForRun() && !stopped {
		writeError(w, errOnlyForRun(sv))
		return
	}
	s.proposeAndReply(w, r, fsm.StopService{Service: r.PathValue("name"), Stopped: stopped, By: s.callerName(r), IfPending: r.URL.Query().Get("if_pending") == "1"})
}

func errOnlyForRun(sv fsm.Service) error {
	return api.BadRequestf("service %s is only stored for 'orchctl run': deploy it with 'orchctl apply %s'",
		sv.Name, sv.Spec.NameInFile())
}

func (s *Server) removeService(w http.ResponseWriter, r *http.Request) {
	deployment, err := s.removalOf(r)
	if err == nil {
		c := fsm.RemoveService{Name: r.PathValue("name"), By: s.callerName(r), Deployment: deployment}
		err = s.commitRemoval(r.Context(), c, fsm.ErrNoSuchService)
	}
	reply(w, struct{}{}, err)
}

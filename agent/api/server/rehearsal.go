package server

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"orch/agent/api"
	"orch/agent/api/plan"
	"orch/fsm"
	"orch/fsm/appspec"
)

var rehearsalRoutes = []route{
	{"POST /v1/projects/{name}/rehearsals/{preview}", withHistory(withBody((*Server).putRehearsal)),
		deploy, projectInPath, action("apply --rehearse").unlessRepeated()},
	{"POST /v1/projects/{name}/rehearsed-services", withHistory((*Server).rehearseService),
		deploy, projectInPath, action("apply --rehearse", "name", "image")},
}

// NetworkCloser knows whether this node can keep the containers of a rehearsal from reaching anything else.
type NetworkCloser interface {
	// CheckClosable returns why it cannot, or nil.
	CheckClosable() error
}

// maxRehearsalTTL makes a rehearsal expire before it would fall asleep.
const maxRehearsalTTL = appspec.Duration(time.Hour)

func (s *Server) checkClosable() error {
	if closer := s.backend.Closer; closer != nil {
		if err := closer.CheckClosable(); err != nil {
			return fmt.Errorf("%w: %w", api.ErrBadRequest, err)
		}
	}
	return nil
}

func (s *Server) putRehearsal(w http.ResponseWriter, r *http.Request, body api.RehearsalRequest) {
	if err := s.checkClosable(); err != nil {
		writeError(w, err)
		return
	}
	s.renewRehearsal(w, r, min(cmp.Or(body.TTL, maxRehearsalTTL), maxRehearsalTTL), fsm.PutPreview{Rehearsal: true})
}

// renewRehearsal is replyToPutPreview, and leaves a mere renewal out of the audit log.
func (s *Server) renewRehearsal(w http.ResponseWriter, r *http.Request, ttl appspec.Duration, c fsm.PutPreview) {
	old, _ := s.view().Project(fsm.PreviewProject(r.PathValue("name"), r.PathValue("preview")))
	left := time.Duration(old.Preview.Expires-s.now()) * time.Millisecond
	// One that expires during this request would be created again, and a shorter time can amount to a removal.
	isRenewal := old.Preview.Rehearsal && left > leaderWait+writeTimeout && left <= time.Duration(ttl)
	if isRenewal {
		auditOf(r).skipRepeat()
	} else {
		auditOf(r).begin()
	}
	s.replyToPutPreview(w, r, api.PreviewRequest{TTL: ttl}, c)
}

// rehearseService takes the request of an apply, and carries it out on a copy of the service.
func (s *Server) rehearseService(w http.ResponseWriter, r *http.Request) {
	spec, err := s.readSpec(w, r)
	var image api.ResolvedImage
	if err == nil {
		image, err = s.resolveImage(r, &spec)
	}
	if err == nil {
		err = cmp.Or(s.checkBundles(r, spec), s.checkImageKnown(spec, image))
	}
	if err != nil {
		writeError(w, err)
		return
	}

	c, runs, err := plan.Rehearsal(s.view(), r.PathValue("name"), s.putCommand(r, spec, image.Image, 0))
	if err != nil || !runs {
		reply(w, api.RehearsedService{}, err)
		return
	}

	c.Spec, err = s.resealCopy(c.Spec, spec.Name)
	if err == nil {
		err = s.commitCommand(r.Context(), idempotent, c)
	}

	reply(w, api.RehearsedService{Service: c.Spec.Name, DependsOn: slices.Sorted(maps.Keys(c.Spec.DependsOn))}, err)
}

// resealCopy gives the copy of a service its secrets, which are sealed for the name of the original.
func (s *Server) resealCopy(spec appspec.Spec, original string) (appspec.Spec, error) {
	name := spec.Name
	spec.Name = original
	spec, err := s.backend.Unsealer.Unseal(spec)
	if err != nil {
		return spec, err
	}
	spec.Name = name
	return s.backend.Keys.Seal(spec)
}

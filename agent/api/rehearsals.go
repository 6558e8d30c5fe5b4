package api

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"time"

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

// RehearsalRequest sets how long a rehearsal or an opened backup stays.
type RehearsalRequest struct {
	TTL appspec.Duration `json:"ttl"`
}

func (s *Server) checkClosable() error {
	if closer := s.backend.Closer; closer != nil {
		if err := closer.CheckClosable(); err != nil {
			return fmt.Errorf("%w: %w", ErrBadRequest, err)
		}
	}
	return nil
}

func (s *Server) putRehearsal(w http.ResponseWriter, r *http.Request, body RehearsalRequest) {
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
	s.replyToPutPreview(w, r, PreviewRequest{TTL: ttl}, c)
}

// PutRehearsal creates a rehearsal of a project without services, or sets how long it stays. RemovePreview removes it.
func (c *Client) PutRehearsal(ctx context.Context, parent, name string, ttl appspec.Duration) (p PreviewInfo,
	err error) {
	path := projectPath(parent) + "/rehearsals/" + url.PathEscape(name)
	err = c.call(ctx, http.MethodPost, path, RehearsalRequest{ttl}, &p)
	return p, err
}

// PreviewsAndRehearsals is Previews with the rehearsals.
func (c *Client) PreviewsAndRehearsals(ctx context.Context) (list []PreviewInfo, err error) {
	err = c.call(ctx, http.MethodGet, "/v1/previews?rehearsals=1", nil, &list)
	return list, err
}

// RehearsedService is the response to RehearseService.
type RehearsedService struct {
	// Service is its name in the rehearsal. It is empty if the deployment would not run the service.
	Service   string   `json:"service,omitempty"`
	DependsOn []string `json:"depends_on,omitempty"`
}

// rehearseService takes the request of an apply, and carries it out on a copy of the service.
func (s *Server) rehearseService(w http.ResponseWriter, r *http.Request) {
	spec, err := s.readSpec(w, r)
	var image ResolvedImage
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
		reply(w, RehearsedService{}, err)
		return
	}

	c.Spec, err = s.resealCopy(c.Spec, spec.Name)
	if err == nil {
		err = s.commitCommand(r.Context(), idempotent, c)
	}

	reply(w, RehearsedService{c.Spec.Name, slices.Sorted(maps.Keys(c.Spec.DependsOn))}, err)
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

// RehearseService adds a service to a rehearsal, given by its project, as Apply would deploy it. It is stopped.
func (c *Client) RehearseService(ctx context.Context, project string, s appspec.Spec,
	o ApplyOptions) (r RehearsedService, err error) {
	_, err = c.sendSpec(ctx, projectPath(project)+"/rehearsed-services", s, o, &r)
	return r, err
}

package api

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"orch/agent/api/plan"
	"orch/fsm"
)

var volumeRoutes = []route{
	{"POST /v1/services/{name}/stop", (*Server).stopService, deploy, serviceInPath, action("stop")},
	{"POST /v1/services/{name}/start", (*Server).startService, deploy, serviceInPath, action("start")},
	{"GET /v1/volumes", (*Server).listVolumes, anyRole, filtered, read("volume ls")},
	{"POST /v1/volumes/{key}/move", (*Server).requestMove,
		deploy, volumeInPath, action("volume move", "to").unless(dryInBody)},
	{"POST /v1/volumes/{key}/abandon", (*Server).abandonVolume,
		admin, volumeInPath, action("volume abandon", "to").unless(dryInBody)},
	{"POST /v1/volumes/{key}/accept", (*Server).acceptVolume, admin, volumeInPath, action("volume accept")},
	{"DELETE /v1/volumes/{key}", (*Server).removeVolume, admin, volumeInPath, action("volume rm").unless(dryInQuery)},
	{"POST /v1/volumes/{key}/expect", (*Server).expectVolume, admin, denied, action("volume expect")},
	{"GET /v1/volumes/{key}/export", (*Server).exportVolume, deploy, volumeInPath, action("volume export")},
	{"POST /v1/volumes/{key}/import", (*Server).importVolume,
		admin, volumeInPath, action("volume import").unless(dryInQuery)},
	{"POST /v1/volumes/{key}/verify", (*Server).verifyVolume, deploy, volumeInPath, action("volume verify")},
	{"GET /v1/volumes/{key}/verify", (*Server).listVerifications, anyRole, volumeInPath, read("volume verify")},
}

func (s *Server) stopService(w http.ResponseWriter, r *http.Request) { s.setStopped(w, r, true) }

func (s *Server) startService(w http.ResponseWriter, r *http.Request) { s.setStopped(w, r, false) }

func (s *Server) requestMove(w http.ResponseWriter, r *http.Request) { s.moveVolume(w, r, copyData) }

func (s *Server) abandonVolume(w http.ResponseWriter, r *http.Request) {
	s.moveVolume(w, r, abandonData)
}

func requireVolumeLevel(v *fsm.State) error {
	switch {
	case v.ClusterID == "":
		return ErrNotMember
	case v.AtLevel() < fsm.VolumeLevel:
		return levelError(v, "volume commands, stop and start", fsm.VolumeLevel)
	}
	return nil
}

// volumeView returns the current state for a request about a key, and about a node unless that is
// empty. It catches up first, because the user's previous command may have gone to another node.
func (s *Server) volumeView(ctx context.Context, key, node string) (*fsm.State, error) {
	if err := plan.CheckVolumeName(key); err != nil {
		return nil, err
	}
	if err := s.catchUp(ctx); err != nil {
		return nil, err
	}
	v := s.view()
	if err := requireVolumeLevel(v); err != nil {
		return nil, err
	}
	if _, ok := v.Node(node); !ok && node != "" {
		return nil, fmt.Errorf("%w: %.80q", fsm.ErrNoSuchNode, node)
	}
	return v, nil
}

func (s *Server) setStopped(w http.ResponseWriter, r *http.Request, stopped bool) {
	if s.view().AtLevel() < fsm.VolumeLevel {
		s.backend.Proposer.CatchUp(r.Context())
	}
	if err := requireVolumeLevel(s.view()); err != nil {
		writeError(w, err)
		return
	}
	s.proposeAndReply(w, r, fsm.StopService{Service: r.PathValue("name"), Stopped: stopped, By: s.callerName(r), IfPending: r.URL.Query().Get("if_pending") == "1"})
}

func (s *Server) expectVolume(w http.ResponseWriter, r *http.Request) {
	key := r.PathValue("key")
	if _, err := s.volumeView(r.Context(), key, ""); err != nil {
		writeError(w, err)
		return
	}
	s.proposeAndReply(w, r, fsm.ExpectVolume{Key: key, Project: r.URL.Query().Get("project"), By: s.callerName(r)})
}

// removeVolume responds with the list entries that it removes; with dry=1 it only checks.
func (s *Server) removeVolume(w http.ResponseWriter, r *http.Request) {
	c := fsm.RemoveVolume{Key: r.PathValue("key"), Node: r.URL.Query().Get("node"), By: s.callerName(r)}
	v, err := s.volumeView(r.Context(), c.Key, c.Node)
	if err == nil {
		err = v.VolumeRemovable(c.Key, c.Node)
	}
	if err != nil {
		writeError(w, err)
		return
	}

	list := slices.DeleteFunc(plan.VolumeList(v), func(i VolumeInfo) bool {
		selected := i.Matches(c.Key) && (c.Node == "" || v.SameLocation(i.Node, c.Node))
		return !selected
	})

	if r.URL.Query().Get("dry") == "1" {
		s.addSizes(r.Context(), v, list)
		writeJSON(w, http.StatusOK, list)
		return
	}
	reply(w, list, s.commitRemoval(r.Context(), c, fsm.ErrNoSuchVolume))
}

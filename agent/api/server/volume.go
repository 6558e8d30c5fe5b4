package server

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"orch/agent/api"
	"orch/agent/api/plan"
	"orch/fsm"
)

var volumeRoutes = []route{
	{"GET /v1/volumes", (*Server).listVolumes, anyRole, filtered, read("volume ls")},
	{"POST /v1/volumes/{key}/accept", (*Server).acceptVolume, admin, volumeInPath, action("volume accept")},
	{"DELETE /v1/volumes/{key}", (*Server).removeVolume, admin, volumeInPath, action("volume rm").unless(dryInQuery)},
	{"POST /v1/volumes/{key}/expect", (*Server).expectVolume, admin, denied, action("volume expect")},
}

func requireVolumeLevel(v *fsm.State) error {
	switch {
	case v.ClusterID == "":
		return api.ErrNotMember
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

	list := slices.DeleteFunc(plan.VolumeList(v), func(i api.VolumeInfo) bool {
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

func (s *Server) acceptVolume(w http.ResponseWriter, r *http.Request) {
	var req api.AcceptVolumeRequest
	if err := readJSON(w, r, &req); err != nil {
		writeError(w, err)
		return
	}
	key := r.PathValue("key")
	if _, err := s.volumeView(r.Context(), key, ""); err != nil {
		writeError(w, err)
		return
	}
	s.proposeAndReply(w, r, fsm.AcceptVolume{Key: key, Epoch: req.Epoch, By: s.callerName(r)})
}

// Limits of measuring volumes, which reads all their inodes.
const (
	measureTimeout = 3 * time.Second
	measureSlack   = time.Second // for a node's response, after measureTimeout
	maxMeasuring   = 8           // directories at once on a node
)

func (s *Server) listVolumes(w http.ResponseWriter, r *http.Request) {
	v := s.view()
	if err := requireVolumeLevel(v); err != nil {
		writeError(w, err)
		return
	}
	list := plan.VolumeList(v)
	if len(v.BackupKeys()) > 0 {
		addProtection(v, list, max(v.Stamp, s.backend.Status.Report().Now))
	}
	if r.URL.Query().Get("sizes") == "1" {
		s.addSizes(r.Context(), v, list)
	}
	writeJSON(w, http.StatusOK, list)
}

// addSizes queries all nodes of the list at once. What is not measured in time stays unknown.
func (s *Server) addSizes(ctx context.Context, v *fsm.State, list []api.VolumeInfo) {
	ctx, cancel := context.WithTimeout(ctx, measureTimeout+measureSlack)
	defer cancel()

	byNode := map[string][]*api.VolumeInfo{}
	for i := range list {
		if node := plan.LiveNodeAt(v, list[i].Node); node != "" && list[i].Status != api.VolumeMissing {
			byNode[node] = append(byNode[node], &list[i])
		}
	}

	var wg sync.WaitGroup
	for node, lines := range byNode {
		wg.Go(func() {
			var keys []string
			for _, line := range lines {
				keys = append(keys, line.Name)
			}

			sizes, err := s.diskOf(node).measure(ctx, keys)
			if err != nil {
				s.log.Debug("failed to measure volumes", "node", node, "reason", err)
			}

			for _, line := range lines {
				if size, known := sizes[line.Name]; known {
					line.Size = &size
				}
			}
		})
	}
	wg.Wait()
}

func (d localDisk) measure(ctx context.Context, keys []string) (map[string]int64, error) {
	ctx, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()

	var mu sync.Mutex
	var g errgroup.Group
	g.SetLimit(maxMeasuring)

	sizes := map[string]int64{}
	for _, key := range keys {
		if plan.CheckVolumeName(key) != nil {
			continue
		}

		g.Go(func() error {
			if size, _, err := d.Usage(ctx, d.Store.Path(key)); err == nil {
				mu.Lock()
				defer mu.Unlock()
				sizes[key] = size
			}
			return nil
		})
	}

	return sizes, g.Wait()
}

// addProtection fills in the status of the volumes that have a backup, at cluster time now.
func addProtection(v *fsm.State, list []api.VolumeInfo, now int64) {
	for i := range list {
		if !list[i].Recorded {
			continue
		}

		key := v.BackupKey(list[i].Name)
		for _, stage := range v.BackupStages(key, now) {
			info := &api.BackupStageInfo{Overdue: stage.Overdue, Failure: stage.Failure.Reason}
			if stage.Last != 0 {
				info.AgeSeconds = new(max(0, now-stage.Last) / 1000)
			}

			switch p := &list[i].Protection; stage.Name {
			case fsm.StageCopy:
				r, _ := v.BackupRecord(key)
				p.Copy, info.Node = info, r.Standby.Node
			case fsm.StageBackup:
				p.Backup = info
			case fsm.StageVerification:
				p.Verification = info
			}
		}
	}
}

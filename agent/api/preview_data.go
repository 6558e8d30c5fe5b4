package api

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"runtime"
	"slices"
	"strconv"
	"sync"

	"orch/agent/api/plan"
	"orch/fsm"
	"orch/fsm/appspec"
)

// PreviewDataRequest asks for a copy of the parent's data for the volumes that a preview lacks.
type PreviewDataRequest struct {
	// Services are the preview's specs. Only their volumes and nodes count.
	Services []appspec.Spec `json:"services"`
}

// PreviewDataResponse says what becomes of each volume.
type PreviewDataResponse struct {
	// Copying are the keys that get a copy. Notes explain the other volumes.
	Copying []string `json:"copying,omitempty"`
	Notes   []string `json:"notes,omitempty"`
	// After is an index from which the state has the request.
	After uint64 `json:"after"`
}

// PreviewDataProgress is the progress of a PreviewDataRequest.
type PreviewDataProgress struct {
	// Pending says what is going on, and Error what has failed. Both are empty after a success.
	Pending string `json:"pending,omitempty"`
	Error   string `json:"error,omitempty"`
	// Volumes maps the keys of the preview's volumes to their nodes, if they have one.
	Volumes map[string]string `json:"volumes,omitempty"`
}

// previewDataBody is how a node decodes a PreviewDataRequest.
type previewDataBody struct {
	Services specList[appspec.Spec] `json:"services"`
}

var previewDataRoutes = []route{
	{"POST /v1/projects/{name}/data", withBody((*Server).requestPreviewData),
		deploy, projectInPath, action("preview copy data")},
	{"GET /v1/projects/{name}/data", (*Server).getPreviewData, anyRole, projectInPath, read("preview up")},
}

func (s *Server) requestPreviewData(w http.ResponseWriter, r *http.Request, request previewDataBody) {
	c := fsm.CopyPreviewData{Project: r.PathValue("name"), By: s.callerName(r)}
	response, err := s.copyPreviewData(r.Context(), c, request.Services)
	reply(w, response, err)
}

func (s *Server) getPreviewData(w http.ResponseWriter, r *http.Request) {
	after, err := queryInt(r, "after")
	v, project := s.view(), r.PathValue("name")
	progress := previewDataProgress(v, project, uint64(after))
	if progress.Pending != "" {
		progress.Pending += s.describeDownload(r.Context(), v, project)
	}
	reply(w, progress, err)
}

func (s *Server) copyPreviewData(ctx context.Context, c fsm.CopyPreviewData, specs []appspec.Spec) (PreviewDataResponse, error) {
	if err := s.catchUp(ctx); err != nil {
		return PreviewDataResponse{}, err
	}
	v := s.wholeView() // the parent may be outside the scope
	if v.AtLevel() < fsm.ProjectLevel {
		return PreviewDataResponse{}, levelError(v, "previews", fsm.ProjectLevel)
	}

	if v.IsRehearsal(c.Project) { // it gets its services first
		specs = nil
		for _, sv := range v.ProjectServices(c.Project) {
			specs = append(specs, sv.Spec)
		}
	}

	p, err := plan.NewPreviewData(v, c.Project, specs)
	if err == nil && len(p.Sources) > 0 {
		err = s.placePreviewData(ctx, v, p, &c)
	}
	if err == nil {
		err = s.commitCommand(ctx, idempotent, c)
	}

	s.backend.Proposer.CatchUp(ctx)
	return PreviewDataResponse{p.Copying, p.Notes, s.view().Applied}, err
}

// placePreviewData measures the parent's volumes, and chooses the node with the most room for their
// copies. The state machine decides whether that is enough, because it sees concurrent requests.
func (s *Server) placePreviewData(ctx context.Context, v *fsm.State, p plan.PreviewData, c *fsm.CopyPreviewData) error {
	keys := map[string][]string{}
	for _, node := range p.Nodes {
		keys[node] = nil
	}

	for _, source := range p.Sources {
		keys[source.Node] = append(keys[source.Node], source.Key)
	}

	spaces, errs := s.measureSpace(ctx, keys)
	c.Volumes = map[string]int64{}

	nodes := p.Nodes
	for key, source := range p.Sources {
		if err := errs[source.Node]; err != nil {
			return fmt.Errorf("measure volume %s: %w", source.Key, err)
		}
		c.Volumes[key] = spaces[source.Node].Sizes[source.Key]
		nodes = slices.DeleteFunc(slices.Clone(nodes), func(node string) bool { return spaces[node].Arch != spaces[source.Node].Arch })
	}
	if len(nodes) == 0 {
		return cmp.Or(errs[p.Nodes[0]], errOtherArchitecture)
	}

	c.Node = nodeWithMostRoom(v, nodes, spaces)
	c.Room = spaces[c.Node].Room
	return nil
}

var errOtherArchitecture = fmt.Errorf(
	"%w: no node for the copy has the architecture of the nodes with the parent's data", fsm.ErrVolumeConflict)

func nodeWithMostRoom(v *fsm.State, nodes []string, spaces map[string]DiskSpace) string {
	room := func(node string) int64 { return spaces[node].Room - v.IncomingBytes(node) }
	return slices.MaxFunc(nodes, func(a, b string) int { return cmp.Compare(room(a), room(b)) })
}

// DiskSpace is what a node reports before and during a copy.
type DiskSpace struct {
	Room      int64               `json:"room"`
	Arch      string              `json:"arch"`
	Sizes     map[string]int64    `json:"sizes,omitempty"`
	Downloads map[uint64]Download `json:"downloads,omitempty"`
}

// measureSpace queries nodes at once. Unlike measure, it waits for large volumes. A node without any
// gets little time, because another can take its place.
func (s *Server) measureSpace(ctx context.Context, keys map[string][]string) (map[string]DiskSpace, map[string]error) {
	spaces, errs := map[string]DiskSpace{}, map[string]error{}
	short, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()

	var mu sync.Mutex
	var wg sync.WaitGroup
	for node, keys := range keys {
		ctx := ctx
		if len(keys) == 0 {
			ctx = short
		}

		wg.Go(func() {
			space, err := s.diskOf(node).space(ctx, keys)
			mu.Lock()
			defer mu.Unlock()
			spaces[node], errs[node] = space, err
		})
	}
	wg.Wait()

	return spaces, errs
}

func (d localDisk) space(ctx context.Context, keys []string) (DiskSpace, error) {
	if d.Room == nil {
		return DiskSpace{}, errNoVolumeAccess
	}

	room, err := d.Room()
	sizes := map[string]int64{}
	for _, key := range keys {
		if err = cmp.Or(err, plan.CheckVolumeName(key)); err == nil {
			sizes[key], _, err = d.Usage(ctx, d.Store.Path(key))
		}
	}
	if err != nil {
		return DiskSpace{}, err
	}

	space := DiskSpace{Room: room, Arch: runtime.GOARCH, Sizes: sizes}
	if d.Downloads != nil {
		space.Downloads = d.Downloads()
	}

	return space, nil
}

func (s *Server) sendDiskSpace(w http.ResponseWriter, r *http.Request, d localDisk) {
	var keys []string
	var space DiskSpace
	err := readJSON(w, r, &keys)
	if err == nil {
		space, err = d.space(r.Context(), keys)
	}
	reply(w, space, err)
}

func (d remoteDisk) space(ctx context.Context, keys []string) (space DiskSpace, err error) {
	err = d.withClient(func(c *Client) (err error) {
		space, err = c.DiskSpace(ctx, keys)
		return err
	})
	return space, err
}

func previewDataProgress(v *fsm.State, project string, after uint64) PreviewDataProgress {
	record, _ := v.Project(project)
	switch {
	case v.Applied < after:
		return PreviewDataProgress{Pending: "this node has not seen the request yet"}
	case !record.IsPreview() || record.Preview.Removing:
		return PreviewDataProgress{Error: "the preview was removed"}
	case record.Preview.OpenedBackup:
		return openingProgress(v, project)
	}

	p := PreviewDataProgress{Error: record.Preview.Data.Failure, Volumes: map[string]string{}}
	for _, r := range v.Volumes {
		switch b, _ := v.BackupRecord(r.Key); {
		case r.Project != project:
		case r.Node != "":
			p.Volumes[r.Key] = r.Node
		case b.Run.ID != 0:
			p.Pending = "volume " + b.Run.Of + ": " + describeStandbyRun(b.Run)
		case r.AwaitsCopy() && p.Pending == "":
			p.Pending = "volume " + r.Copy.Of + ": its copy starts when others have ended, and the parent has run for a while"
		}
	}

	return p
}

// CopyPreviewData begins to copy the parent's data into a preview, given by its project. It returns when
// the parent's volumes have been measured, which reads all their inodes.
func (c *Client) CopyPreviewData(ctx context.Context, project string, r PreviewDataRequest) (response PreviewDataResponse, err error) {
	err = c.volumeCall(ctx, http.MethodPost, projectPath(project)+"/data", r, &response)
	return response, err
}

// PreviewDataProgress returns the progress of the request with that PreviewDataResponse.After.
func (c *Client) PreviewDataProgress(ctx context.Context, project string, after uint64) (p PreviewDataProgress, err error) {
	err = c.volumeCall(ctx, http.MethodGet, projectPath(project)+"/data?after="+strconv.FormatUint(after, 10), nil, &p)
	return p, err
}

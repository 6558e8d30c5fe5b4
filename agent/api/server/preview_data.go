package server

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"

	"orch/agent/api"
	"orch/agent/api/plan"
	"orch/fsm"
	"orch/fsm/appspec"
)

var previewDataRoutes = []route{
	{"POST /v1/projects/{name}/data", withBody((*Server).requestPreviewData),
		deploy, projectInPath, action("preview copy data")},
	{"GET /v1/projects/{name}/data", (*Server).getPreviewData, anyRole, projectInPath, read("preview up")},
}

// previewDataBody is how a node decodes a PreviewDataRequest.
type previewDataBody struct {
	Services specList[appspec.Spec] `json:"services"`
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

func (s *Server) copyPreviewData(ctx context.Context, c fsm.CopyPreviewData, specs []appspec.Spec) (api.PreviewDataResponse, error) {
	if err := s.catchUp(ctx); err != nil {
		return api.PreviewDataResponse{}, err
	}
	v := s.wholeView() // the parent may be outside the scope
	if v.AtLevel() < fsm.ProjectLevel {
		return api.PreviewDataResponse{}, levelError(v, "previews", fsm.ProjectLevel)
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
	return api.PreviewDataResponse{Copying: p.Copying, Notes: p.Notes, After: s.view().Applied}, err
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

func nodeWithMostRoom(v *fsm.State, nodes []string, spaces map[string]api.DiskSpace) string {
	room := func(node string) int64 { return spaces[node].Room - v.IncomingBytes(node) }
	return slices.MaxFunc(nodes, func(a, b string) int { return cmp.Compare(room(a), room(b)) })
}

func previewDataProgress(v *fsm.State, project string, after uint64) api.PreviewDataProgress {
	record, _ := v.Project(project)
	switch {
	case v.Applied < after:
		return api.PreviewDataProgress{Pending: "this node has not seen the request yet"}
	case !record.IsPreview() || record.Preview.Removing:
		return api.PreviewDataProgress{Error: "the preview was removed"}
	case record.Preview.OpenedBackup:
		return openingProgress(v, project)
	}

	p := api.PreviewDataProgress{Error: record.Preview.Data.Failure, Volumes: map[string]string{}}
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

package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"

	"orch/fsm"
)

// ResolvedImage is the result of resolving a spec's image name, with a note for the user.
type ResolvedImage struct {
	fsm.Image
	Note string
	// Missing is set if neither this node nor a registry is known to have the image.
	Missing bool
	// Unchecked is set if the service keeps its image because the look-up failed. RegistryDown is
	// set if the cause is an error from the registry, and not a timeout or the engine.
	Unchecked, RegistryDown bool
	// BuiltAt is when this node's engine gave the name to an image that was not pushed, in ms, or 0.
	BuiltAt int64
	// PushAdvice says how to provide an image that is Missing.
	PushAdvice string

	Kept bool // Note says that this is the running image, in place of a rolled-back one
}

func imageNotes(i ResolvedImage) []fsm.CodedNote {
	if i.Kept {
		return fsm.NewNotes(fsm.CauseImageKept, nil, i.Note)
	}
	return append(fsm.NewNotes("image-lookup", nil, i.Note), fsm.NewNotes(fsm.CauseImageMissing, nil, i.PushAdvice)...)
}

// ImageDetails describes an image as stored on one node.
type ImageDetails struct {
	ID          string   `json:"id"`
	Fingerprint string   `json:"fingerprint"`
	Digest      string   `json:"digest"`
	Layers      []string `json:"layers"`
	Platform    string   `json:"platform"`
	Size        int64    `json:"size"`
}

// NodeImageInfo is what a node reports before an image transfer: how many of its layers it has, and
// its platform.
type NodeImageInfo struct {
	Layers   int    `json:"layers"`
	Platform string `json:"platform"`
}

// ImageOffer describes an image that a user is pushing. Config is sent after the layers.
type ImageOffer struct {
	Name     string          `json:"name"`
	Key      string          `json:"key"`
	Layers   []string        `json:"layers"`
	Platform string          `json:"platform"`
	Size     int64           `json:"size"`
	Config   json.RawMessage `json:"config,omitempty"`
	// Project is the isolated project that gets the name. Without it, the whole cluster does.
	Project string `json:"project,omitempty"`
}

// ImageUploadPlan says which parts of an image have to be uploaded.
type ImageUploadPlan struct {
	Has    bool             `json:"has"`    // the node already has the image
	Layers map[string]int64 `json:"layers"` // the layers that some node lacks, with the offset to resume from
}

// ImageInfo describes an image that the cluster tracks.
type ImageInfo struct {
	Name     string      `json:"name"`
	Key      string      `json:"key"`
	Pushed   bool        `json:"pushed"`
	Wanted   bool        `json:"wanted"`   // every node should have it; false if only old revisions use it
	Size     int64       `json:"size"`     // bytes; 0 if not requested, or if this node does not have the image
	Services []string    `json:"services"` // the revisions that use it, such as "acts 3"
	Nodes    []ImageCopy `json:"nodes"`
	// ProjectNames are the names that isolated projects have pushed it as.
	ProjectNames []fsm.ProjectImageName `json:"project_names,omitempty"`
	// Projects are those that have pushed it or have a revision that uses it, sorted.
	Projects []string `json:"projects,omitempty"`
}

// ImageCopy is the status of an image on one node.
type ImageCopy struct {
	Node   string `json:"node"`
	Has    bool   `json:"has"`
	Failed bool   `json:"failed"` // the transfer failed, and is retried periodically
	Reason string `json:"reason"`
}

// imageInfos lists the cluster's images, sorted by name.
func imageInfos(v *fsm.State) []ImageInfo {
	out, wanted := []ImageInfo{}, v.WantedImages()
	needed := v.NeededImages()
	for _, i := range v.Images {
		info := ImageInfo{Name: i.Name, Key: i.Key, Pushed: i.IsPushed(), Wanted: slices.Contains(wanted, i.Key), Services: []string{},
			Nodes: []ImageCopy{}, ProjectNames: i.ProjectNames}
		if slices.ContainsFunc(i.Copies, func(c fsm.ImageCopy) bool { return c.Removed }) {
			info.Wanted = slices.Contains(needed, i.Key)
		}

		projects := map[string]bool{}
		for _, n := range i.ProjectNames {
			projects[n.Project] = true
		}

		for _, sv := range v.Services {
			for _, r := range sv.Revisions {
				if r.ImageKey() == i.Key {
					info.Services = append(info.Services, fmt.Sprintf("%s %d", sv.Name, r.Number))
					projects[sv.Spec.Project] = true
				}
			}
		}

		delete(projects, "")
		info.Projects = slices.Sorted(maps.Keys(projects))

		for _, n := range v.Nodes {
			if n.Status != fsm.NodeLeft {
				c := i.On(n.ID)
				info.Nodes = append(info.Nodes, ImageCopy{n.ID, c.Has, c.Failed, c.Reason})
			}
		}

		out = append(out, info)
	}

	slices.SortStableFunc(out, func(a, b ImageInfo) int { return strings.Compare(a.Name, b.Name) })
	return out
}

var imageRoutes = []route{
	{"GET /v1/images", (*Server).listImages, anyRole, filtered, read("images")},
	{"GET /v1/images/platform", (*Server).serveImagePlatform, deploy, filtered, read("push")},
	{"POST /v1/images/offer", withBody((*Server).offerImage), deploy, checkedByHandler, read("push")},
	// A layer needs an offer, and must match its digest.
	{"PUT /v1/images/layer", (*Server).uploadLayer, deploy, filtered, action("upload layer")},
	{"POST /v1/images", withBody((*Server).pushImage), deploy, checkedByHandler, action("push", "name", "key")},
	{"POST /v1/images/prune", (*Server).pruneImages, deploy, denied, action("images prune").unless(dryInQuery)},
	{"GET /v1/registries", (*Server).listRegistries, anyRole, denied, read("registry list")},
	{"POST /v1/registries", (*Server).putRegistry, deploy, denied, action("registry login", "host")},
	{"DELETE /v1/registries/{host}", (*Server).removeRegistry, deploy, denied, action("registry logout")},
	nodeRoute("GET /v1/node/image", (*Server).describeImage),
	nodeRoute("GET /v1/node/image/archive", (*Server).sendImageArchive),
	nodeRoute("POST /v1/node/image/check", withBody((*Server).checkImages)),
	nodeRoute("POST /v1/node/machine", withBody((*Server).describeMachine)),
}

func (s *Server) listRegistries(w http.ResponseWriter, _ *http.Request) {
	writeJSON(w, http.StatusOK, registryInfos(s.view()))
}

func (s *Server) describeImage(w http.ResponseWriter, r *http.Request) {
	details, err := s.backend.ImageSource.InspectImage(r.Context(), r.URL.Query().Get("key"))
	reply(w, details, err)
}

func (s *Server) describeMachine(w http.ResponseWriter, r *http.Request, layers []string) {
	m, err := s.backend.ImageSource.Machine(r.Context(), layers)
	reply(w, m, err)
}

// imageSizesTimeout limits how long a listing waits for the container engine.
const imageSizesTimeout = 2 * time.Second

// listImages lists the images in the state. With sizes=1 it also queries the container engine.
func (s *Server) listImages(w http.ResponseWriter, r *http.Request) {
	list, filter := imageInfos(s.view()), filterOf(r, s.view())
	for i := range list {
		list[i].Services = slices.DeleteFunc(list[i].Services, func(revision string) bool {
			service, _, _ := strings.Cut(revision, " ")
			return filter.hidden[service]
		})
	}

	ctx, cancel := context.WithTimeout(r.Context(), imageSizesTimeout)
	defer cancel()

	for i := range list {
		if r.URL.Query().Get("sizes") != "1" || ctx.Err() != nil {
			break
		}
		if details, err := s.backend.ImageSource.InspectImage(ctx, list[i].Key); err == nil {
			list[i].Size = details.Size
		}
	}

	writeJSON(w, http.StatusOK, list)
}

// sendImageArchive streams an image. An error after the first byte aborts the response.
func (s *Server) sendImageArchive(w http.ResponseWriter, r *http.Request) {
	without, err := queryInt(r, "without")
	if err != nil {
		writeError(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/x-tar")
	out := &trackingWriter{ResponseWriter: w}
	switch err := s.backend.ImageSource.SendImage(r.Context(), r.URL.Query().Get("key"), without, out); {
	case err == nil:
	case out.started:
		s.log.Warn("failed to send image", "reason", err)
		panic(http.ErrAbortHandler)
	default:
		writeError(w, err)
	}
}

// trackingWriter records whether the response body has been started.
type trackingWriter struct {
	http.ResponseWriter
	started bool
}

func (w *trackingWriter) Write(p []byte) (int, error) {
	w.started = true
	return w.ResponseWriter.Write(p)
}

func (s *Server) offerImage(w http.ResponseWriter, r *http.Request, o ImageOffer) {
	err := s.checkOffer(r.Context(), o)
	if err == nil {
		err = s.backend.Upgrader.CheckSupported(r.Context(),
			fsm.KeepImage{Key: o.Key, Name: o.Name, Project: o.Project})
	}
	if err == nil && o.Project != "" { // before the upload
		s.backend.Proposer.CatchUp(r.Context())
		err = s.view().CheckImageProject(o.Project)
	}
	if err != nil {
		writeError(w, err)
		return
	}
	plan, err := s.backend.ImageReceiver.OfferImage(r.Context(), o)
	reply(w, plan, err)
}

// uploadIdleTimeout is how long an upload may stall.
const uploadIdleTimeout = time.Minute

// idleTimeoutReader extends the read deadline as long as data keeps arriving.
type idleTimeoutReader struct {
	io.Reader
	c *http.ResponseController
}

func (r idleTimeoutReader) Read(b []byte) (int, error) {
	if err := r.c.SetReadDeadline(time.Now().Add(uploadIdleTimeout)); err != nil {
		return 0, err
	}
	return r.Reader.Read(b)
}

func (s *Server) uploadLayer(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	from, err := strconv.ParseInt(q.Get("from"), 10, 64)
	size, sizeErr := strconv.ParseInt(q.Get("size"), 10, 64)
	if err != nil || sizeErr != nil || from < 0 || size < from {
		writeError(w, fmt.Errorf("%w: invalid from=%q or size=%q: expected byte counts with from <= size",
			ErrBadRequest, q.Get("from"), q.Get("size")))
		return
	}
	z, err := zstd.NewReader(idleTimeoutReader{r.Body, http.NewResponseController(w)}, zstd.WithDecoderConcurrency(1),
		zstd.WithDecoderMaxWindow(8<<20))
	if err == nil {
		defer z.Close()
		err = s.backend.ImageReceiver.ReceiveLayer(r.Context(), q.Get("key"), q.Get("layer"), from, size, z)
	}
	reply(w, struct{}{}, err)
}

func (s *Server) pushImage(w http.ResponseWriter, r *http.Request, o ImageOffer) {
	err := s.checkOffer(r.Context(), o)
	if err == nil {
		err = s.backend.ImageReceiver.PushImage(r.Context(), o)
	}
	if err == nil {
		err = s.checkHasImage(r.Context(), o)
	}
	if err != nil {
		writeError(w, err)
		return
	}
	s.refreshImages(r.Context(), ImageCheck{Keys: []string{o.Key}}) // a node that has lost it then fetches it again
	s.proposeAndReply(w, r, fsm.KeepImage{Key: o.Key, Name: o.Name, Project: o.Project, By: s.callerName(r)})
}

// pruneImages removes the pushed images that no revision uses. With dry=1 it only lists them.
// With project, it keeps those that anybody else has pushed.
func (s *Server) pruneImages(w http.ResponseWriter, r *http.Request) {
	v, project := s.view(), r.URL.Query().Get("project")
	unused := slices.DeleteFunc(imageInfos(v), func(i ImageInfo) bool {
		kept, _ := v.Image(i.Key)
		pushedByOthers := len(kept.Pushed) > 0 || !slices.Equal(i.Projects, []string{project})
		return len(i.Services) > 0 || (project != "" && pushedByOthers)
	})
	if r.URL.Query().Get("dry") == "1" {
		writeJSON(w, http.StatusOK, unused)
		return
	}
	for _, i := range unused {
		if err := s.commitCommand(r.Context(), idempotent, fsm.DropImage{Key: i.Key, By: s.callerName(r)}); err != nil {
			writeError(w, err)
			return
		}
	}
	writeJSON(w, http.StatusOK, unused)
}

// Images returns the cluster's images, optionally with their sizes.
func (c *Client) Images(ctx context.Context, sizes bool) (list []ImageInfo, err error) {
	path := "/v1/images"
	if sizes {
		path += "?sizes=1"
	}
	return list, c.call(ctx, http.MethodGet, path, nil, &list)
}

// PruneImages removes the images that no revision uses. With dry it only lists them.
func (c *Client) PruneImages(ctx context.Context, dry bool) (list []ImageInfo, err error) {
	return c.PruneProjectImages(ctx, "", dry)
}

// PruneProjectImages is PruneImages for the images that only one project has pushed. A node without
// the route of Projects ignores the project.
func (c *Client) PruneProjectImages(ctx context.Context, project string, dry bool) (list []ImageInfo, err error) {
	q := url.Values{}
	if dry {
		q.Set("dry", "1")
	}
	if project != "" {
		q.Set("project", project)
	}
	return list, c.call(ctx, http.MethodPost, strings.TrimSuffix("/v1/images/prune?"+q.Encode(), "?"), nil, &list)
}

// OfferImage returns which parts of an image have to be uploaded.
func (c *Client) OfferImage(ctx context.Context, o ImageOffer) (plan ImageUploadPlan, err error) {
	return plan, c.call(ctx, http.MethodPost, "/v1/images/offer", o, &plan)
}

// SendLayer compresses and uploads a layer, starting at offset from.
func (c *Client) SendLayer(ctx context.Context, key, layer string, from, size int64, rest io.Reader) error {
	r, w := io.Pipe()
	defer r.Close()
	go func() {
		z, err := zstd.NewWriter(w, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1))
		if err == nil {
			_, err = io.Copy(z, rest)
			err = errors.Join(err, z.Close())
		}
		w.CloseWithError(err)
	}()
	q := url.Values{"key": {key}, "layer": {layer}, "from": {strconv.FormatInt(from, 10)}, "size": {strconv.FormatInt(size, 10)}}
	body, err := c.send(ctx, http.MethodPut, "/v1/images/layer?"+q.Encode(), r)
	if err != nil {
		return err
	}
	return body.Close()
}

// PushImage distributes an image to every node after its layers have been uploaded.
func (c *Client) PushImage(ctx context.Context, o ImageOffer) error {
	return c.call(ctx, http.MethodPost, "/v1/images", o, nil)
}

// ImageDetails describes the node's image with that key.
func (c *Client) ImageDetails(ctx context.Context, key string) (a ImageDetails, err error) {
	return a, c.call(ctx, http.MethodGet, "/v1/node/image?"+url.Values{"key": {key}}.Encode(), nil, &a)
}

// ImageArchive returns an archive of the image without the given number of base layers.
func (c *Client) ImageArchive(ctx context.Context, key string, without int) (io.ReadCloser, error) {
	return c.open(ctx, http.MethodGet, "/v1/node/image/archive?"+url.Values{"key": {key}, "without": {strconv.Itoa(without)}}.Encode(), nil)
}

// NodeImageInfo queries a node before an image transfer.
func (c *Client) NodeImageInfo(ctx context.Context, layers []string) (m NodeImageInfo, err error) {
	return m, c.call(ctx, http.MethodPost, "/v1/node/machine", layers, &m)
}

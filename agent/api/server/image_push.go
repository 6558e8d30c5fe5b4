package server

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"

	"github.com/klauspost/compress/zstd"

	"orch/agent/api"
	"orch/fsm"
)

var imagePushRoutes = []route{
	{"GET /v1/images/platform", (*Server).serveImagePlatform, deploy, filtered, read("push")},
	{"POST /v1/images/offer", withBody((*Server).offerImage), deploy, checkedByHandler, read("push")},
	// A layer needs an offer, and must match its digest.
	{"PUT /v1/images/layer", (*Server).uploadLayer, deploy, filtered, action("upload layer")},
	{"POST /v1/images", withBody((*Server).pushImage), deploy, checkedByHandler, action("push", "name", "key")},
	nodeRoute("GET /v1/node/image", (*Server).describeImage),
	nodeRoute("GET /v1/node/image/archive", (*Server).sendImageArchive),
	nodeRoute("POST /v1/node/machine", withBody((*Server).describeMachine)),
}

// ImageReceiver accepts the images that users push.
type ImageReceiver interface {
	// OfferImage returns which parts of an image have to be uploaded.
	OfferImage(ctx context.Context, o api.ImageOffer) (api.ImageUploadPlan, error)
	// ReceiveLayer receives a layer, starting at offset from. size is that of the whole layer.
	ReceiveLayer(ctx context.Context, key, layer string, from, size int64, r io.Reader) error
	// PushImage distributes an image to every node after its layers have been uploaded.
	PushImage(ctx context.Context, o api.ImageOffer) error
}

// ImageSource serves this node's images to other nodes.
type ImageSource interface {
	// InspectImage describes the local image with that key.
	InspectImage(ctx context.Context, key string) (api.ImageDetails, error)
	// SendImage writes an archive of the image without the given number of base layers.
	SendImage(ctx context.Context, key string, without int, w io.Writer) error
	// Machine returns how many of an image's base layers this node has, and the node's platform.
	Machine(ctx context.Context, layers []string) (api.NodeImageInfo, error)
}

func (s *Server) describeImage(w http.ResponseWriter, r *http.Request) {
	details, err := s.backend.ImageSource.InspectImage(r.Context(), r.URL.Query().Get("key"))
	reply(w, details, err)
}

func (s *Server) describeMachine(w http.ResponseWriter, r *http.Request, layers []string) {
	m, err := s.backend.ImageSource.Machine(r.Context(), layers)
	reply(w, m, err)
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

func (s *Server) offerImage(w http.ResponseWriter, r *http.Request, o api.ImageOffer) {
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

func (s *Server) uploadLayer(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	from, err := strconv.ParseInt(q.Get("from"), 10, 64)
	size, sizeErr := strconv.ParseInt(q.Get("size"), 10, 64)
	if err != nil || sizeErr != nil || from < 0 || size < from {
		writeError(w, fmt.Errorf("%w: invalid from=%q or size=%q: expected byte counts with from <= size",
			api.ErrBadRequest, q.Get("from"), q.Get("size")))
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

func (s *Server) pushImage(w http.ResponseWriter, r *http.Request, o api.ImageOffer) {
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
	s.refreshImages(r.Context(), api.ImageCheck{Keys: []string{o.Key}}) // a node that has lost it then fetches it again
	s.proposeAndReply(w, r, fsm.KeepImage{Key: o.Key, Name: o.Name, Project: o.Project, By: s.callerName(r)})
}

// serveImagePlatform reports the platform that an image must be built for to be pushed.
func (s *Server) serveImagePlatform(w http.ResponseWriter, r *http.Request) {
	info, err := s.backend.ImageSource.Machine(r.Context(), nil)
	reply(w, api.ImagePlatform{Platform: info.Platform}, err)
}

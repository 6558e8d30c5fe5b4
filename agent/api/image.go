package api

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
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

// Images returns the cluster's images, optionally with their sizes.
func (c *Client) Images(ctx context.Context, sizes bool) (list []ImageInfo, err error) {
	path := "/v1/images"
	if sizes {
		path += "?sizes=1"
	}
	return list, c.call(ctx, http.MethodGet, path, nil, &list)
}

// PruneProjectImages removes the images that no revision uses; with a project, those that only it has pushed.
// With dry it only lists them.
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

// ImagePlatform is the response of GET /v1/images/platform.
type ImagePlatform struct {
	Platform string `json:"platform"`
}

// ImagePlatform returns the platform of the node's container engine, such as linux/arm64.
func (c *Client) ImagePlatform(ctx context.Context) (string, error) {
	var response ImagePlatform
	err := c.call(ctx, http.MethodGet, "/v1/images/platform", nil, &response)
	return response.Platform, err
}

// ImageCheck asks a node to look for images in its engine, and to correct its reports.
type ImageCheck struct {
	Keys []string `json:"keys"`
	// Registry also makes it query the registries of those that are missing. One that it could pull counts as present.
	Registry bool `json:"registry,omitempty"`
}

// CheckImages returns for each key whether the node has the image now.
func (c *Client) CheckImages(ctx context.Context, check ImageCheck) (has []bool, err error) {
	err = c.call(ctx, http.MethodPost, "/v1/node/image/check", check, &has)
	return has, err
}

// RunningImages are the images of some services of a project.
type RunningImages struct {
	// Images has a key, or NAME@DIGEST for an image of a registry, by the service's name in the file.
	Images map[string]string `json:"images"`
	Commit string            `json:"commit,omitempty"` // that they were built from, if that is known
}

// RunningImages returns the images of a project's services. It fails unless their updates have succeeded.
func (c *Client) RunningImages(ctx context.Context, project string, services []string) (r RunningImages, err error) {
	err = c.call(ctx, http.MethodGet, projectPath(project)+"/images?"+url.Values{"service": services}.Encode(), nil, &r)
	return r, err
}

// RegistryInfo describes a registry that the cluster has credentials for.
type RegistryInfo struct {
	Host  string    `json:"host"`
	User  string    `json:"user"`
	Since time.Time `json:"since"`
	By    string    `json:"by"`
}

// Registries returns the registries that the cluster has credentials for.
func (c *Client) Registries(ctx context.Context) (list []RegistryInfo, err error) {
	return list, c.call(ctx, http.MethodGet, "/v1/registries", nil, &list)
}

// PutRegistry stores the credentials that nodes use for a registry.
func (c *Client) PutRegistry(ctx context.Context, host, user, password string) error {
	return c.call(ctx, http.MethodPost, "/v1/registries", map[string]string{"host": host, "user": user, "password": password}, nil)
}

// RemoveRegistry deletes a registry's credentials.
func (c *Client) RemoveRegistry(ctx context.Context, host string) error {
	return c.call(ctx, http.MethodDelete, "/v1/registries/"+url.PathEscape(host), nil, nil)
}

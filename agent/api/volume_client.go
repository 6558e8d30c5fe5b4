package api

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
)

// StopService stops all containers of a service, but keeps the service and its data.
func (c *Client) StopService(ctx context.Context, service string) error {
	return c.volumeCall(ctx, http.MethodPost, "/v1/services/"+url.PathEscape(service)+"/stop", nil, nil)
}

// StartService undoes StopService.
func (c *Client) StartService(ctx context.Context, service string) error {
	return c.volumeCall(ctx, http.MethodPost, "/v1/services/"+url.PathEscape(service)+"/start", nil, nil)
}

// Volumes lists the volumes. With sizes, the nodes measure them, which may take a few seconds.
func (c *Client) Volumes(ctx context.Context, sizes bool) (list []VolumeInfo, err error) {
	err = c.volumeCall(ctx, http.MethodGet, "/v1/volumes?sizes="+queryFlag(sizes), nil, &list)
	return list, err
}

// MoveVolume starts moving a volume with its data.
func (c *Client) MoveVolume(ctx context.Context, name string, req MoveRequest) (plan MovePlan, err error) {
	err = c.volumeCall(ctx, http.MethodPost, volumePath(name, "/move", nil), req, &plan)
	return plan, err
}

// AbandonVolume assigns a volume to a node without its data.
func (c *Client) AbandonVolume(ctx context.Context, name string, req MoveRequest) (plan MovePlan, err error) {
	err = c.volumeCall(ctx, http.MethodPost, volumePath(name, "/abandon", nil), req, &plan)
	return plan, err
}

// RemoveVolume deletes a volume, or only one node's directory, and returns what is affected. With
// dry it only checks.
func (c *Client) RemoveVolume(ctx context.Context, name, node string, dry bool) (list []VolumeInfo, err error) {
	err = c.volumeCall(ctx, http.MethodDelete, volumePath(name, "", url.Values{"node": {node}, "dry": {queryFlag(dry)}}), nil, &list)
	return list, err
}

// ExpectVolume records that a volume has data somewhere, so that it never starts empty.
func (c *Client) ExpectVolume(ctx context.Context, name, project string) error {
	return c.volumeCall(ctx, http.MethodPost, volumePath(name, "/expect", url.Values{"project": {project}}), nil, nil)
}

// ExportVolume writes a volume to w as a tar. After an error, what was written is incomplete.
func (c *Client) ExportVolume(ctx context.Context, name, node string, live bool, w io.Writer) error {
	return c.download(ctx, volumePath(name, "/export", url.Values{"node": {node}, "live": {queryFlag(live)}}), w)
}

// ImportVolume replaces the content of a volume with a tar archive; with a nil archive it only
// checks. The volume is ready once its node has confirmed the data. After an error, a Read of
// archive may still be blocked.
func (c *Client) ImportVolume(ctx context.Context, name string, o ImportOptions, archive io.Reader) (plan ImportPlan, err error) {
	query := url.Values{"node": {o.Node}, "replace": {queryFlag(o.Replace)}, "dry": {queryFlag(archive == nil)}}
	if o.TakeOver.Project != "" {
		query.Set("take_over", o.TakeOver.Project)
		query.Set("last_start", fmt.Sprint(o.TakeOver.LastStart))
	}
	path := volumePath(name, "/import", query)
	if archive == nil {
		err = c.volumeCall(ctx, http.MethodPost, path, nil, &plan)
	} else {
		err = c.upload(ctx, http.MethodPost, path, archive, &plan)
	}
	return plan, err
}

func volumePath(name, action string, query url.Values) string {
	return "/v1/volumes/" + url.PathEscape(name) + action + "?" + query.Encode()
}

func queryFlag(on bool) string {
	if on {
		return "1"
	}
	return "0"
}

// volumeRequest is like send, but gives access to trailers.
func (c *Client) volumeRequest(ctx context.Context, method, path string, body io.Reader) (*http.Response, error) {
	resp, err := c.request(ctx, method, path, http.Header{"Te": {"trailers"}}, body)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		return nil, DecodeError(resp.StatusCode, readErrorBody(resp))
	}
	if method != http.MethodGet {
		recordResponse(ctx, resp.Header)
	}
	return resp, nil
}

func (c *Client) volumeCall(ctx context.Context, method, path string, in, out any) (err error) {
	var body []byte
	if in != nil {
		if body, err = json.Marshal(in); err != nil {
			return fmt.Errorf("request to %s: %w", c.name, err)
		}
	}
	return c.exchange(ctx, method, path, bytes.NewReader(body), out)
}

func (c *Client) exchange(ctx context.Context, method, path string, body io.Reader, out any) error {
	resp, err := c.volumeRequest(ctx, method, path, body)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	text, err := c.readResponse(resp.Body)
	if err != nil || out == nil {
		return err
	}
	if err := json.Unmarshal(text, out); err != nil {
		return fmt.Errorf("read response from %s: %w", c.name, err)
	}
	cleanReasons(out)
	return nil
}

// upload sends body through a pipe, because net/http would wait for a Read that blocks even
// after ctx has ended.
func (c *Client) upload(ctx context.Context, method, path string, body io.Reader, out any) error {
	r, w := io.Pipe()
	defer r.Close()
	defer context.AfterFunc(ctx, func() { w.CloseWithError(ctx.Err()) })()
	go func() {
		_, err := io.Copy(w, body)
		w.CloseWithError(err)
	}()
	return c.exchange(ctx, method, path, r, out)
}

// download copies the response of sendExport to w.
func (c *Client) download(ctx context.Context, path string, w io.Writer) error {
	resp, err := c.volumeRequest(ctx, http.MethodGet, path, nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if _, err := io.Copy(w, resp.Body); err != nil {
		return fmt.Errorf("copy the archive from %s: %w", c.name, err)
	}
	if text := resp.Trailer.Get(ErrorTrailer); text != "" {
		e := &Error{Code: "internal", Message: text}
		json.Unmarshal([]byte(text), e) // otherwise the text itself is the message
		return e
	}
	return nil
}

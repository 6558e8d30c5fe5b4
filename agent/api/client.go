package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"orch/fsm"
)

// Client calls the API of one node.
type Client struct {
	http *http.Client
	base string
	name string // for error messages

	sequence    *Sequence              // nil if each request is sent once
	replacement atomic.Pointer[Client] // set by the sequence after the node has stopped responding
}

// MaxParallelRequests limits the reads that one command has in flight, and so also its queries to registries.
const MaxParallelRequests = 8

// NewClient returns a client for the node at addr, which is host:port or the path of a Unix socket.
// transport may be nil.
func NewClient(addr string, transport *http.Transport) *Client {
	if strings.Contains(addr, "/") {
		dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "unix", addr)
		}
		transport = &http.Transport{DialContext: dial, IdleConnTimeout: time.Second,
			MaxIdleConnsPerHost: MaxParallelRequests}
		return &Client{http: &http.Client{Transport: transport}, base: "http://" + SocketHost, name: addr}
	}
	if transport == nil {
		transport = &http.Transport{IdleConnTimeout: time.Second}
	}
	return &Client{http: &http.Client{Transport: transport}, base: "http://" + addr, name: addr}
}

// Addr returns the address or socket path of the node.
func (c *Client) Addr() string { return c.name }

// ParallelRequests returns how many requests to send at once: one, unless the transport is set up to keep more
// connections open.
func (c *Client) ParallelRequests() int {
	transport, ok := c.http.Transport.(*http.Transport)
	if !ok {
		return 1
	}
	return min(max(transport.MaxIdleConnsPerHost, 1), MaxParallelRequests)
}

// Close closes idle connections.
func (c *Client) Close() { c.currentNode().http.CloseIdleConnections() }

// Limits of responses that are not streamed, in bytes. No list is larger than the state that it is made of.
const (
	maxResponseSize = fsm.MaxSnapshot
	maxErrorSize    = 16 << 20
)

// readResponse returns a whole body, or an error.
func (c *Client) readResponse(r io.Reader) ([]byte, error) {
	body, err := io.ReadAll(io.LimitReader(r, maxResponseSize+1))
	if err != nil {
		return nil, fmt.Errorf("read response from %s: %w", c.name, err)
	}
	if len(body) > maxResponseSize {
		return nil, &Error{"too_large",
			fmt.Sprintf("the response from %s exceeds the limit of %d MiB", c.name, maxResponseSize>>20)}
	}
	return body, nil
}

func (c *Client) open(ctx context.Context, method, path string, body []byte) (io.ReadCloser, error) {
	return c.send(ctx, method, path, bytes.NewReader(body))
}

// send streams body, which may have any length, and returns the response body.
func (c *Client) send(ctx context.Context, method, path string, body io.Reader) (io.ReadCloser, error) {
	header := http.Header{}
	if HopCount(ctx) > 0 {
		header.Set(forwardedHeader, "1")
	}
	resp, err := c.request(ctx, method, path, header, body)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		return nil, DecodeError(resp.StatusCode, readErrorBody(resp))
	}
	if method != http.MethodGet {
		recordResponse(ctx, resp.Header)
	}
	return resp.Body, nil
}

// request returns the node's response, also for a status that means an error.
func (c *Client) request(ctx context.Context, method, path string, header http.Header, body io.Reader) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, c.base+path, body)
	if err != nil {
		return nil, fmt.Errorf("request to %s: %w", c.name, err)
	}

	req.Header = header
	setDeploymentHeader(ctx, header)
	setProjectsHeader(ctx, header)

	if c.sequence != nil {
		return c.sequence.do(c, req)
	}
	return c.roundTrip(req)
}

func (c *Client) roundTrip(req *http.Request) (*http.Response, error) {
	resp, err := c.http.Do(req)
	if withURL := (*url.Error)(nil); errors.As(err, &withURL) {
		err = withURL.Err // the URL means nothing to a user
	}
	switch {
	case errors.Is(err, context.Canceled):
		return nil, fmt.Errorf("request to %s: %w", c.name, err)
	case err != nil:
		return nil, fmt.Errorf("%w from %s: %w: is orchd running there?", ErrUnreachable, c.name, err)
	}

	return resp, nil
}

// readErrorBody returns as much of a body as can be read, and closes it.
func readErrorBody(resp *http.Response) []byte {
	defer resp.Body.Close()
	body, _ := io.ReadAll(io.LimitReader(resp.Body, maxErrorSize))
	return body
}

func (c *Client) call(ctx context.Context, method, path string, in, out any) error {
	var body []byte
	if in != nil {
		var err error
		if body, err = json.Marshal(in); err != nil {
			return fmt.Errorf("request to %s: %w", c.name, err)
		}
	}
	return c.callRaw(ctx, method, path, body, out)
}

func (c *Client) callRaw(ctx context.Context, method, path string, body []byte, out any) error {
	r, err := c.open(ctx, method, path, body)
	if err != nil {
		return err
	}
	defer r.Close()
	b, err := c.readResponse(r)
	if err != nil || out == nil {
		return err
	}
	if err := json.Unmarshal(b, out); err != nil {
		return fmt.Errorf("decode response from %s: %w", c.name, err)
	}
	cleanReasons(out)
	return nil
}

// SocketHost is the Host header of requests over the Unix socket.
const SocketHost = "orchd"

// Get returns the undecoded response to a GET of a path, which may have a query.
func (c *Client) Get(ctx context.Context, path string) ([]byte, error) {
	r, err := c.open(ctx, http.MethodGet, path, nil)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return c.readResponse(r)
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

func queryFlag(on bool) string {
	if on {
		return "1"
	}
	return "0"
}

// setTime leaves out a zero time.
func setTime(v url.Values, key string, at time.Time) {
	if !at.IsZero() {
		v.Set(key, at.UTC().Format(time.RFC3339Nano))
	}
}

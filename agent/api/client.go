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
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// Client calls the API of one node.
type Client struct {
	http *http.Client
	base string
	name string // for error messages

	sequence    *Sequence              // nil if each request is sent once
	replacement atomic.Pointer[Client] // set by the sequence after the node has stopped responding
}

// NewClient returns a client for the node at addr, which is host:port or the path of a Unix socket.
// transport may be nil.
func NewClient(addr string, transport *http.Transport) *Client {
	if strings.Contains(addr, "/") {
		dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "unix", addr)
		}
		transport = &http.Transport{DialContext: dial, IdleConnTimeout: time.Second}
		return &Client{http: &http.Client{Transport: transport}, base: "http://" + SocketHost, name: addr}
	}
	if transport == nil {
		transport = &http.Transport{IdleConnTimeout: time.Second}
	}
	return &Client{http: &http.Client{Transport: transport}, base: "http://" + addr, name: addr}
}

// Addr returns the address or socket path of the node.
func (c *Client) Addr() string { return c.name }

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

// Healthy returns nil if orchd responds.
func (c *Client) Healthy(ctx context.Context) error {
	return c.call(ctx, http.MethodGet, "/-/healthy", nil, nil)
}

// Ready returns nil if the node is ready for requests, and otherwise the reason why not.
func (c *Client) Ready(ctx context.Context) error {
	return c.call(ctx, http.MethodGet, "/-/ready", nil, nil)
}

// PS returns the container table.
func (c *Client) PS(ctx context.Context) (rows []Row, err error) {
	return rows, c.call(ctx, http.MethodGet, "/v1/ps", nil, &rows)
}

// Nodes returns the nodes.
func (c *Client) Nodes(ctx context.Context) (nodes []NodeInfo, err error) {
	return nodes, c.call(ctx, http.MethodGet, "/v1/nodes", nil, &nodes)
}

// Status returns the state of the cluster.
func (c *Client) Status(ctx context.Context) (s Status, err error) {
	return s, c.call(ctx, http.MethodGet, "/v1/status", nil, &s)
}

// History returns the revisions of a service, newest first.
func (c *Client) History(ctx context.Context, service string) (list []RevisionInfo, err error) {
	return list, c.call(ctx, http.MethodGet, "/v1/services/"+url.PathEscape(service)+"/revisions", nil, &list)
}

// DrainNode moves all containers off a node.
func (c *Client) DrainNode(ctx context.Context, id string, within time.Duration) error {
	return c.call(ctx, http.MethodPost, "/v1/nodes/"+url.PathEscape(id)+"/drain", map[string]int64{"deadline_ms": within.Milliseconds()}, nil)
}

// UndrainNode allows containers on a drained node again.
func (c *Client) UndrainNode(ctx context.Context, id string) error {
	return c.call(ctx, http.MethodPost, "/v1/nodes/"+url.PathEscape(id)+"/undrain", nil, nil)
}

// Delete removes a service.
func (c *Client) Delete(ctx context.Context, service string) error {
	return c.call(ctx, http.MethodDelete, "/v1/services/"+url.PathEscape(service), nil, nil)
}

// Scale sets the number of replicas; 0 returns the service to autoscaling.
func (c *Client) Scale(ctx context.Context, service string, count int) error {
	return c.call(ctx, http.MethodPost, "/v1/services/"+url.PathEscape(service)+"/scale", map[string]int{"count": count}, nil)
}

// Init creates a new cluster with this node as its only member.
func (c *Client) Init(ctx context.Context) (a Admission, err error) {
	return a, c.call(ctx, http.MethodPost, "/v1/init", nil, &a)
}

// Join makes the node join the cluster of the node at addr.
func (c *Client) Join(ctx context.Context, addr, token string) (a Admission, err error) {
	return a, c.call(ctx, http.MethodPost, "/v1/join", map[string]string{"addr": addr, "token": token}, &a)
}

// Leave makes the node move its containers to other nodes and leave the cluster.
func (c *Client) Leave(ctx context.Context) error {
	return c.call(ctx, http.MethodPost, "/v1/leave", nil, nil)
}

// Transfer transfers leadership to a node. If to is empty, the most up-to-date node is chosen.
func (c *Client) Transfer(ctx context.Context, to string) error {
	if err := checkMayForward(ctx); err != nil {
		return err
	}
	return c.call(ctx, http.MethodPost, "/v1/transfer", map[string]string{"to": to}, nil)
}

// Events writes events to w, one JSON object per line.
func (c *Client) Events(ctx context.Context, follow bool, since uint64, w io.Writer) error {
	path := "/v1/events?since=" + strconv.FormatUint(since, 10)
	if follow {
		path += "&follow=1"
	}
	return c.stream(ctx, path, w)
}

// Logs copies the output of containers to w.
func (c *Client) Logs(ctx context.Context, q LogQuery, w io.Writer) error {
	return c.stream(ctx, "/v1/logs?"+q.encode(), w)
}

// CrashLogs returns the last output of a service's dead containers.
func (c *Client) CrashLogs(ctx context.Context, q LogQuery) (logs []CrashLog, err error) {
	return logs, c.call(ctx, http.MethodGet, "/v1/last-words?"+q.encode(), nil, &logs)
}

func (q LogQuery) encode() string {
	v := url.Values{"service": {q.Service}, "number": {strconv.Itoa(q.Number)}, "tail": {strconv.Itoa(q.Tail)}}
	for name, on := range map[string]bool{"follow": q.Follow, "local": q.Local, "times": q.Times, "before": q.Before, "redact": q.Redact} {
		if on {
			v.Set(name, "1")
		}
	}
	if !q.Since.IsZero() {
		v.Set("since", strconv.FormatInt(q.Since.UnixMilli(), 10))
	}
	return v.Encode()
}

func (c *Client) stream(ctx context.Context, path string, w io.Writer) error {
	r, err := c.open(ctx, http.MethodGet, path, nil)
	if err != nil {
		return err
	}
	defer r.Close()
	if _, err := io.Copy(w, r); err != nil && ctx.Err() == nil {
		return fmt.Errorf("read response from %s: %w", c.name, err)
	}
	return nil
}

// Propose sends a command to the leader at this client's address. It returns ErrNoLeader if that
// node is unreachable and nothing was sent, and ErrUnknown if the response was lost.
func (c *Client) Propose(ctx context.Context, cmd fsm.Command) (any, error) {
	data, err := fsm.Encode(0, cmd) // the leader sets the timestamp
	if err != nil {
		return nil, err
	}
	if err := checkMayForward(ctx); err != nil {
		return nil, err
	}

	var out ProposeResponse
	if err := c.callRaw(ctx, http.MethodPost, "/v1/propose", data, &out); err != nil {
		return nil, ClassifyForwardError(err)
	}

	switch {
	case out.Turn != nil:
		return *out.Turn, nil
	case out.Grants != nil:
		return out.Grants, nil
	}
	return nil, nil
}

// ClassifyForwardError classifies a network error from a request to the leader. A failed dial
// becomes ErrNoLeader, because nothing was written. Any other failure becomes ErrUnknown.
func ClassifyForwardError(err error) error {
	if err == nil || errors.As(err, new(*Error)) {
		return err
	}
	var op *net.OpError
	if errors.As(err, &op) && op.Op == "dial" {
		return fmt.Errorf("%w: the last known leader is unreachable: %w", ErrNoLeader, err)
	}
	return fmt.Errorf("%w: %w", ErrUnknown, err)
}

// RemoveVoter asks the leader to remove a rejoining node from the Raft configuration.
func (c *Client) RemoveVoter(ctx context.Context, id string) error {
	return c.call(ctx, http.MethodDelete, "/v1/node/votes/"+url.PathEscape(id), nil, nil)
}

// Report returns the node's own state.
func (c *Client) Report(ctx context.Context) (r Report, err error) {
	return r, c.call(ctx, http.MethodGet, "/v1/node/report", nil, &r)
}

// Committed returns the leader's report after it has applied all committed entries.
func (c *Client) Committed(ctx context.Context) (Report, error) {
	var r Report
	err := c.call(ctx, http.MethodGet, "/v1/node/report?committed=1", nil, &r)
	return r, err
}

// Probe asks a node to check the health of one of its containers.
func (c *Client) Probe(ctx context.Context, r RowRef) (v ProbeResult, err error) {
	return v, c.call(ctx, http.MethodPost, "/v1/node/probe", r, &v)
}

// Suspect asks the leader to check a container's health immediately.
func (c *Client) Suspect(ctx context.Context, r RowRef) error {
	return c.call(ctx, http.MethodPost, "/v1/suspect", r, nil)
}

// Spec returns the spec of one revision of a service; 0 selects the newest.
func (c *Client) Spec(ctx context.Context, service string, revision uint64) (s appspec.Spec, err error) {
	path := "/v1/services/" + url.PathEscape(service)
	if revision != 0 {
		path += "?revision=" + strconv.FormatUint(revision, 10)
	}
	return s, c.call(ctx, http.MethodGet, path, nil, &s)
}

package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"strconv"
	"sync"
	"time"
)

// ContainerPort is a TCP port of one generation of a row.
type ContainerPort struct {
	Service    string
	Number     int
	Generation uint64
	Port       int // 0 means the declared one
	// Client, if valid, is the address that the container must see. Only nodes may set it.
	Client netip.Addr
}

// PortStream is a connection between two nodes that carries one TCP connection to a container.
type PortStream interface {
	io.ReadWriteCloser
	CloseWrite() error
}

// PortRelay connects another node to a container of this node. Once the container has accepted, it
// calls accept, and copies data until both sides have closed.
type PortRelay func(ctx context.Context, to ContainerPort, accept func() (PortStream, error)) error

// ErrPortClosed means that a container runs, but does not accept connections on a port.
var ErrPortClosed = errors.New("connection refused")

const (
	// PortProtocol is the protocol that a connection to a container is upgraded to.
	PortProtocol = "orch-tcp"
	// CodePortClosed is the error code of ErrPortClosed.
	CodePortClosed = "port_closed"
)

// DialContainer connects to a container of the node. ctx bounds only the request.
func (c *Client) DialContainer(ctx context.Context, to ContainerPort) (PortStream, error) {
	q := url.Values{
		"service": {to.Service}, "number": {strconv.Itoa(to.Number)},
		"generation": {strconv.FormatUint(to.Generation, 10)}, "port": {strconv.Itoa(to.Port)},
	}
	if to.Client.IsValid() {
		q.Set("client", to.Client.String())
	}

	stream, err := openStream[PortStream](ctx, c, "/v1/node/container-port?"+q.Encode(), PortProtocol)
	if remote := (*Error)(nil); errors.As(err, &remote) && remote.Code == CodePortClosed {
		return nil, ErrPortClosed
	}
	return stream, err
}

// PreviewWaker keeps previews awake for users' sessions.
type PreviewWaker interface {
	// Wake waits until the preview of a service is up, if it has one, and keeps it awake until end is called.
	Wake(ctx context.Context, service string) (end func(), err error)
}

// joinGracePeriod is how long one direction may go on after the other has failed. A server that
// responds and closes without reading fails the upload, and its response must still arrive.
const joinGracePeriod = time.Second

// JoinStreams copies data both ways, passing on half-closes, until both sides have closed, one fails, or
// ctx is done. It closes both.
func JoinStreams(ctx context.Context, a, b PortStream) {
	ctx, abort := context.WithCancel(ctx)
	var copies sync.WaitGroup
	for _, ends := range [][2]PortStream{{a, b}, {b, a}} {
		defer ends[0].Close()
		context.AfterFunc(ctx, func() { ends[0].Close() })
		copies.Go(func() {
			if _, err := io.Copy(ends[0], ends[1]); err != nil {
				time.AfterFunc(joinGracePeriod, abort)
			}
			ends[0].CloseWrite() // fails only on a broken connection, which the other copy finds
		})
	}
	copies.Wait()
	abort()
}

// Forward connects to a port of a service's container; number 0 selects one. ctx bounds only the request.
func (c *Client) Forward(ctx context.Context, service string, number, port int) (PortStream, error) {
	path := fmt.Sprintf("/v1/services/%s/forward?number=%d&port=%d", url.PathEscape(service), number, port)
	return openStream[PortStream](ctx, c, path, PortProtocol)
}

// DeferPortsCommand makes an installed node free ports 80 and 443, and leave them alone until OpenPorts.
const DeferPortsCommand = "sudo touch /var/lib/orchd/defer-ports && sudo systemctl restart orchd"

// OpenPorts makes a node with PortsDeferred serve its HTTP and HTTPS ports, also after a reboot. It changes
// nothing if either port is in use, or if the node serves them already.
func (c *Client) OpenPorts(ctx context.Context, node string) error {
	return c.call(ctx, http.MethodPost, openPortsPath(node), nil, nil)
}

// MayOpenPorts returns an error if the user may not call OpenPorts.
func (c *Client) MayOpenPorts(ctx context.Context, node string) error {
	return c.call(ctx, http.MethodPost, openPortsPath(node)+"?dry=1", nil, nil)
}

func openPortsPath(node string) string { return "/v1/nodes/" + url.PathEscape(node) + "/open-ports" }

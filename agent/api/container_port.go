package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"orch/fsm"
)

// ContainerPort is a TCP port of one generation of a row.
type ContainerPort struct {
	Service    string
	Number     int
	Generation uint64
	Port       int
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

func (s *Server) relayToContainer(w http.ResponseWriter, r *http.Request) {
	to, err := parseContainerPort(r)
	if err == nil && (s.backend.PortRelay == nil || *s.backend.PortRelay == nil) {
		err = fsm.ErrNoSuchRow
	}

	hijacked := false
	if err == nil {
		err = (*s.backend.PortRelay)(r.Context(), to, func() (PortStream, error) {
			hijacked = true
			return upgradeToPortStream(w)
		})
	}
	switch {
	case hijacked:
	case errors.Is(err, ErrPortClosed):
		writeJSON(w, http.StatusBadGateway, map[string]*Error{"error": {CodePortClosed, err.Error()}})
	default:
		writeError(w, err)
	}
}

func parseContainerPort(r *http.Request) (ContainerPort, error) {
	number, numberErr := queryInt(r, "number")
	generation, generationErr := queryInt(r, "generation")
	port, portErr := queryInt(r, "port")
	if portErr == nil && (port < 1 || port > 65535) {
		portErr = fmt.Errorf("%w: invalid port=%d: expected 1 to 65535", ErrBadRequest, port)
	}
	return ContainerPort{r.URL.Query().Get("service"), number, uint64(generation), port}, errors.Join(numberErr, generationErr, portErr)
}

func upgradeToPortStream(w http.ResponseWriter) (PortStream, error) {
	// The caller sends nothing before it has the 101, so the server has buffered nothing.
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return nil, err
	}
	stream, ok := conn.(PortStream)
	if !ok {
		return nil, errors.Join(errors.New("the connection does not support half-close"), conn.Close())
	}
	if err := switchProtocols(conn, PortProtocol); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return stream, nil
}

// DialContainer connects to a container of the node. ctx bounds only the request.
func (c *Client) DialContainer(ctx context.Context, to ContainerPort) (PortStream, error) {
	q := url.Values{
		"service": {to.Service}, "number": {strconv.Itoa(to.Number)},
		"generation": {strconv.FormatUint(to.Generation, 10)}, "port": {strconv.Itoa(to.Port)},
	}
	stream, err := openStream[PortStream](ctx, c, "/v1/node/container-port?"+q.Encode(), PortProtocol)
	if remote := (*Error)(nil); errors.As(err, &remote) && remote.Code == CodePortClosed {
		return nil, ErrPortClosed
	}
	return stream, err
}

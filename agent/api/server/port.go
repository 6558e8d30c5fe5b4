package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

var portRoutes = []route{
	{"POST /v1/nodes/{id}/open-ports", (*Server).openPorts,
		adminOrNode, denied, action("apply --take-over").unless(dryInQuery)},
	{"GET /v1/services/{name}/forward", (*Server).forward, deploy, serviceInPath, action("forward")},
	nodeRoute("GET /v1/node/container-port", (*Server).relayToContainer),
}

func (s *Server) relayToContainer(w http.ResponseWriter, r *http.Request) {
	to, err := parseRelayedPort(r)
	if err == nil && (s.backend.PortRelay == nil || *s.backend.PortRelay == nil) {
		err = fsm.ErrNoSuchRow
	}

	hijacked := false
	if err == nil {
		err = (*s.backend.PortRelay)(r.Context(), to, func() (api.PortStream, error) {
			hijacked = true
			return upgradeToPortStream(w)
		})
	}
	switch {
	case hijacked:
	case errors.Is(err, api.ErrPortClosed):
		writeJSON(w, http.StatusBadGateway,
			map[string]*api.Error{"error": {Code: api.CodePortClosed, Message: err.Error()}})
	default:
		writeError(w, err)
	}
}

// parseRelayedPort also reads what only nodes may ask for: the declared port as 0, and the client's address.
func parseRelayedPort(r *http.Request) (api.ContainerPort, error) {
	to, err := parseContainerPort(r, 0)
	client := r.URL.Query().Get("client")
	if err != nil || client == "" {
		return to, err
	}

	if to.Client, err = netip.ParseAddr(client); err != nil {
		return to, fmt.Errorf("%w: invalid client=%.60q: expected an IP address", api.ErrBadRequest, client)
	}
	return to, nil
}

func parseContainerPort(r *http.Request, lowestPort int) (api.ContainerPort, error) {
	number, numberErr := queryInt(r, "number")
	generation, generationErr := queryInt(r, "generation")
	port, portErr := queryInt(r, "port")
	if portErr == nil && (port < lowestPort || port > 65535) {
		portErr = fmt.Errorf("%w: invalid port=%d: expected %d to 65535", api.ErrBadRequest, port, lowestPort)
	}
	return api.ContainerPort{Service: r.URL.Query().Get("service"), Number: number, Generation: uint64(generation), Port: port}, errors.Join(numberErr, generationErr, portErr)
}

func upgradeToPortStream(w http.ResponseWriter) (api.PortStream, error) {
	// The caller sends nothing before it has the 101, so the server has buffered nothing.
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return nil, err
	}
	stream, ok := conn.(api.PortStream)
	if !ok {
		return nil, errors.Join(errors.New("the connection does not support half-close"), conn.Close())
	}
	if err := switchProtocols(conn, api.PortProtocol); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return stream, nil
}

// PortForwarder connects users to containers.
type PortForwarder interface {
	// DialPort connects to a port of a container on any node. ctx bounds only the attempt.
	DialPort(ctx context.Context, v *fsm.State, row fsm.Container, port int) (api.PortStream, error)
}

const (
	// forwardDialTimeout bounds the attempt to reach one container, and maxForwardAttempts limits the attempts.
	forwardDialTimeout = 3 * time.Second
	maxForwardAttempts = 3
	// forwardHold is how long a connection waits for a container that is being replaced as planned.
	forwardHold          = time.Minute
	forwardRetryInterval = 200 * time.Millisecond
)

// forward carries one TCP connection to a container of a service. A revocation closes the connection.
func (s *Server) forward(w http.ResponseWriter, r *http.Request) {
	to, err := parseContainerPort(r, 1)
	to.Service = r.PathValue("name")
	if err == nil && r.Header.Get("Upgrade") != api.PortProtocol {
		err = fmt.Errorf("%w: invalid Upgrade header %.40q: expected %s", api.ErrBadRequest, r.Header.Get("Upgrade"), api.PortProtocol)
	}
	if err == nil && s.backend.Previews != nil {
		var end func()
		if end, err = s.backend.Previews.Wake(r.Context(), to.Service); err == nil {
			defer end()
		}
	}

	var container api.PortStream
	if err == nil {
		auditOf(r).describe(to.Service, to.Number, fmt.Sprintf("port=%d", to.Port))
		container, err = s.dialAfterPause(r.Context(), to)
	}
	if errors.Is(err, api.ErrPortClosed) {
		writeJSON(w, http.StatusBadGateway,
			map[string]*api.Error{"error": {Code: api.CodePortClosed, Message: err.Error()}})
		return
	} else if err != nil {
		writeError(w, err)
		return
	}
	defer container.Close()

	client, err := upgradeToPortStream(w)
	if err == nil {
		api.JoinStreams(r.Context(), client, container)
	}

	auditOf(r).end(cmp.Or(err, r.Context().Err()))
}

// dialAfterPause is dialService, but waits while a container is on its way as planned, as the proxy does.
func (s *Server) dialAfterPause(ctx context.Context, to api.ContainerPort) (api.PortStream, error) {
	for deadline := time.Now().Add(forwardHold); time.Now().Before(deadline); {
		v := s.view()
		sv, _ := v.Service(to.Service)

		// A container that is not ready yet can be reached by its number, or on another port.
		needsReady := to.Number == 0 && to.Port == sv.Spec.ContainerPort
		if !needsReady || !v.ExpectsContainer(sv) {
			stream, err := s.dialService(ctx, to)
			if err == nil || errors.Is(err, api.ErrBadRequest) {
				return stream, err
			}
			mayAcceptSoon := s.isStarting(v, to) || s.isStarting(s.view(), to)
			if !mayAcceptSoon {
				return stream, err
			}
		}

		select {
		case <-ctx.Done():
			return nil, fmt.Errorf("wait for a container of %s: %w", to.Service, ctx.Err())
		case <-time.After(forwardRetryInterval):
		}
	}

	return s.dialService(ctx, to)
}

// isStarting reports whether a planned change explains a failure to connect. A replacement without a
// health check is ready before it listens.
func (s *Server) isStarting(v *fsm.State, to api.ContainerPort) bool {
	sv, exists := v.Service(to.Service)
	unchecked := exists && sv.Spec.HealthType() == appspec.HealthNone && to.Port == sv.Spec.ContainerPort && !sv.Stopped
	now := max(v.Stamp, s.backend.Status.Report().Now)
	expected := to.Number == 0 && v.ExpectsContainer(sv)
	return expected || slices.ContainsFunc(v.Rows(to.Service), func(row fsm.Container) bool {
		if row.Number == to.Number && v.ExpectsRow(sv, row) {
			return true
		}
		isTarget := to.Number == 0 || row.Number == to.Number
		justReplaced := row.Generation > 1 && row.Failures == 0 && now-row.Began < forwardHold.Milliseconds()
		return isTarget && unchecked && justReplaced
	})
}

func (s *Server) dialService(ctx context.Context, to api.ContainerPort) (stream api.PortStream, err error) {
	if s.backend.Forwarder == nil {
		return nil, fmt.Errorf("%w: this server cannot forward ports", api.ErrBadRequest)
	}

	if _, err := forwardTargets(s.view(), to); err != nil {
		s.backend.Proposer.CatchUp(ctx) // it may just have started, through another node
	}

	v := s.view()
	rows, err := forwardTargets(v, to)
	for i := 0; i < maxForwardAttempts && len(rows) > 0; i++ {
		row := rows[i%len(rows)] // the only one is tried again, because a busy node can miss one handshake
		attempt, cancel := context.WithTimeout(ctx, forwardDialTimeout)
		stream, err = s.backend.Forwarder.DialPort(attempt, v, row, to.Port)
		cancel()
		switch {
		case err == nil || errors.Is(err, api.ErrBadRequest):
			return stream, err
		case errors.Is(err, api.ErrPortClosed):
			sv, _ := v.Service(row.Service)
			return nil, fmt.Errorf("%w: %s/%d does not listen on port %d, or only on its own localhost; its declared port is %d",
				api.ErrPortClosed, row.Service, row.Number, to.Port, sv.SpecOf(row).ContainerPort)
		default:
			err = fmt.Errorf("connect to %s/%d on %s: %w", row.Service, row.Number, row.Node, err)
		}
	}

	return nil, err
}

// forwardTargets returns the containers to try, always in the same order. Unless one was chosen, those that
// are not ready count only if none is: a readiness check may select a database's primary.
func forwardTargets(v *fsm.State, to api.ContainerPort) ([]fsm.Container, error) {
	sv, ok := v.Service(to.Service)
	rows := v.ReadyRows(sv)
	if len(rows) == 0 || to.Number != 0 {
		rows = slices.DeleteFunc(slices.Clone(v.Rows(to.Service)), func(row fsm.Container) bool {
			isRunning := row.Desired == fsm.Running && row.Observed == fsm.Running
			isTarget := to.Number == 0 || row.Number == to.Number
			return !isRunning || !isTarget
		})
	}

	switch {
	case !ok:
		return nil, fmt.Errorf("%w: %.80q", fsm.ErrNoSuchService, to.Service)
	case sv.Stopped:
		return nil, fmt.Errorf("%w: %s is stopped: run 'orchctl start %[2]s'", fsm.ErrNoSuchRow, sv.Name)
	case len(rows) > 0:
		return rows, nil
	case to.Number != 0:
		return nil, fmt.Errorf("%w: %s/%d is not running", fsm.ErrNoSuchRow, sv.Name, to.Number)
	}

	return nil, fmt.Errorf("%w: %s has no running container", fsm.ErrNoSuchRow, sv.Name)
}

// PortOpener opens the HTTP and HTTPS ports of a node that has left them to Docker.
type PortOpener interface {
	OpenPorts(ctx context.Context, node string) error
}

func (s *Server) openPorts(w http.ResponseWriter, r *http.Request) {
	if s.backend.Ports == nil {
		writeError(w, fmt.Errorf("%w: this node cannot open deferred ports", api.ErrBadRequest))
		return
	}
	var err error
	if r.URL.Query().Get("dry") != "1" {
		err = s.backend.Ports.OpenPorts(r.Context(), r.PathValue("id"))
	}
	reply(w, struct{}{}, err)
}

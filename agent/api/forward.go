package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// PortForwarder connects users to containers.
type PortForwarder interface {
	// DialPort connects to a port of a container on any node. ctx bounds only the attempt.
	DialPort(ctx context.Context, v *fsm.State, row fsm.Container, port int) (PortStream, error)
}

// PreviewWaker keeps previews awake for users' sessions.
type PreviewWaker interface {
	// Wake waits until the preview of a service is up, if it has one, and keeps it awake until end is called.
	Wake(ctx context.Context, service string) (end func(), err error)
}

const (
	// forwardDialTimeout bounds the attempt to reach one container, and maxForwardAttempts limits the attempts.
	forwardDialTimeout = 3 * time.Second
	maxForwardAttempts = 3
	// forwardHold is how long a connection waits for a container that is being replaced as planned.
	forwardHold          = time.Minute
	forwardRetryInterval = 200 * time.Millisecond
)

var forwardRoutes = []route{
	{"GET /v1/services/{name}/forward", (*Server).forward, deploy, serviceInPath, action("forward")},
	nodeRoute("GET /v1/node/container-port", (*Server).relayToContainer),
}

// forward carries one TCP connection to a container of a service. A revocation closes the connection.
func (s *Server) forward(w http.ResponseWriter, r *http.Request) {
	to, err := parseContainerPort(r)
	to.Service = r.PathValue("name")
	if err == nil && r.Header.Get("Upgrade") != PortProtocol {
		err = fmt.Errorf("%w: invalid Upgrade header %.40q: expected %s", ErrBadRequest, r.Header.Get("Upgrade"), PortProtocol)
	}
	if err == nil && s.backend.Previews != nil {
		var end func()
		if end, err = s.backend.Previews.Wake(r.Context(), to.Service); err == nil {
			defer end()
		}
	}

	var container PortStream
	if err == nil {
		auditOf(r).describe(to.Service, to.Number, fmt.Sprintf("port=%d", to.Port))
		container, err = s.dialAfterPause(r.Context(), to)
	}
	if errors.Is(err, ErrPortClosed) {
		writeJSON(w, http.StatusBadGateway, map[string]*Error{"error": {CodePortClosed, err.Error()}})
		return
	} else if err != nil {
		writeError(w, err)
		return
	}
	defer container.Close()

	client, err := upgradeToPortStream(w)
	if err == nil {
		JoinStreams(r.Context(), client, container)
	}

	auditOf(r).end(cmp.Or(err, r.Context().Err()))
}

// dialAfterPause is dialService, but waits while a container is on its way as planned, as the proxy does.
func (s *Server) dialAfterPause(ctx context.Context, to ContainerPort) (PortStream, error) {
	for deadline := time.Now().Add(forwardHold); time.Now().Before(deadline); {
		v := s.view()
		sv, _ := v.Service(to.Service)

		// A container that is not ready yet can be reached by its number, or on another port.
		needsReady := to.Number == 0 && to.Port == sv.Spec.ContainerPort
		if !needsReady || !v.ExpectsContainer(sv) {
			stream, err := s.dialService(ctx, to)
			if err == nil || errors.Is(err, ErrBadRequest) {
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
func (s *Server) isStarting(v *fsm.State, to ContainerPort) bool {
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

func (s *Server) dialService(ctx context.Context, to ContainerPort) (stream PortStream, err error) {
	if s.backend.Forwarder == nil {
		return nil, fmt.Errorf("%w: this server cannot forward ports", ErrBadRequest)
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
		case err == nil || errors.Is(err, ErrBadRequest):
			return stream, err
		case errors.Is(err, ErrPortClosed):
			sv, _ := v.Service(row.Service)
			return nil, fmt.Errorf("%w: %s/%d does not listen on port %d, or only on its own localhost; its declared port is %d",
				ErrPortClosed, row.Service, row.Number, to.Port, sv.SpecOf(row).ContainerPort)
		default:
			err = fmt.Errorf("connect to %s/%d on %s: %w", row.Service, row.Number, row.Node, err)
		}
	}

	return nil, err
}

// forwardTargets returns the containers to try, always in the same order. Unless one was chosen, those that
// are not ready count only if none is: a readiness check may select a database's primary.
func forwardTargets(v *fsm.State, to ContainerPort) ([]fsm.Container, error) {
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

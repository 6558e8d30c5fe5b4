package server

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"unicode"

	"github.com/coder/websocket"

	"orch/agent/api"
	"orch/agent/api/plan"
	"orch/agent/api/specfile"
	"orch/fsm"
)

var execRoutes = []route{
	{"GET /v1/exec", (*Server).exec, deployOrNode, checkedByHandler, action("exec")},
	{"GET /v1/run", (*Server).run, deployOrNode, checkedByHandler, action("run")},
}

// Executor runs commands in containers.
type Executor interface {
	// Exec runs a command and returns its exit code.
	Exec(ctx context.Context, o api.ExecRequest, streams api.ExecStreams) (int, error)
}

// programOf returns the part of the command that is safe to log. Arguments may contain secrets.
func programOf(r api.ExecRequest) string {
	if len(r.Command) == 0 {
		return ""
	}
	// A whole command line, or an assignment, may have been given as one word.
	if i := strings.IndexFunc(r.Command[0], func(c rune) bool { return c == '=' || unicode.IsSpace(c) }); i >= 0 {
		return r.Command[0][:i] + "..."
	}
	return r.Command[0]
}

var errInputTruncated = errors.New("the connection closed before the end of the input")

// execTarget is the container that a command runs in.
type execTarget int

const (
	existingContainer execTarget = iota
	oneOffContainer
)

// exec runs a command in an existing container and connects it to a WebSocket.
func (s *Server) exec(w http.ResponseWriter, r *http.Request) { s.serveExec(w, r, existingContainer) }

// run is like exec, but uses a new one-off container.
func (s *Server) run(w http.ResponseWriter, r *http.Request) { s.serveExec(w, r, oneOffContainer) }

func (s *Server) serveExec(w http.ResponseWriter, r *http.Request, target execTarget) {
	c, err := websocket.Accept(w, r, nil)
	if err != nil {
		return // Accept has sent an error response
	}
	defer c.CloseNow()

	c.SetReadLimit(api.MaxExecMessage)
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()

	var first api.ExecMessage
	if kind, b, err := c.Read(ctx); err == nil && kind == websocket.MessageText && json.Unmarshal(b, &first) == nil {
		first.Order = cmp.Or(first.Order, first.OrderAs, first.OrderAt, first.OrderWith)
	} else {
		first.Order = nil
	}

	if first.Order == nil {
		auditOf(r).end(api.ErrBadRequest)
		c.Close(websocket.StatusPolicyViolation, "the first message must be the request, as JSON")
		return
	}

	first.Order.Own = target == oneOffContainer
	out := api.NewExecWriter(ctx, c)
	resized := make(chan api.ExecSize, 1)
	streams := api.ExecStreams{Out: out.Stream(1), Err: out.Stream(2), Resized: resized}
	in, feed := io.Pipe()
	if first.Order.Input {
		streams.In = in
	}
	if first.Order.Progress {
		streams.OnWait = func(text string) { out.Send(api.ExecMessage{Waiting: &text}) }
	}

	inputDone := make(chan struct{})
	go func() { // exits when the connection closes
		defer close(inputDone)
		receiveInput(ctx, c, feed, resized)
		cancel() // the client has disconnected
		// Only the client can mark the input as complete. If it already has, this has no effect.
		feed.CloseWithError(errInputTruncated)
	}()

	s.log.Info("running command", "by", s.callerName(r), "service", first.Order.Service, "number", first.Order.Number, "program",
		programOf(*first.Order), "user", first.Order.User)

	audit, detail := auditOf(r), programOf(*first.Order)
	if first.Order.User != "" {
		detail = "user=" + first.Order.User + " " + detail
	}
	if first.Order.Revision != 0 {
		detail = fmt.Sprintf("revision=%d %s", first.Order.Revision, detail)
	}
	audit.describe(first.Order.Service, first.Order.Number, detail)

	var code int
	if err = s.checkOpenedBackups(r, byService(first.Order.Service)); err == nil {
		code, err = s.execInScope(ctx, *first.Order, streams)
	}

	last := api.ExecMessage{Code: &code}
	if err != nil {
		last = api.ExecMessage{}
		last.Error, _ = api.EncodeError(err)
	}
	audit.entry.ExitCode = last.Code
	audit.end(err)
	in.Close()

	if out.Send(last) == nil {
		c.Close(websocket.StatusNormalClosure, "")
	}

	c.CloseNow()
	<-inputDone
}

// checkRun refuses a one-off container during a rollback with data, or of a revision that a rollback would refuse.
func (s *Server) checkRun(o api.ExecRequest) error {
	v := s.wholeView()
	sv, exists := v.Service(o.Service)
	if !o.Own || !exists { // the executor reports a missing service
		return nil
	}

	err := v.CheckNoDataRollback(sv.Spec.Project)
	i := slices.IndexFunc(sv.Revisions, func(r fsm.Revision) bool { return r.Number == o.Revision })
	switch {
	case err != nil || o.Revision == 0:
	case v.AtLevel() < fsm.DeploymentLevel:
		err = levelError(v, "commands with --revision", fsm.DeploymentLevel)
	case i >= 0 && v.ImageLost(sv.Revisions[i]):
		err = api.BadRequestf("no node has image %s of revision %d any more: choose another from 'orchctl history %s'",
			sv.Revisions[i].Spec.Image, o.Revision, sv.Name)
	case o.Revision != sv.Newest().Number:
		_, err = plan.Rollback(s.view(), sv, o.Revision, specfile.AllowedPrefixes)
	}

	return err
}

// receiveInput passes the client's input and terminal size changes to the command.
func receiveInput(ctx context.Context, c *websocket.Conn, feed *io.PipeWriter, resized chan api.ExecSize) {
	for {
		kind, b, err := c.Read(ctx)
		if err != nil {
			return
		}
		if kind == websocket.MessageBinary {
			feed.Write(b) // fails if the command has exited
			continue
		}

		var w api.ExecMessage
		if json.Unmarshal(b, &w) != nil {
			return
		}
		if w.End {
			feed.Close()
		}

		if w.Size != nil {
			select {
			case <-resized: // only the latest size matters
			default:
			}
			resized <- *w.Size
		}
	}
}

package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/coder/websocket"
)

// ExecRequest describes a command to run in a container.
type ExecRequest struct {
	Service  string   `json:"service"`
	Number   int      `json:"number,omitempty"` // 0 selects any healthy container
	Command  []string `json:"command"`          // with Own, empty for the service's
	User     string   `json:"user,omitempty"`   // USER[:GROUP]; empty for the container's
	Terminal bool     `json:"terminal,omitempty"`
	Input    bool     `json:"input,omitempty"`    // the client will send standard input
	Progress bool     `json:"progress,omitempty"` // the client wants Waiting messages; a node of 1.0.0 sends none
	Size     ExecSize `json:"size,omitzero"`
	Local    bool     `json:"local,omitempty"` // do not forward to another node
	// Own runs the command in a new one-off container that is configured like the service's. It
	// has a route of its own.
	Own bool `json:"-"`
	// Revision is the revision that a one-off container runs; 0 selects that of an existing container.
	Revision uint64 `json:"revision,omitempty"`
	// NoEntrypoint runs Command in a one-off container as it is. A node of 1.0.0 always does.
	NoEntrypoint bool `json:"no_entrypoint,omitempty"`
	// DiscardFiles keeps a one-off container from reporting the files that are removed with it.
	DiscardFiles bool `json:"discard_files,omitempty"`

	// Env, as NAME=VALUE, and WorkingDir override the container's. The values may be secrets, and are never logged.
	Env        []string `json:"env,omitempty"`
	WorkingDir string   `json:"working_dir,omitempty"`
}

// firstMessage returns the request under a key that only nodes know which can do all that it asks for.
func (r ExecRequest) firstMessage() ExecMessage {
	switch {
	case len(r.Env) > 0 || r.WorkingDir != "" || len(r.Command) == 0:
		return ExecMessage{OrderWith: &r}
	case r.Revision != 0:
		return ExecMessage{OrderAt: &r}
	case r.User != "":
		return ExecMessage{OrderAs: &r}
	}
	return ExecMessage{Order: &r}
}

func (r ExecRequest) route() string {
	if r.Own {
		return "/v1/run"
	}
	return "/v1/exec"
}

// ExecSize is the size of a terminal, in characters.
type ExecSize struct {
	Width  uint `json:"width"`
	Height uint `json:"height"`
}

// ExecStreams connects to a command's terminal or pipes.
type ExecStreams struct {
	In       io.Reader // nil if there is no input
	Out, Err io.Writer
	Resized  <-chan ExecSize
	// OnWait is called with what the command's start waits for, and with "" once that is over or unknown. It may
	// be nil.
	OnWait func(text string)
}

// ReportWait calls OnWait, if there is one.
func (s ExecStreams) ReportWait(text string) {
	if s.OnWait != nil {
		s.OnWait(text)
	}
}

// ExecMessage is a control message, sent as WebSocket text. Data is sent as binary messages.
type ExecMessage struct {
	Order *ExecRequest `json:"order,omitempty"` // first message from the client
	// OrderAs replaces Order if it names a user.
	OrderAs *ExecRequest `json:"order_as,omitempty"`
	// OrderAt replaces both if it names a revision.
	OrderAt *ExecRequest `json:"order_at,omitempty"`
	// OrderWith replaces all three if it has variables, a working directory or no command.
	OrderWith *ExecRequest `json:"order_with,omitempty"`

	// Waiting is the text for ExecStreams.OnWait.
	Waiting *string `json:"waiting,omitempty"`

	Size  *ExecSize `json:"size,omitempty"`
	End   bool      `json:"end,omitempty"`   // end of input
	Code  *int      `json:"code,omitempty"`  // last message: the exit code
	Error *Error    `json:"error,omitempty"` // last message: the command could not be run
}

const (
	// MaxExecMessage limits a message, in bytes. io.Copy writes 32 KiB at a time.
	MaxExecMessage = 64 << 10
	// maxArgumentBytes limits the size of a command to what every kernel accepts.
	maxArgumentBytes = 32 << 10
)

var errInputUnreadable = errors.New("the command was killed, because its input could not be read")

// ExecWriter writes messages to the other end of the WebSocket.
type ExecWriter struct {
	ctx context.Context
	c   *websocket.Conn
}

// NewExecWriter returns a writer whose writes end when ctx is done.
func NewExecWriter(ctx context.Context, c *websocket.Conn) *ExecWriter {
	return &ExecWriter{ctx: ctx, c: c}
}

// Send writes a control message.
func (e *ExecWriter) Send(w ExecMessage) error {
	b, err := json.Marshal(w)
	if err != nil {
		return err
	}
	return e.c.Write(e.ctx, websocket.MessageText, b)
}

// Stream returns a writer that prefixes each message with the stream number, unless that is 0.
func (e *ExecWriter) Stream(number byte) io.Writer {
	return writerFunc(func(b []byte) (int, error) {
		for rest := b; len(rest) > 0; {
			n := min(len(rest), MaxExecMessage/2)
			message := rest[:n]
			if number != 0 {
				message = append([]byte{number}, message...)
			}
			if err := e.c.Write(e.ctx, websocket.MessageBinary, message); err != nil {
				return len(b) - len(rest), err
			}
			rest = rest[n:]
		}
		return len(b), nil
	})
}

// sendInput sends the input, and announces its end only if all of it was read. It returns only read
// errors. Sending fails when the command has exited, which the caller detects separately.
func (e *ExecWriter) sendInput(in io.Reader) error {
	buffer, to := make([]byte, MaxExecMessage/2), e.Stream(0)
	for {
		n, err := in.Read(buffer)
		if _, sendErr := to.Write(buffer[:n]); sendErr != nil {
			return nil
		}
		if err == io.EOF {
			e.Send(ExecMessage{End: true})
			return nil
		}
		if err != nil {
			return err
		}
	}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

// Exec runs a command in a container and returns its exit code. A Read of streams.In that is
// blocked when the command exits stays blocked.
func (c *Client) Exec(ctx context.Context, o ExecRequest, streams ExecStreams) (code int, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	path := o.route() + "?service=" + url.QueryEscape(o.Service) // for the audit log, if the user is refused before the first message
	streams.ReportWait("the node at " + c.name + " has not responded yet")
	conn, resp, err := websocket.Dial(ctx, "ws"+strings.TrimPrefix(c.base, "http")+path, &websocket.DialOptions{HTTPClient: c.http})
	streams.ReportWait("") // a node of 1.0.0 does not say when the command starts
	if err != nil {
		if resp != nil && resp.Body != nil {
			b, _ := io.ReadAll(io.LimitReader(resp.Body, maxErrorSize))
			return 0, DecodeError(resp.StatusCode, b)
		}
		return 0, fmt.Errorf("%w from %s: %w: is orchd running there?", ErrUnreachable, c.name, err)
	}
	defer conn.CloseNow()

	conn.SetReadLimit(MaxExecMessage)
	out := NewExecWriter(ctx, conn)
	o.Input = streams.In != nil
	o.Progress = streams.OnWait != nil

	first := o.firstMessage()
	if err := out.Send(first); err != nil {
		return 0, err
	}

	if streams.In != nil {
		go func() {
			if err := out.sendInput(streams.In); err != nil {
				cancel(fmt.Errorf("%w: %w", errInputUnreadable, err))
			}
		}()
	}

	go func() {
		for {
			select {
			case <-ctx.Done():
				return
			case size, ok := <-streams.Resized:
				if !ok {
					return
				}
				out.Send(ExecMessage{Size: &size})
			}
		}
	}()

	return c.receiveOutput(ctx, conn, first, streams)
}

// receiveOutput passes a command's messages on to streams, and returns its exit code.
func (c *Client) receiveOutput(ctx context.Context, conn *websocket.Conn, first ExecMessage,
	streams ExecStreams) (int, error) {
	isWaiting := false
	for {
		kind, b, err := conn.Read(ctx)
		if cause := context.Cause(ctx); err != nil && errors.Is(cause, errInputUnreadable) {
			return 0, cause
		}
		if first.OrderWith != nil && websocket.CloseStatus(err) == websocket.StatusPolicyViolation {
			return 0, BadRequestf("nothing was run, because %s has an earlier release: "+
				"upgrade it, or give a command and omit -e and -w", c.name)
		}
		if err != nil {
			return 0, fmt.Errorf("%w from %s: the connection to the command was lost: %w", ErrUnreachable, c.name, err)
		}

		if kind == websocket.MessageBinary && len(b) > 0 {
			if isWaiting { // the output of a failed start ends the wait too
				streams.ReportWait("")
				isWaiting = false
			}

			to := streams.Out
			if b[0] == 2 {
				to = streams.Err
			}
			if _, err := to.Write(b[1:]); err != nil {
				return 0, err
			}
			continue
		}

		var w ExecMessage
		switch err := json.Unmarshal(b, &w); {
		case err != nil:
			return 0, err
		case w.Error != nil:
			return 0, w.Error
		case w.Waiting != nil:
			streams.ReportWait(*w.Waiting)
			isWaiting = *w.Waiting != ""
		case w.Code != nil:
			conn.Close(websocket.StatusNormalClosure, "")
			return *w.Code, nil
		}
	}
}

// Check validates the request.
func (r ExecRequest) Check() error {
	size := 0
	for _, word := range slices.Concat(r.Command, r.Env) {
		size += len(word) + 1
	}

	for i, variable := range r.Env {
		if strings.Index(variable, "=") < 1 || strings.Contains(variable, "\x00") {
			return BadRequestf("variable number %d is invalid: expected NAME=VALUE", i+1) // its text may be a secret
		}
	}

	lacksProgram := len(r.Command) == 0 || r.Command[0] == ""
	runsServiceCommand := r.Own && len(r.Command) == 0 && !r.NoEntrypoint
	switch {
	case r.WorkingDir != "" && !path.IsAbs(r.WorkingDir):
		return BadRequestf("working directory %q: expected an absolute path, such as /app", r.WorkingDir)
	case lacksProgram && !runsServiceCommand:
		return BadRequestf("no command given: name a program, for example 'orchctl %s %s ls /'",
			strings.TrimPrefix(r.route(), "/v1/"), r.Service)
	case r.Revision != 0 && !r.Own:
		return BadRequestf("revision %d needs a new container: use 'orchctl run'", r.Revision)
	case size > maxArgumentBytes:
		return BadRequestf("the command and its variables are %d bytes long, and the limit is %d: "+
			"pass the rest on standard input", size, maxArgumentBytes)
	}
	return nil
}

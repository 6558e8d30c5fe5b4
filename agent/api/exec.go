package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/coder/websocket"
)

// ExecOrder is a command to be run in a container.
type ExecOrder struct {
	Service  string   `json:"service"`
	Number   int      `json:"number,omitempty"` // 0 is any that is healthy
	Command  []string `json:"command"`
	Terminal bool     `json:"terminal,omitempty"`
	Input    bool     `json:"input,omitempty"` // there will be some
	Size     ExecSize `json:"size,omitzero"`
	Local    bool     `json:"local,omitempty"` // it is not passed on to another node
	// Own: it runs in a container of its own, which is like the service's. That has a route of
	// its own, so that an older node refuses it and does not run it elsewhere.
	Own bool `json:"-"`
}

func (o ExecOrder) route() string {
	if o.Own {
		return "/v1/run"
	}
	return "/v1/exec"
}

// program is what may stand in a log: arguments may be secrets.
func (o ExecOrder) program() string {
	if len(o.Command) == 0 {
		return ""
	}
	return o.Command[0]
}

// ExecSize is that of a terminal, in characters.
type ExecSize struct {
	Width  uint `json:"width"`
	Height uint `json:"height"`
}

// ExecTalk is what goes on with a command: the other side of its terminal or pipes.
type ExecTalk struct {
	In       io.Reader // nil: none
	Out, Err io.Writer
	Resized  <-chan ExecSize
}

// execWord is what the sides say to each other beside bytes, as a text message.
type execWord struct {
	Order *ExecOrder `json:"order,omitempty"` // the first
	Size  *ExecSize  `json:"size,omitempty"`
	End   bool       `json:"end,omitempty"`   // of the input
	Code  *int       `json:"code,omitempty"`  // the last: how it ended
	Error *Error     `json:"error,omitempty"` // the last: it was not run
}

const (
	// execMessage is the longest message, in bytes; io.Copy sends 32 KiB.
	execMessage = 64 << 10
	// maxArguments of a command in bytes, as a kernel takes them at least.
	maxArguments = 32 << 10
)

var (
	errInputCut        = errors.New("the connection closed before the end of the input")
	errInputUnreadable = errors.New("the command was killed, because its input could not be read")
)

// exec runs a command for somebody who talks with it over a WebSocket.
func (s *Server) exec(w http.ResponseWriter, r *http.Request) { s.talk(w, r, false) }

// run is exec in a container of its own.
func (s *Server) run(w http.ResponseWriter, r *http.Request) { s.talk(w, r, true) }

func (s *Server) talk(w http.ResponseWriter, r *http.Request, own bool) {
	c, err := websocket.Accept(w, r, nil)
	if err != nil {
		return // it has been told
	}
	defer c.CloseNow()
	c.SetReadLimit(execMessage)
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	var first execWord
	if kind, b, err := c.Read(ctx); err != nil || kind != websocket.MessageText || json.Unmarshal(b, &first) != nil || first.Order == nil {
		c.Close(websocket.StatusPolicyViolation, "the first message is the order, as JSON")
		return
	}
	first.Order.Own = own
	out := &execOut{ctx: ctx, c: c}
	resized := make(chan ExecSize, 1)
	talk := ExecTalk{Out: out.stream(1), Err: out.stream(2), Resized: resized}
	in, feed := io.Pipe()
	if first.Order.Input {
		talk.In = in
	}
	heard := make(chan struct{})
	go func() { // ends with the connection
		defer close(heard)
		hearInput(ctx, c, feed, resized)
		cancel() // nobody is there any more
		// Only the client says that the input is complete. This does not undo an end that it has sent.
		feed.CloseWithError(errInputCut)
	}()
	s.log.Info("a command is run", "by", s.by(r), "service", first.Order.Service, "number", first.Order.Number, "program", first.Order.program())
	code, err := s.node.Exec(ctx, *first.Order, talk)
	last := execWord{Code: &code}
	if err != nil {
		last = execWord{}
		last.Error, _ = refusal(err)
	}
	in.Close()
	if out.say(last) == nil {
		c.Close(websocket.StatusNormalClosure, "")
	}
	c.CloseNow()
	<-heard
}

// hearInput gives a command what its person types.
func hearInput(ctx context.Context, c *websocket.Conn, feed *io.PipeWriter, resized chan ExecSize) {
	for {
		kind, b, err := c.Read(ctx)
		if err != nil {
			return
		}
		if kind == websocket.MessageBinary {
			feed.Write(b) // fails where the command has ended
			continue
		}
		var w execWord
		if json.Unmarshal(b, &w) != nil {
			return
		}
		if w.End {
			feed.Close()
		}
		if w.Size != nil {
			select {
			case <-resized: // only the newest counts
			default:
			}
			resized <- *w.Size
		}
	}
}

// execOut writes to the other side.
type execOut struct {
	ctx context.Context
	c   *websocket.Conn
}

func (o *execOut) say(w execWord) error {
	b, err := json.Marshal(w)
	if err != nil {
		return err
	}
	return o.c.Write(o.ctx, websocket.MessageText, b)
}

// stream sends bytes with the number of their stream before them; 0 is none.
func (o *execOut) stream(number byte) io.Writer {
	return writerFunc(func(b []byte) (int, error) {
		for rest := b; len(rest) > 0; {
			n := min(len(rest), execMessage/2)
			message := rest[:n]
			if number != 0 {
				message = append([]byte{number}, message...)
			}
			if err := o.c.Write(o.ctx, websocket.MessageBinary, message); err != nil {
				return len(b) - len(rest), err
			}
			rest = rest[n:]
		}
		return len(b), nil
	})
}

// sendInput sends the input, and announces its end only if all of it was read. It returns the
// error of a read; sending fails when the command has ended, which the caller learns by itself.
func (o *execOut) sendInput(in io.Reader) error {
	buffer, to := make([]byte, execMessage/2), o.stream(0)
	for {
		n, err := in.Read(buffer)
		if _, sendErr := to.Write(buffer[:n]); sendErr != nil {
			return nil
		}
		if err == io.EOF {
			o.say(execWord{End: true})
			return nil
		}
		if err != nil {
			return err
		}
	}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

// Exec runs a command in a container and returns its exit code. A reader of talk.In that has
// nothing to give when the command ends is left waiting.
func (c *Client) Exec(ctx context.Context, o ExecOrder, talk ExecTalk) (code int, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	conn, resp, err := websocket.Dial(ctx, "ws"+strings.TrimPrefix(c.base, "http")+o.route(), &websocket.DialOptions{HTTPClient: c.http})
	if err != nil {
		if resp != nil && resp.Body != nil {
			b, _ := io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
			return 0, failure(resp.StatusCode, b)
		}
		return 0, fmt.Errorf("%w of %s: %w: is orchd running there?", ErrUnreachable, c.name, err)
	}
	defer conn.CloseNow()
	conn.SetReadLimit(execMessage)
	out := &execOut{ctx: ctx, c: conn}
	o.Input = talk.In != nil
	if err := out.say(execWord{Order: &o}); err != nil {
		return 0, err
	}
	if talk.In != nil {
		go func() {
			if err := out.sendInput(talk.In); err != nil {
				cancel(fmt.Errorf("%w: %w", errInputUnreadable, err))
			}
		}()
	}
	go func() {
		for {
			select {
			case <-ctx.Done():
				return
			case size, ok := <-talk.Resized:
				if !ok {
					return
				}
				out.say(execWord{Size: &size})
			}
		}
	}()
	for {
		kind, b, err := conn.Read(ctx)
		if cause := context.Cause(ctx); err != nil && errors.Is(cause, errInputUnreadable) {
			return 0, cause
		}
		if err != nil {
			return 0, fmt.Errorf("%w of %s: the command was cut off: %w", ErrUnreachable, c.name, err)
		}
		if kind == websocket.MessageBinary && len(b) > 0 {
			to := talk.Out
			if b[0] == 2 {
				to = talk.Err
			}
			if _, err := to.Write(b[1:]); err != nil {
				return 0, err
			}
			continue
		}
		var w execWord
		switch err := json.Unmarshal(b, &w); {
		case err != nil:
			return 0, err
		case w.Error != nil:
			return 0, w.Error
		case w.Code != nil:
			conn.Close(websocket.StatusNormalClosure, "")
			return *w.Code, nil
		}
	}
}

// Check says what is wrong with an order.
func (o ExecOrder) Check() error {
	size := 0
	for _, word := range o.Command {
		size += len(word) + 1
	}
	switch {
	case len(o.Command) == 0 || o.Command[0] == "":
		return fmt.Errorf("%w: no command: name a program, for example 'orchctl %s %s -- ls /'", ErrBad, strings.TrimPrefix(o.route(), "/v1/"), o.Service)
	case size > maxArguments:
		return fmt.Errorf("%w: a command of %d bytes; at most %d: give the rest as its input", ErrBad, size, maxArguments)
	}
	return nil
}

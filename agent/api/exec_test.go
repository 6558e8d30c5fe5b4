package api

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"orch/fsm"
)

// Exec echoes its input and then prints the new terminal size. The command "wait" runs until the
// client disconnects.
func (n *fakeNode) Exec(ctx context.Context, o ExecRequest, streams ExecStreams) (int, error) {
	if err := o.Check(); err != nil {
		return 0, err
	}
	if o.Service == "nothing" {
		return 0, fmt.Errorf("%w: %q", fsm.ErrNoSuchService, o.Service)
	}
	if o.Command[0] == "wait" {
		fmt.Fprint(streams.Out, "waits")
		<-ctx.Done()
		close(n.execCanceled)
		return 137, nil
	}
	if o.Own {
		fmt.Fprint(streams.Err, "one-off: ")
	}
	fmt.Fprintf(streams.Err, "%s/%d %q %v", o.Service, o.Number, o.Command, o.Size)
	if streams.In != nil {
		io.Copy(streams.Out, streams.In)
	}
	if o.Terminal {
		fmt.Fprint(streams.Out, <-streams.Resized)
	}
	return 3, nil
}

// Large input and output, resizes and the exit code all get through.
func TestExecStreamsBothWays(t *testing.T) {
	c := serve(t, &fakeNode{Store: fsm.NewStore(), isLeader: true})
	input := strings.Repeat("0123456789abcdef", 1<<16)
	var out, errs bytes.Buffer
	resized := make(chan ExecSize, 1)
	resized <- ExecSize{132, 43}
	req := ExecRequest{Service: "acts", Number: 2, Command: []string{"cat", "-"}, Terminal: true, Size: ExecSize{80, 24}}
	code, err := c.Exec(t.Context(), req, ExecStreams{In: strings.NewReader(input), Out: &out, Err: &errs, Resized: resized})
	if err != nil || code != 3 || out.String() != input+"{132 43}" || errs.String() != `acts/2 ["cat" "-"] {80 24}` {
		t.Errorf("code %d, %v; %d bytes echoed; stderr = %s", code, err, out.Len(), &errs)
	}
	errs.Reset()
	if _, err := c.Exec(t.Context(), ExecRequest{Service: "acts", Command: []string{"ls"}, Own: true}, ExecStreams{Out: &out, Err: &errs}); err != nil || errs.String() != `one-off: acts/0 ["ls"] {0 0}` {
		t.Errorf("one-off container: %v; stderr = %s", err, &errs)
	}
	for want, o := range map[string]ExecRequest{
		"no_such_service": {Service: "nothing", Command: []string{"ls"}},
		"bad_request":     {Service: "acts"},
	} {
		var refused *Error
		if _, err := c.Exec(t.Context(), o, ExecStreams{Out: io.Discard, Err: io.Discard}); !errors.As(err, &refused) || refused.Code != want {
			t.Errorf("%+v: %v, want %s", o, err, want)
		}
	}
}

func TestExecIsCanceledWhenClientDisconnects(t *testing.T) {
	n := &fakeNode{Store: fsm.NewStore(), isLeader: true, execCanceled: make(chan struct{})}
	c := serve(t, n)
	ctx, disconnect := context.WithCancel(t.Context())
	onOutput := writerFunc(func(b []byte) (int, error) { disconnect(); return len(b), nil })
	if _, err := c.Exec(ctx, ExecRequest{Service: "acts", Command: []string{"wait"}}, ExecStreams{Out: onOutput, Err: io.Discard}); err == nil {
		t.Error("Exec succeeded, want an error after the disconnect")
	}
	select {
	case <-n.execCanceled:
	case <-time.After(20 * time.Second):
		t.Error("the command still runs after the client has disconnected")
	}
}

package api

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"orch/fsm"
)

// inputRecorder is a node whose command reads all of its input and reports how that ended. With
// next it forwards the command, as a node does that lacks the container.
type inputRecorder struct {
	*fakeNode
	next  *Client
	ended chan error
}

func (r inputRecorder) Exec(ctx context.Context, o ExecRequest, streams ExecStreams) (int, error) {
	if r.next != nil {
		return r.next.Exec(ctx, o, streams)
	}
	_, err := io.Copy(io.Discard, io.TeeReader(streams.In, ignoreErrors(streams.Out)))
	r.ended <- err
	return 0, nil
}

func ignoreErrors(w io.Writer) io.Writer {
	return writeFunc(func(b []byte) (int, error) { w.Write(b); return len(b), nil })
}

func TestOnlyCompleteInputEndsWithEOF(t *testing.T) {
	ended := make(chan error, 1)
	direct := serve(t, inputRecorder{fakeNode: &fakeNode{Store: fsm.NewStore(), isLeader: true}, ended: ended})
	forwarding := serve(t, inputRecorder{fakeNode: &fakeNode{Store: fsm.NewStore(), isLeader: true}, next: direct})
	req := ExecRequest{Service: "db", Command: []string{"cat"}, Own: true}
	for name, c := range map[string]*Client{"direct": direct, "through another node": forwarding} {
		_, err := c.Exec(t.Context(), req, ExecStreams{In: strings.NewReader("all"), Out: io.Discard})
		if got := <-ended; err != nil || got != nil {
			t.Errorf("%s, complete input: the client got %v and the command %v, want no errors", name, err, got)
		}

		// The echo of the first part shows that the command runs.
		for _, fault := range []string{"connection", "read"} {
			ctx, disconnect := context.WithCancel(t.Context())
			rest, feed := io.Pipe()
			fail := writeFunc(func(b []byte) (int, error) {
				if fault == "connection" {
					disconnect()
				} else {
					feed.CloseWithError(iotest.ErrTimeout)
				}
				return len(b), nil
			})
			_, err := c.Exec(ctx, req, ExecStreams{In: io.MultiReader(strings.NewReader("part"), rest), Out: fail})
			if got := <-ended; got == nil {
				t.Errorf("%s, %s failure: the command saw the end of its input, want an error", name, fault)
			}
			if err == nil || fault == "read" && !errors.Is(err, iotest.ErrTimeout) {
				t.Errorf("%s, %s failure: the client got %v, want that failure", name, fault, err)
			}
			disconnect()
			feed.Close()
		}
	}
}

package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

// Large input and output, resizes and the exit code all get through.
func TestExecStreamsBothWays(t *testing.T) {
	c := serve(t, &fakeNode{Store: fsm.NewStore(), isLeader: true})
	input := strings.Repeat("0123456789abcdef", 1<<16)
	var out, errs bytes.Buffer
	resized := make(chan api.ExecSize, 1)
	resized <- api.ExecSize{Width: 132, Height: 43}
	req := api.ExecRequest{Service: "acts", Number: 2, Command: []string{"cat", "-"}, Terminal: true, Size: api.ExecSize{Width: 80, Height: 24}}
	code, err := c.Exec(t.Context(), req, api.ExecStreams{In: strings.NewReader(input), Out: &out, Err: &errs, Resized: resized})
	if err != nil || code != 3 || out.String() != input+"{132 43}" || errs.String() != `acts/2 ["cat" "-"] {80 24}` {
		t.Errorf("code %d, %v; %d bytes echoed; stderr = %s", code, err, out.Len(), &errs)
	}
	errs.Reset()
	if _, err := c.Exec(t.Context(), api.ExecRequest{Service: "acts", Command: []string{"ls"}, Own: true}, api.ExecStreams{Out: &out, Err: &errs}); err != nil || errs.String() != `one-off: acts/0 ["ls"] {0 0}` {
		t.Errorf("one-off container: %v; stderr = %s", err, &errs)
	}
	for want, o := range map[string]api.ExecRequest{
		"no_such_service": {Service: "nothing", Command: []string{"ls"}},
		"bad_request":     {Service: "acts"},
	} {
		var refused *api.Error
		if _, err := c.Exec(t.Context(), o, api.ExecStreams{Out: io.Discard, Err: io.Discard}); !errors.As(err, &refused) || refused.Code != want {
			t.Errorf("%+v: %v, want %s", o, err, want)
		}
	}
}

func TestExecIsCanceledWhenClientDisconnects(t *testing.T) {
	n := &fakeNode{Store: fsm.NewStore(), isLeader: true, execCanceled: make(chan struct{})}
	c := serve(t, n)
	ctx, disconnect := context.WithCancel(t.Context())
	onOutput := writeFunc(func(b []byte) (int, error) { disconnect(); return len(b), nil })
	if _, err := c.Exec(ctx, api.ExecRequest{Service: "acts", Command: []string{"wait"}}, api.ExecStreams{Out: onOutput, Err: io.Discard}); err == nil {
		t.Error("Exec succeeded, want an error after the disconnect")
	}
	select {
	case <-n.execCanceled:
	case <-time.After(20 * time.Second):
		t.Error("the command still runs after the client has disconnected")
	}
}

func TestExecReportsWaitsOnlyIfAsked(t *testing.T) {
	c := serve(t, &fakeNode{Store: fsm.NewStore(), isLeader: true})
	req := api.ExecRequest{Service: "acts", Command: []string{"slow"}}

	var out bytes.Buffer
	streams := api.ExecStreams{Out: &out, Err: &out}
	if _, err := c.Exec(t.Context(), req, streams); err != nil || out.String() != "reports: false" {
		t.Errorf("output = %q, %v; want no reports", &out, err)
	}

	const want = "[pulling][]reports: true"
	streams.OnWait = func(text string) { fmt.Fprintf(&out, "[%s]", text) }
	if _, err := c.Exec(t.Context(), req, streams); err != nil || !strings.HasSuffix(out.String(), want) {
		t.Errorf("output = %q, %v; want it to end with %q", &out, err, want)
	}
}

// viewNode serves a state that a test has edited.
type viewNode struct {
	*fakeNode
	view *fsm.State
}

func (n viewNode) View() *fsm.State { return n.view }

func TestRunChecksItsRevision(t *testing.T) {
	put := func(digest string) fsm.PutService {
		spec := appspec.Spec{Name: "shop-web", Project: "shop", Image: "web:" + digest, Private: true}
		return fsm.PutService{Spec: spec.WithDefaults(), Digest: digest}
	}
	loseImage := func(v *fsm.State) { v.Images[0].Copies = []fsm.ImageCopy{{Node: "n1"}} }
	rollingBack := func(v *fsm.State) {
		v.Histories = []fsm.ProjectHistory{{Project: "shop", Deployments: []fsm.Deployment{{Number: 1}},
			Rollback: fsm.DataRollback{Phase: fsm.RollbackSaving}}}
	}
	for name, tt := range map[string]struct {
		edit     func(*fsm.State)
		own      bool
		revision uint64
		want     string
	}{
		"earlier":           {nil, true, 1, "one-off: revision 1 of shop-web"},
		"newest":            {nil, true, 2, "one-off: revision 2 of shop-web"},
		"not kept":          {nil, true, 3, "no earlier revision 3"},
		"exec":              {nil, false, 1, "needs a new container"},
		"below its level":   {func(v *fsm.State) { v.Level = 18 }, true, 1, "need state level 19"},
		"image lost":        {loseImage, true, 1, "no node has image web:a"},
		"being removed":     {func(v *fsm.State) { v.Services[0].Removing = true }, true, 1, "being deleted"},
		"run in a rollback": {rollingBack, true, 0, "is being rolled back"},
		"exec in one":       {rollingBack, false, 0, "shop-web/0"},
	} {
		v := fsm.NewStore().View()
		for _, c := range []fsm.Command{fsm.InitCluster{ClusterID: "c", Level: fsm.NewestLevel}, put("a"), put("b")} {
			var err error
			if v, _, err = fsm.Apply(v, v.Applied+1, 1, 1, c); err != nil {
				t.Fatal(err)
			}
		}
		if tt.edit != nil {
			tt.edit(v)
		}
		c := serve(t, viewNode{&fakeNode{Store: fsm.NewStore(), isLeader: true}, v})
		var out bytes.Buffer
		o := api.ExecRequest{Service: "shop-web", Command: []string{"ls"}, Own: tt.own, Revision: tt.revision}
		_, err := c.Exec(t.Context(), o, api.ExecStreams{Out: &out, Err: &out})
		if got := fmt.Sprint(&out, err); !strings.Contains(got, tt.want) {
			t.Errorf("%s: got %s, want %s", name, got, tt.want)
		}
	}
}

// inputRecorder is a node whose command reads all of its input and reports how that ended. With
// next it forwards the command, as a node does that lacks the container.
type inputRecorder struct {
	*fakeNode
	next  *api.Client
	ended chan error
}

func (r inputRecorder) Exec(ctx context.Context, o api.ExecRequest, streams api.ExecStreams) (int, error) {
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
	req := api.ExecRequest{Service: "db", Command: []string{"cat"}, Own: true}
	for name, c := range map[string]*api.Client{"direct": direct, "through another node": forwarding} {
		_, err := c.Exec(t.Context(), req, api.ExecStreams{In: strings.NewReader("all"), Out: io.Discard})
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
			_, err := c.Exec(ctx, req, api.ExecStreams{In: io.MultiReader(strings.NewReader("part"), rest), Out: fail})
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

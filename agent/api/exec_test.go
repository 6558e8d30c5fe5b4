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
	"orch/fsm/appspec"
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
	if o.Revision != 0 {
		fmt.Fprintf(streams.Err, "revision %d of ", o.Revision)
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
	onOutput := writeFunc(func(b []byte) (int, error) { disconnect(); return len(b), nil })
	if _, err := c.Exec(ctx, ExecRequest{Service: "acts", Command: []string{"wait"}}, ExecStreams{Out: onOutput, Err: io.Discard}); err == nil {
		t.Error("Exec succeeded, want an error after the disconnect")
	}
	select {
	case <-n.execCanceled:
	case <-time.After(20 * time.Second):
		t.Error("the command still runs after the client has disconnected")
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
		o := ExecRequest{Service: "shop-web", Command: []string{"ls"}, Own: tt.own, Revision: tt.revision}
		_, err := c.Exec(t.Context(), o, ExecStreams{Out: &out, Err: &out})
		if got := fmt.Sprint(&out, err); !strings.Contains(got, tt.want) {
			t.Errorf("%s: got %s, want %s", name, got, tt.want)
		}
	}
}

package container_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"
	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"orch/agent/api"
	"orch/cmd/orchctl/app/container"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/root/clitest"
)

func TestExecForwardsInputTerminalAndExitCode(t *testing.T) {
	clitest.ServeActs(t)
	out, err := clitest.Run(t, "exec", "acts/2", "--", "ls", "-la")
	if code := (cli.ExitError{}); !errors.As(err, &code) || code.Code != 7 || out != `acts/2 ["ls" "-la" ""] false 0x0` {
		t.Errorf("exec: error = %v, output = %s; want exit code 7 and the arguments", err, out)
	}
	if out, _ := clitest.Run(t, "run", "acts", "--", "ls"); !strings.HasPrefix(out, `one-off: acts/0 ["ls"`) {
		t.Errorf("run printed %s, want a one-off container", out)
	}
	if _, err := clitest.Run(t, "exec", "acts/x", "ls"); err == nil || !strings.Contains(err.Error(), "acts/2") {
		t.Errorf("exec acts/x: %v, want an example", err)
	}
}

func TestExecGetsATerminalOnlyIfInputAndOutputAreOne(t *testing.T) {
	var got api.ExecRequest
	clitest.ServeActs(t).ExecHook = func(r api.ExecRequest, _ api.ExecStreams) int {
		got = r
		return 0
	}

	user := clitest.OpenPseudoTerminal(t)
	if err := unix.IoctlSetWinsize(int(user.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: 43, Col: 132}); err != nil {
		t.Fatal(err)
	}

	terminal := os.Stdin
	for _, tt := range []struct {
		args string
		in   io.Reader
		out  io.Writer
		want bool
	}{
		{"exec acts sh", terminal, terminal, true},
		{"run -it acts -- sh", terminal, terminal, true},
		{"exec -T acts sh", terminal, terminal, false},
		{"exec -it acts sh", terminal, io.Discard, false},
		{"exec -it acts sh", strings.NewReader(""), terminal, false},
	} {
		root := clitest.Tree(tt.out, io.Discard)
		root.SetArgs(strings.Fields(tt.args))
		root.SetIn(tt.in)
		err := root.ExecuteContext(t.Context())

		hasSize := got.Size == api.ExecSize{Width: 132, Height: 43}
		if err != nil || !got.Input || got.Terminal != tt.want || hasSize != tt.want {
			t.Errorf("%s from %T to %T: %+v, %v; want input, and terminal = %t", tt.args, tt.in, tt.out, got, err, tt.want)
		}
	}
}

func TestInterruptedExecDoesNotBlameTheNode(t *testing.T) {
	clitest.ServeActs(t)
	ctx, interrupt := context.WithCancel(t.Context())
	interrupt()
	// Without -p '', the interrupt comes while the project is looked up.
	for flag, want := range map[string]string{"--project=": "interrupted before psql had finished", "-y": "interrupted; nothing was done"} {
		if err := clitest.Execute(ctx, []string{"exec", flag, "acts", "--", "psql"}, io.Discard, io.Discard); err == nil || err.Error() != want {
			t.Errorf("error = %v, want %q", err, want)
		}
	}
}

func TestInterruptedRunSaysWhereItsFilesAre(t *testing.T) {
	clitest.ServeActs(t)
	ctx, interrupt := context.WithCancel(t.Context())
	interrupt()

	for flag, want := range map[string]bool{"--rm": true, "--discard-files": false} {
		err := clitest.Execute(ctx, []string{"run", "--project=", flag, "acts", "psql"}, io.Discard, io.Discard)
		if err == nil || strings.Contains(err.Error(), "'orchctl events acts'") != want {
			t.Errorf("%s: error = %v; want the hint = %t", flag, err, want)
		}
	}
}

// slowNode takes its time for each step of a command, which then runs for a minute without output.
type slowNode struct {
	acceptDelay time.Duration
	waits       []string // each lasts for 2.5 s
	output      string
}

func (n slowNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	time.Sleep(n.acceptDelay)
	c, err := websocket.Accept(w, r, nil)
	if err != nil {
		return
	}
	defer c.Close(websocket.StatusNormalClosure, "")

	out := api.NewExecWriter(r.Context(), c)
	for _, text := range n.waits {
		out.Send(api.ExecMessage{Waiting: &text})
		time.Sleep(2500 * time.Millisecond)
	}
	io.WriteString(out.Stream(1), n.output)

	time.Sleep(time.Minute)
	out.Send(api.ExecMessage{Code: new(0)})
}

func TestExecSaysWhatItsStartWaitsFor(t *testing.T) {
	for name, tt := range map[string]struct {
		node    slowNode
		onePipe bool
		want    string
	}{
		"a fast start":    {node: slowNode{waits: []string{"pulling", ""}}},
		"a slow start":    {node: slowNode{waits: []string{"pulling", "creating", ""}}, want: "waiting: creating\n"},
		"with 2>&1":       {node: slowNode{waits: []string{"pulling", "creating", ""}}, onePipe: true},
		"a failed start":  {node: slowNode{waits: []string{"creating"}, output: "not found"}},
		"a node of 1.0.0": {},
		"a slow node": {node: slowNode{acceptDelay: 4500 * time.Millisecond},
			want: "waiting: the node at n1:7480 has not responded yet\n"},
	} {
		synctest.Test(t, func(t *testing.T) {
			transport := httptest.NewTestServer(t, tt.node).Client().Transport.(*http.Transport)
			cmd := &cobra.Command{}
			cmd.SetContext(t.Context())
			cmd.SetIn(strings.NewReader(""))

			var stderr strings.Builder
			session := &cli.Session{Stdout: io.Discard, Stderr: &stderr, OnePipe: tt.onePipe}
			_, err := container.Interact(cmd, session, api.NewClient("n1:7480", transport), api.ExecRequest{})
			if err != nil || stderr.String() != tt.want {
				t.Errorf("%s: stderr = %q, %v; want %q", name, &stderr, err, tt.want)
			}
		})
	}
}

package await_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

// rolloutCommands each give the service web of serveUpdatedWeb its third revision.
var rolloutCommands = []string{
	"apply -f web.yaml --yes", "rollback web", "rollback -p shop --yes", "restart web", "env set A=1 --service web",
}

// serveUpdatedWeb serves a project whose only service has two good revisions, and writes the file of a third.
func serveUpdatedWeb(t *testing.T) *clitest.VolumeCluster {
	c := clitest.NewVolumeCluster(t)
	c.Key = make([]byte, 32)
	write := func(version int) {
		clitest.WriteTestFile(t, "web.yaml", fmt.Sprintf("{name: web, project: shop, image: 'web:%d'}", version))
	}

	for version := 1; version <= 2; version++ {
		write(version)
		clitest.MustRun(t, "apply", "-f", "web.yaml", "--yes")
		c.EndRollouts(fsm.Good, "web")
	}
	write(3)
	return c
}

// duringWait calls f once a command has polled twice for the third revision, and so has seen it unfinished.
func duringWait(c *clitest.VolumeCluster, f func()) {
	var polls atomic.Int32
	f = sync.OnceFunc(f)
	clitest.InterceptRequests(c.T, func(_ http.ResponseWriter, r *http.Request) bool {
		isPoll := strings.HasSuffix(r.URL.Path, "/revisions") && clitest.NewestOf(c.FakeLeader, "web").Number == 3
		if isPoll && polls.Add(1) > 2 {
			f()
		}
		return false
	})
}

// lastLine runs a command as it is typed, and returns the last line that its user sees.
func lastLine(ctx context.Context, command string) (string, error) {
	var out bytes.Buffer
	err := clitest.ExecuteAsTyped(ctx, strings.Fields(command), &out, &out)
	if err != nil {
		fmt.Fprintln(&out, err)
	}
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	return lines[len(lines)-1], err
}

func wantLastLine(ctx context.Context, t *testing.T, command string, wantError bool, anyOf ...string) {
	t.Helper()
	line, err := lastLine(ctx, command)
	for _, want := range anyOf {
		if strings.Contains(line, want) && (err != nil) == wantError {
			return
		}
	}
	t.Errorf("last line = %q, error = %v; want one of %q, and an error: %t", line, err, anyOf, wantError)
}

func TestCommandsWaitForTheirRolloutsByDefault(t *testing.T) {
	for _, command := range rolloutCommands {
		t.Run(command+" succeeds", func(t *testing.T) {
			c := serveUpdatedWeb(t)
			duringWait(c, func() { c.EndRollouts(fsm.Good, "web") })
			wantLastLine(t.Context(), t, command, false, "is live", "revision 3 finished", "shop is rolled back")
		})

		t.Run(command+" fails", func(t *testing.T) {
			c := serveUpdatedWeb(t)
			duringWait(c, func() { c.EndRollouts(fsm.Failed, "web") })
			wantLastLine(t.Context(), t, command, true, "has not succeeded")
		})

		t.Run(command+" is interrupted", func(t *testing.T) {
			ctx, interrupt := context.WithCancelCause(t.Context())
			defer interrupt(nil)
			duringWait(serveUpdatedWeb(t), func() { interrupt(cli.ErrInterrupted) })
			wantLastLine(ctx, t, command, true, "the operation continues in the cluster")
		})

		t.Run(command+" does not wait", func(t *testing.T) {
			serveUpdatedWeb(t)
			wantLastLine(t.Context(), t, command+" --wait 0", false, "nothing is known yet")
		})

		t.Run(command+" prints only JSON", func(t *testing.T) {
			c := serveUpdatedWeb(t)
			duringWait(c, func() { c.EndRollouts(fsm.Good, "web") })

			var stdout, stderr bytes.Buffer
			err := clitest.ExecuteAsTyped(t.Context(), strings.Fields(command+" -o json"), &stdout, &stderr)
			if err != nil || !json.Valid(stdout.Bytes()) {
				t.Errorf("error = %v, stdout = %q; want one JSON value", err, &stdout)
			}
		})
	}
}

func TestCommandsDoNotWaitForAStoppedService(t *testing.T) {
	for _, command := range []string{"apply -f web.yaml --yes", "rollback web"} {
		t.Run(command, func(t *testing.T) {
			serveUpdatedWeb(t).Commit(fsm.StopService{Service: "web", Stopped: true})
			wantLastLine(t.Context(), t, command, false, "it is stopped")
		})
	}
}

func TestUnchangedApplyFailsAfterAFailedRollout(t *testing.T) {
	c := serveUpdatedWeb(t)
	clitest.MustRun(t, "apply", "-f", "web.yaml", "--yes")
	c.EndRollouts(fsm.Failed, "web")
	wantLastLine(t.Context(), t, "apply -f web.yaml", true, "the rollout of web has not succeeded")
}

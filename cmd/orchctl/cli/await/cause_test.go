package await_test

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

// failUpdate applies a second revision of web to a cluster that reports a level. Each step runs before another poll.
// It returns stderr and the error. The node has output only for queries that ask it to mask secrets.
func failUpdate(t *testing.T, level int, steps ...func(*clitest.VolumeCluster)) (string, error) {
	t.Helper()
	c := clitest.ServeShop(t)
	c.Mu.Lock()
	c.ClusterStatus.Upgrade.Level = level
	c.Mu.Unlock()
	c.Start("web", 1, "n1")
	c.Commit(fsm.SetStatus{Row: c.Row("web", 1).Row(), Status: true},
		fsm.EndRollout{Service: "web", Revision: 1, Outcome: fsm.Good})
	clitest.WriteTestFile(t, "web.yaml", "name: web\nimage: web:2\nhosts: [shop.test]\n")
	remaining := make(chan func(*clitest.VolumeCluster), len(steps))
	for _, step := range steps {
		remaining <- step
	}
	clitest.InterceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		q := r.URL.Query()
		switch sv, _ := c.View().Service("web"); {
		case r.URL.Path == "/v1/overview" && sv.Newest().Number == 2 && len(remaining) > 0:
			(<-remaining)(c)
		case r.URL.Path == "/v1/last-words" && q.Get("redact") == "1":
			json.NewEncoder(w).Encode([]api.CrashLog{
				{Service: "web", Number: 2, Generation: 1, Ended: time.Now(), Text: "\x1b[2JNo module named x\n"},
				{Service: "web", Number: 2, Generation: 1, Ended: time.Unix(0, 0), Text: "an earlier crash\n"}})
			return true
		case r.URL.Path == "/v1/logs" && q.Get("redact") == "1" && q.Get("before") == "1":
			io.WriteString(w, "web/before | no such column\n")
			return true
		}
		return false
	})
	_, stderr, err := clitest.RunWithStreams(t, "apply -f web.yaml --yes --wait 1m")
	return stderr, err
}

func failWeb(reason string) func(*clitest.VolumeCluster) {
	return func(c *clitest.VolumeCluster) {
		c.Commit(fsm.RollBack{Service: "web", Left: 2, To: 1, Failed: true, By: "orchd", Reason: reason})
	}
}

func startNewWeb(c *clitest.VolumeCluster) { c.Start("web", 2, "n1") }

func crashNewWeb(c *clitest.VolumeCluster) {
	c.Commit(fsm.Observe{Node: "n1", Service: "web", Number: 2, Generation: 1, Phase: fsm.Stopped,
		Reason: "exit code 1"})
}

func TestWaitShowsTheOutputOfACrashOnce(t *testing.T) {
	stderr, err := failUpdate(t, fsm.NewestLevel, startNewWeb, crashNewWeb, crashNewWeb, failWeb("exit code 1"))
	clitest.WantError(t, err, "revision 2 failed: exit code 1")
	const want = "service web: the last output of revision 2:\n  web/2 | No module named x\n"
	if strings.Count(stderr, want) != 1 || strings.Count(stderr, " | ") != 1 {
		t.Errorf("stderr = %q, want no other output than %q", stderr, want)
	}
}

func TestWaitShowsNoOutputThatANodeCannotMask(t *testing.T) {
	stderr, err := failUpdate(t, fsm.ProjectLevel-1, startNewWeb, crashNewWeb, failWeb("exit code 1"))
	clitest.WantError(t, err, "revision 2 failed: exit code 1")
	if strings.Contains(stderr, " | ") {
		t.Errorf("stderr = %q, want no output of a container", stderr)
	}
}

func TestWaitShowsTheOutputOfAFailedBeforeOnce(t *testing.T) {
	failBefore := func(c *clitest.VolumeCluster) {
		c.Commit(fsm.BeginTask{Service: "web", Build: 2, Node: "n1"},
			fsm.EndTask{Service: "web", Build: 2, Attempt: 1, Node: "n1"})
	}
	stderr, err := failUpdate(t, fsm.NewestLevel, failBefore,
		failWeb("the before command failed: exit code 3: no such column"))
	clitest.WantError(t, err, "revision 2 failed: the before command failed: exit code 3 the update of web has failed")
	if strings.Count(stderr, "  web/before | no such column\n") != 1 {
		t.Errorf("stderr = %q, want the command's output once", stderr)
	}
}

func TestWaitDoesNotBlameABeforeCommandThatHasNotFailed(t *testing.T) {
	stderr, err := failUpdate(t, fsm.NewestLevel, failWeb("no node has room"))
	clitest.WantError(t, err, "revision 2 failed: no node has room")
	if strings.Contains(stderr, " | ") {
		t.Errorf("stderr = %q, want no output of a command", stderr)
	}
}

func TestWaitShowsTheHealthHostToAdd(t *testing.T) {
	reject := func(c *clitest.VolumeCluster) {
		c.Commit(fsm.SetStatus{Row: c.Row("web", 2).Row(), Code: "host-rejected", Reason: "400 for Host 10.1.1.1:80"})
	}
	stderr, _ := failUpdate(t, fsm.NewestLevel, startNewWeb, reject, reject, failWeb("not healthy"))
	for _, want := range []string{"400 for Host 10.1.1.1:80", "under x-orch", "health: {host: shop.test}\n"} {
		if strings.Count(stderr, want) != 1 || strings.Contains(stderr, " | ") {
			t.Errorf("stderr = %q, want %q once, and no output of a container", stderr, want)
		}
	}
}

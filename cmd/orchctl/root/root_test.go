package root_test

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/cmd/orchctl/root/clitest"
)

// TestCommonCommands runs the everyday commands over a real socket.
func TestCommonCommands(t *testing.T) {
	l := clitest.ServeFakeLeader(t)
	if err := os.WriteFile("acts.yaml", []byte("name: acts\nimage: acts:1\n---\nname: web\nimage: web:1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		args string
		want []string
	}{
		{"init", []string{"Created cluster c1", "orchctl join 127.0.0.1:7480"}},
		{"join 127.0.0.1:7480", []string{"Joined cluster c1, which has 2 nodes", "orchctl node ls"}},
		{"ps", []string{"CONTAINER", "no containers", "orchctl apply -f"}},
		{"apply -f acts.yaml", []string{"service acts applied", "service web applied", "nothing is known yet"}},
		{"scale acts 5", []string{"service acts is set to 5 replicas"}},
		{"scale acts auto", []string{"service acts is autoscaled"}},
		{"nodes",
			[]string{"NODE   ADDR       PROXY         ROLE     STATUS   APPLIED   VERSION", "n1     10.0.0.1   10.0.0.1:80   leader   alive    4         v9"}},
		{"status",
			[]string{"Cluster   c1", "n1 (term 3, commit index", "IMPAIRED", "engine: no answer", "none is started here", "needs attention", "relaunch acts/1   3s       exit code 1"}},
		{"events", []string{"cluster-created", "service-added     acts", "scale-manual      acts      -      5 containers"}},
		{"events --since 4 -o json", []string{`"kind":"scale-by-hand"`}},
		{"logs acts --tail 7", []string{"acts/1 | tail 7"}},
		{"logs acts --tail 7 -o json", []string{`"number":1`, `"line":"tail 7"`}},
		{"logs acts --previous", []string{"acts/4 | a\tb\nacts/4 | last\n", "acts/4 generation 2 exited on n1", "exit code 3"}},
		{"logs acts --previous -o json", []string{`"how": "exit code 3"`}},
		{"logs web --previous", []string{"no node has a crash log for web"}},
		{"transfer n2", []string{"the leader is now n2"}},
		{"delete web", []string{"service web is draining"}},
		{"version", []string{"orchctl ", "orchd v9 (node n1)"}},
		{"version -o json", []string{`"orchd": "v9"`}},
		{"completion bash", []string{"__start_orchctl"}},
	} {
		out := clitest.MustRun(t, strings.Fields(c.args)...)
		for _, want := range c.want {
			if !strings.Contains(out, want) {
				t.Errorf("orchctl %s: no %q in\n%s", c.args, want, out)
			}
		}
	}
	v := l.View()
	if _, ok := v.Service("web"); ok || len(v.Services) != 1 || v.Services[0].Manual != 0 || v.Services[0].Spec.Scale.Max != 10 {
		t.Errorf("services = %+v, want only acts, with autoscaling", v.Services)
	}
	var s api.Status
	if err := json.Unmarshal([]byte(clitest.MustRun(t, "status", "-o", "json")), &s); err != nil || s.Leader != "n2" || len(s.Pending) != 1 {
		t.Errorf("status = %+v, %v; want leader n2 and one pending action", s, err)
	}
}

func TestErrorsIncludeAdvice(t *testing.T) {
	clitest.ServeFakeLeader(t)
	if err := os.WriteFile("wrong.yaml", []byte("name: acts\nimgae: x\nscale: {min: none}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		args string
		want []string
	}{
		{"scale acts 3", []string{`"acts"`, "orchctl apply -f"}},
		{"delete acts", []string{`"acts"`, "orchctl ls"}},
		{"logs acts", []string{`"acts"`, "orchctl ls"}},
		{"logs none --previous", []string{`"none"`, "orchctl ls"}},
		{"logs acts --previous -f", []string{"--previous", "cannot be combined with -f"}},
		{"logs acts --since -5m", []string{`--since "-5m"`, "a positive duration (10m"}},
		{"leave", []string{"not in a cluster"}},
		{"apply -f wrong.yaml", []string{`wrong.yaml:2: imgae: unknown key; did you mean "image"?`, `wrong.yaml:3: scale.min: expected an integer, got "none"`}},
		{"--addr localhost ps", []string{"HOST:PORT", "127.0.0.1:7480"}},
	} {
		_, err := clitest.Run(t, strings.Fields(c.args)...)
		if err == nil {
			t.Errorf("orchctl %s succeeded, want an error", c.args)
			continue
		}
		for _, want := range c.want {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("orchctl %s: no %q in %q", c.args, want, err)
			}
		}
	}
}

// The node gives up on finding a leader and explains that, without waiting for orchctl's timeout.
func TestWriteWithoutLeaderFailsBeforeTimeout(t *testing.T) {
	l := clitest.ServeFakeLeader(t)
	l.Mu.Lock()
	l.IsLeader, l.LeaderName = false, ""
	l.Mu.Unlock()
	_, err := clitest.Run(t, "scale", "acts", "3", "--timeout", "1h")
	if err == nil || !strings.HasPrefix(err.Error(), "no leader was found") || !strings.Contains(err.Error(), "nothing was changed") {
		t.Errorf("error = %v, want no leader and no change", err)
	}
	if out := clitest.MustRun(t, "status"); !strings.Contains(out, "no leader: requests are served") {
		t.Errorf("status:\n%s", out)
	}
}

func TestEveryCommandHasAnExample(t *testing.T) {
	for _, name := range []string{"init", "join", "ps", "nodes", "status", "apply", "history", "rollback", "restart", "drain", "undrain", "delete", "scale", "events", "logs", "transfer", "leave", "remove", "recover", "version"} {
		if out := clitest.MustRun(t, name, "--help"); !strings.Contains(out, "Examples:\n  orchctl "+name) {
			t.Errorf("%s --help:\n%s", name, out)
		}
	}
}

func TestDurationFlagsAcceptDays(t *testing.T) {
	clitest.ServeShop(t)
	clitest.WantOutput(t, "grant --help", "(default 90d)")
	clitest.MustRun(t, "ls", "--timeout", "2d")
	clitest.WantRejected(t, "drain n2 --deadline 400d", "invalid deadline 400d")
}

func TestInvalidArgumentsAreRejected(t *testing.T) {
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{"ps", "-o", "xml"}, "expected table, wide or json"},
		{[]string{"scale", "acts", "many"}, "auto"},
		{[]string{"scale", "acts", "0"}, "auto"},
		{[]string{"scale", "acts"}, "2 arg(s), received 1\nUsage: orchctl scale SERVICE N|auto"},
		{[]string{"node", "drain"}, "Usage: orchctl node drain NODE"},
		{[]string{"apply"}, "name a file with -f\nUsage: orchctl apply [-f FILE]"},
		{[]string{"apply", "web.yaml"}, "orchctl apply -f web.yaml"},
		{[]string{"ps", "--all"}, "Usage: orchctl ps"},
		{[]string{"logs", "acts/1", "--number", "2"}, "--number 2 contradicts acts/1"},
		{[]string{"apply", "-f", "none.yaml"}, "none.yaml"},
		{[]string{"dance"}, "unknown command"},
		{[]string{"--addr", "/nowhere/s", "ps"}, "is orchd running there?"},
		{[]string{"--addr", "127.0.0.1:1", "ps"}, "orchctl login"},
	} {
		if _, err := clitest.Run(t, c.args...); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v: %v, want %q", c.args, err, c.want)
		}
	}
}

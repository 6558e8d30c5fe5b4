package apply_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

func serveActsAtNewestLevel(t *testing.T) *clitest.FakeLeader {
	t.Helper()
	l := clitest.ServeActs(t)
	if _, err := l.ProposeHere(t.Context(), fsm.SetLevel{Level: fsm.NewestLevel, Seen: 1 << 20}); err != nil {
		t.Fatal(err)
	}
	return l
}

func TestDryRunRejectsWhatApplyRejects(t *testing.T) {
	l := serveActsAtNewestLevel(t)
	const two = "name: a\nimage: x\n%s\n---\nname: b\nimage: x\n%s\n"
	const volume = "private: true\nvolumes: [{name: data, target: /data, scope: %s}]"
	for want, file := range map[string]string{
		"as JSON, and the limit is 65536": "name: a\nimage: x\nprivate: true\nenv: {BIG: " + strings.Repeat("x", fsm.MaxCommand) + "}\n",
		"/shop":                           fmt.Sprintf(two, "routes: [/shop]", "routes: [/shop]"),
		"5432":                            fmt.Sprintf(two, "protocol: tcp\npublic_port: 5432", "protocol: tcp\npublic_port: 5432"),
		"scope":                           fmt.Sprintf(two, fmt.Sprintf(volume, "cluster"), fmt.Sprintf(volume, "node")),
	} {
		clitest.WriteTestFile(t, "refused.yaml", file)
		for _, flag := range []string{"--dry-run", "--yes"} {
			if _, err := clitest.Run(t, "apply", "-f", "refused.yaml", flag); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("apply %s: error = %v, want one with %q", flag, err, want)
			}
		}
		if n := len(l.View().Services); n != 1 {
			t.Fatalf("%d services after the error about %q, want no new one", n, want)
		}
	}
}

func TestVariablesWithTheSameLongPrefixAreDistinct(t *testing.T) {
	l := serveActsAtNewestLevel(t)
	for _, prefix := range []string{"STORAGE_BACKEND_PRIMARY_CONNECTION_POOL_SIZE", strings.Repeat("X", 300)} {
		env := fmt.Sprintf("{%s_MIN: '1', %[1]s_MAX: '9'}", prefix)
		for _, file := range []string{"name: app\nimage: x\nprivate: true\nenv: " + env, "services: {app: {image: x, environment: " + env + "}}"} {
			clitest.WriteTestFile(t, "long.yaml", file)
			clitest.MustRun(t, "apply", "-f", "long.yaml", "--yes", "--adopt")
			if sv, _ := l.View().Service("app"); sv.Spec.Env[prefix+"_MIN"] != "1" || sv.Spec.Env[prefix+"_MAX"] != "9" {
				t.Errorf("env = %v, want both variables", sv.Spec.Env)
			}
		}
	}
}

func TestPlanDescribesBeforeCommand(t *testing.T) {
	l := serveActsAtNewestLevel(t)
	plan := func(keys, flag string, want ...string) {
		t.Helper()
		clitest.WriteTestFile(t, "before.yaml", "name: acts\nimage: acts:1\n"+keys)
		out := clitest.MustRun(t, "apply", "-f", "before.yaml", flag)
		for _, text := range want {
			if !strings.Contains(out, text) {
				t.Errorf("the plan for %q lacks %q:\n%s", keys, text, out)
			}
		}
	}
	propose := func(c fsm.Command) {
		t.Helper()
		if _, err := l.ProposeHere(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	plan("before: [one]", "--yes", "before command runs first, with no time limit", "keep")
	propose(fsm.BeginTask{Service: "acts", Build: 2, Node: "n1"})
	plan("before: [one]\nscale: {max: 3}", "--dry-run", "is running on n1, and continues")
	plan("before: [two]\nbefore_timeout: 5m", "--dry-run", "for at most 5m", "revision 2 is still running on n1", "killed after 10s")
	plan("", "--dry-run", "revision 2 is still running on n1")
	propose(fsm.EndTask{Service: "acts", Build: 2, Attempt: 1, Node: "n1", Good: true})
	plan("before: [one]\nscale: {max: 3}", "--dry-run", "before command does not run")
	const volume = "\nvolumes: [{name: data, target: /data}]"
	for _, n := range l.View().Nodes {
		propose(fsm.ReportVolumes{Node: n.ID, Seen: l.View().Applied})
	}
	plan("before: [one]"+volume, "--yes")
	propose(fsm.BeginTask{Service: "acts", Build: 3, Node: "n1"})
	propose(fsm.EndTask{Service: "acts", Build: 3, Attempt: 1, Node: "n1", Good: true})
	row, _ := l.View().Container("acts", 1)
	propose(fsm.Renew{Row: row.Row(), Node: "n1", Build: 3})
	row, _ = l.View().Container("acts", 1)
	propose(fsm.Forget{Row: row.Row()})
	plan("before: [two]"+volume, "--dry-run", "while the running container has volume data too")
}

func TestApplyRejectsRedirectOutsideRoutes(t *testing.T) {
	node, _ := clitest.StartRealNode(t)
	file := filepath.Join(t.TempDir(), "cart.yaml")
	if err := os.WriteFile(file, []byte("name: cart\nimage: none\nroutes: [/cart]\nredirect: {/old: /cart}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := clitest.Run(t, "--addr", node.Socket, "apply", "-f", file, "--dry-run")
	if want := "add /old to routes"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("apply printed %q, %v, want an error with %q", out, err, want)
	}
}

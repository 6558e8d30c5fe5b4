package service_test

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

const envSecret = "hunter2-zq81"

// serveEnvShop serves the project shop with db, worker and web, all rolled out.
func serveEnvShop(t *testing.T) *clitest.VolumeCluster {
	c := clitest.ServeRelease(t, "")
	c.Key = make([]byte, 32)
	return c
}

// runEnv runs 'orchctl env' with a text on stdin. The output includes the error, and must not have envSecret.
func runEnv(t *testing.T, stdin string, args ...string) (string, error) {
	t.Helper()
	clitest.WriteTestFile(t, "stdin", stdin)
	file, err := os.Open("stdin")
	if err != nil {
		t.Fatal(err)
	}
	defer func(previous *os.File) { os.Stdin = previous; file.Close() }(os.Stdin)
	os.Stdin = file
	out, err := clitest.Run(t, append([]string{"env"}, args...)...)
	if err != nil {
		out += err.Error()
	}
	if strings.Contains(out, envSecret) {
		t.Errorf("env %q shows the value:\n%s", args, out)
	}
	return out, err
}

func TestEnvSetListAndUnset(t *testing.T) {
	c := serveEnvShop(t)
	clitest.WantOutput(t, "env ls -p shop", "no variable was set")
	clitest.WantRejected(t, "env set A=1 -p shop", "--service NAME, or pass --all")
	clitest.WantOutput(t, "env set TOKEN="+envSecret+" -p shop --all --wait 0 --why rotation", "TOKEN set in ")
	clitest.WantOutput(t, "env set A=x=y B= --service web,worker --wait 0", "A, B set in web, worker")
	clitest.WantVariables(t, c.FakeLeader, "web", map[string]string{"TOKEN": envSecret, "A": "x=y", "B": ""})
	clitest.WantVariables(t, c.FakeLeader, "db", map[string]string{"TOKEN": envSecret})
	clitest.WantOutput(t, "env ls -p shop", "SET BY", "db, web, worker")
	clitest.WantOutput(t, "history -p shop", "env", "rotation", "set A, B")
	for _, line := range []string{"env ls", "env ls -o json", "get web", "get web -o json", "history web -o json",
		"describe web -o json", "events", "apply -f shop.yaml --dry-run"} {
		out := clitest.MustRun(t, strings.Fields(line)...)
		if strings.Contains(out, envSecret) || strings.Contains(out, "sealed:") {
			t.Errorf("%s shows a value:\n%s", line, out)
		}
	}

	var result struct{ Services []api.EnvChange }
	out := clitest.MustRun(t, "env", "unset", "A", "B", "--service", "db,web", "--wait", "0", "-o", "json")
	if json.Unmarshal([]byte(out), &result) != nil || len(result.Services) != 2 || result.Services[0].Changed ||
		result.Services[1].Revision != 4 {
		t.Errorf("JSON = %s, want db unchanged and revision 4 of web", out)
	}
	var list []api.EnvVariable
	out = clitest.MustRun(t, "env", "ls", "--service", "web", "-o", "json")
	if json.Unmarshal([]byte(out), &list) != nil || len(list) != 1 || list[0].Name != "TOKEN" || list[0].By == "" {
		t.Errorf("JSON = %s, want TOKEN and its author", out)
	}

	c.Commit(fsm.StopService{Service: "worker", Stopped: true})
	clitest.WantOutput(t, "env unset A --service worker", "when it next starts") // without a wait
}

func TestEnvSetReadsValues(t *testing.T) {
	c := serveEnvShop(t)
	clitest.WriteTestFile(t, "prod.env", "\uFEFFexport TOKEN='from a $file'\r\n")
	for _, tt := range []struct{ args, stdin, want string }{
		{"TOKEN", envSecret + "\n", envSecret},
		{"TOKEN", "\uFEFF two\nlines \r\n", " two\nlines "},
		{"--from prod.env", "", "from a $file"},
		{"--from prod.env TOKEN=argument", "", "argument"},
		{"--from -", "TOKEN=piped", "piped"},
	} {
		if out, err := runEnv(t, tt.stdin, strings.Fields("set --service web --wait 0 "+tt.args)...); err != nil {
			t.Errorf("%s: %s", tt.args, out)
		}
		clitest.WantVariables(t, c.FakeLeader, "web", map[string]string{"TOKEN": tt.want})
	}

	if _, err := clitest.OpenPseudoTerminal(t).WriteString("typed\n"); err != nil {
		t.Fatal(err)
	}
	clitest.WantRejected(t, "env set TOKEN "+envSecret+" --service web", "argument 1: expected KEY=VALUE")
	clitest.WantOutput(t, "env set TOKEN --service web --wait 0", "TOKEN (input is hidden): ")
	clitest.WantVariables(t, c.FakeLeader, "web", map[string]string{"TOKEN": "typed"})
}

func TestEnvRefusalsQuoteNoValue(t *testing.T) {
	c := serveEnvShop(t)
	clitest.WriteTestFile(t, "dollar.env", "A=1\nTOKEN=pa$"+envSecret+"\n")
	clitest.WriteTestFile(t, "empty.env", "# nothing\n")
	for _, tt := range []struct{ args, stdin, want string }{
		{"set", "", "expected KEY=VALUE, KEY or --from FILE"},
		{"set|TOKEN|" + envSecret, "x", "argument 1: expected KEY=VALUE"},
		{"set|TOKEN=|" + envSecret, "x", "argument 2: expected KEY=VALUE"},
		{"set|TOKEN " + envSecret, "x", "argument 1: expected KEY=VALUE"},
		{"set|" + envSecret, "", "got no value"},
		{"set|TOKEN", "\n", "got no value"},
		{"set|TOKEN", envSecret + "\xff", "UTF-8"},
		{"set|TOKEN", envSecret + "\x00", "without NUL"},
		{"set|TOKEN", strings.Repeat(envSecret, 11_000), "at most 131072 bytes"},
		{"set|=" + envSecret, "", "expected a name"},
		{"set|TOKEN|--from|-", "A=1", "argument 1"},
		{"set|--from|dollar.env", "", "dollar.env:2"},
		{"set|--from|empty.env", "", "has no variable"},
		{"set|--from|none.env", "", "none.env"},
		{"unset", "", "Usage: orchctl env unset KEY"},
		{"unset|TOKEN=" + envSecret, "", "expected a name without ="},
	} {
		out, err := runEnv(t, tt.stdin, strings.Split(tt.args+"|--service|web|--wait|0", "|")...)
		if err == nil || !strings.Contains(out, tt.want) {
			t.Errorf("%s: output = %q, want an error with %q", tt.args, out, tt.want)
		}
	}
	clitest.WantVariables(t, c.FakeLeader, "web", nil)
}

func TestEnvInIsolatedAndOneServiceProjects(t *testing.T) {
	l := clitest.WithBlog(t, fsm.NewestLevel)
	clitest.Isolate(t, l, "shop", "wiki")
	clitest.MustRun(t, "apply", "-f", "shop.yaml")
	clitest.MustRun(t, "apply", "-f", "wiki.yaml")
	clitest.WantRejected(t, "env set A=1 -p wiki --service= --wait 0", "got an empty one")
	clitest.WantRejected(t, "env set A=1 -p shop --service web, --wait 0", "")
	clitest.WantRejected(t, "env set A=1 --service web,shop-web --wait 0", "several projects")
	clitest.WantOutput(t, "env set A=wiki -p wiki --wait 0", "A set in wiki-wikidb")
	clitest.WantOutput(t, "env set A=shop -p shop --service web,db --wait 0", "A set in shop-db, shop-web")
	clitest.WantVariables(t, l, "wiki-wikidb", map[string]string{"A": "wiki"})
	clitest.WantVariables(t, l, "shop-web", map[string]string{"A": "shop"})
	clitest.WantVariables(t, l, "web", nil)
	if out := clitest.MustRun(t, "env", "ls", "-p", "shop"); strings.Contains(out, "wiki") {
		t.Errorf("the list of shop has another project:\n%s", out)
	}
	clitest.WantNoChange(t, l, "shop.yaml")
}

func TestFailedEnvSetSaysWhichValuesAreInForce(t *testing.T) {
	c := serveEnvShop(t)
	failed := make(chan error, 1)
	go func() {
		_, err := clitest.Run(t, "env", "set", "TOKEN="+envSecret, "--service", "web,worker")
		failed <- err
	}()
	c.WaitForRevision("worker", 2)
	c.Commit(fsm.RollBack{Service: "worker", Left: 2, To: 1, Failed: true, By: "orchd", Reason: "it keeps crashing"})
	clitest.WantError(t, <-failed, "it keeps crashing", "the earlier values return in web, worker")
	clitest.WantVariables(t, c.FakeLeader, "web", nil)
}

func TestDescribeShowsNoOverriddenValue(t *testing.T) {
	serveEnvShop(t)
	clitest.WriteTestFile(t, "api.yaml", "{name: api, image: api, private: true, env: {MODE: slow, COLOR: red}}")
	clitest.MustRun(t, "apply", "-f", "api.yaml")
	clitest.WantOutput(t, "env set MODE=fast --service api --wait 0", "this overrides the file's MODE")
	clitest.MustRun(t, "env", "set", "OTHER=1", "--service", "web", "--wait", "0")
	var d struct{ Config map[string][]string }
	out := clitest.MustRun(t, "describe", "api", "-o", "json")
	if json.Unmarshal([]byte(out), &d) != nil || strings.Join(d.Config["env"], " ") != "COLOR=red" ||
		strings.Join(d.Config["env_set"], " ") != "MODE" {
		t.Errorf("config = %v, want COLOR=red in env, and MODE in env_set", d.Config)
	}
	clitest.WantOutput(t, "env unset MODE --service api --wait 0", "the file still sets MODE")
	clitest.WantOutput(t, "describe api", "MODE=slow")
}

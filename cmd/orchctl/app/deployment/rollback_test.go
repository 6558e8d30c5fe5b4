package deployment_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

func TestRollbackNamesServicesOnTheSameImage(t *testing.T) {
	c := clitest.NewVolumeCluster(t)
	for _, image := range []string{"app:1", "app:2"} {
		clitest.WriteTestFile(t, "compose.yaml", strings.ReplaceAll(
			"name: shop\nservices: {web: {image: I, container_name: www}, worker: {image: I}, cron: {image: I}, db: {image: pg}}\n", "I", image))
		clitest.MustRun(t, "apply", "--yes")
		for _, sv := range c.View().Services {
			c.ProposeHere(t.Context(), fsm.EndRollout{Service: sv.Name, Revision: sv.Newest().Number, Outcome: fsm.Good})
		}
	}
	clitest.WantRejectedWithoutChange(t, c.FakeLeader, "rollback web db", "nothing was done")
	clitest.WantRejectedWithoutChange(t, c.FakeLeader, "rollback web worker --to 1", "takes one service")
	out, errOut, err := clitest.RunWithStreams(t, "rollback web www worker")
	if err != nil || strings.Count(out, "from revision 2 to revision 1") != 2 || strings.Count(out, "\n") != 2 ||
		!strings.Contains(errOut, "app:2, which its project still runs in cron;") {
		t.Errorf("rollback: %v\n%s%s", err, out, errOut)
	}
	if _, errOut, err := clitest.RunWithStreams(t, "rollback cron"); err != nil || strings.Contains(errOut, "note:") {
		t.Errorf("rollback of the last service: %v\n%s", err, errOut)
	}
}

func TestRollbackAsksOnlyIfVolumesOrSecretsChange(t *testing.T) {
	const volume = "volumes: [{name: %s, target: /data}]"
	const file = "files: [{target: /key, content: %s, secret: %v}]"
	for _, tt := range []struct {
		name, first, second, want string
		asks                      bool
	}{
		{"other volume", fmt.Sprintf(volume, "pg15"), fmt.Sprintf(volume, "pg17"),
			"/data changes from volume pg17 to volume pg15", true},
		{"no volume", "", fmt.Sprintf(volume, "pg17"), "/data changes from volume pg17 to no volume", true},
		{"host path", "mounts: [{source: /a, target: /d}]", "mounts: [{source: /b, target: /d}]",
			"host path /b to host path /a", true},
		{"variable", "secret_env: {KEY: hunter1}", "secret_env: {KEY: hunter2}", "leak: secret_env.KEY", true},
		{"secret file", fmt.Sprintf(file, "hunter1", true), fmt.Sprintf(file, "hunter2", true),
			"leak: files /key", true},
		{"plain file", fmt.Sprintf(file, "hunter1", false), fmt.Sprintf(file, "hunter2", false), "files./key:", false},
		{"same secret", "secret_env: {KEY: hunter1}", "secret_env: {KEY: hunter1}\nenv: {A: hunter2}", "env.A:", false},
		{"before", "before: [migrate]", "before: [migrate]\nenv: {A: b}",
			"the before command does not run again", false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			l := clitest.NewVolumeCluster(t).FakeLeader
			clitest.ApplyGood(t, l, tt.first)
			clitest.ApplyGood(t, l, tt.second)
			script := os.Stdin
			clitest.OpenPseudoTerminal(t).WriteString("n\n")
			_, shown, err := clitest.RunWithStreams(t, "rollback db")
			clitest.WantText(t, shown, "service db: revision 2 becomes 3", tt.want)
			stayed := clitest.NewestOf(l, "db").Number == 2
			if strings.Contains(shown, "[y/N]") != tt.asks || (err != nil) != tt.asks || stayed != tt.asks {
				t.Fatalf("error %v, revision %d, want a question: %v\n%s", err, clitest.NewestOf(l, "db").Number, tt.asks, shown)
			}
			if strings.Contains(shown, "hunter") {
				t.Errorf("the plan shows a value:\n%s", shown)
			}
			if !tt.asks {
				return
			}
			os.Stdin = script
			out, shown, err := clitest.RunWithStreams(t, "rollback db -o json")
			shown = strings.Join(strings.Fields(shown), " ")
			var result api.RolledBack
			if err != nil || json.Unmarshal([]byte(out), &result) != nil || strings.Count(shown, tt.want) != 1 {
				t.Fatalf("in a script: error %v, want JSON and one warning\n%s%s", err, out, shown)
			}
			clitest.WantText(t, result.Warning, tt.want)
		})
	}
}

func TestRollbackDoesOnlyWhatWasConfirmed(t *testing.T) {
	l := clitest.NewVolumeCluster(t).FakeLeader
	clitest.ApplyGood(t, l, "secret_env: {KEY: a}")
	clitest.ApplyGood(t, l, "secret_env: {KEY: b}")
	clitest.OpenPseudoTerminal(t).WriteString("y\ny\n")
	plans := 0
	clitest.InterceptRequests(t, func(_ http.ResponseWriter, r *http.Request) bool {
		if strings.HasSuffix(r.URL.Path, "/rollback") {
			if plans++; plans == 2 {
				l.ProposeHere(t.Context(), fsm.PutService{Spec: clitest.NewestOf(l, "db").Spec, Restart: "meanwhile"})
			}
		}
		return false
	})
	clitest.WantRejected(t, "rollback db", "has changed to revision 3 meanwhile")
	clitest.WantOutput(t, "rollback db --to 1", "from revision 3 to revision 1")
	if _, shown, err := clitest.RunWithStreams(t, "rollback db --to 2 --yes"); err != nil || strings.Contains(shown, "[y/N]") {
		t.Errorf("with --yes: error %v, want no question\n%s", err, shown)
	}
}

func TestRollbackOfARollbackWarnsOfTheImage(t *testing.T) {
	s := clitest.ServeBuiltShop(t, "app")
	clitest.MustRun(t, "rollback", "web")
	clitest.WantText(t, clitest.WarningsOf(t, "rollback web"), "(bad), which was rolled back: see revision 2 in 'orchctl history web'")
	s.WantAfter("apply --no-build", "1:bad", 0, 0)
}

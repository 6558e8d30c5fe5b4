package project_test

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestErrorsNameThePreviewThatHasAName(t *testing.T) {
	clitest.WithStaging(t)
	fileWith := func(service, volume string) string {
		return fmt.Sprintf("services:\n  %s: {image: app, volumes: ['%s:/data']}\nvolumes: {%[2]s: {}}\n", service, volume)
	}
	clitest.PreviewUp(t, fileWith("worker", "data"))
	const advice = "'orchctl preview rm pr-1 -p staging'"
	for project, files := range map[string][]string{
		"staging": {fileWith("pr-1-worker", "files"), fileWith("web", "pr-1-data")},
		"blog":    {fileWith("staging-pr-1-worker", "files")},
	} {
		for _, content := range files {
			clitest.WriteTestFile(t, "app.yaml", content)
			clitest.WantRejected(t, "apply -f app.yaml -p "+project, advice)
		}
	}
	clitest.WantRejected(t, "project create staging-pr-1", advice)
}

func TestProjectRemovalNamesWhatItChanges(t *testing.T) {
	for _, output := range []string{"table", "json"} {
		t.Run(output, func(t *testing.T) {
			l := clitest.WithStaging(t)
			clitest.MustRun(t, "project", "create", "wiki")
			mail := appspec.Spec{Name: "mail", Image: "mail:1", Private: true, SharedWith: []string{"previews:staging"}}
			commands := []fsm.Command{fsm.PutService{Spec: mail.WithDefaults()}}
			mail.Name, mail.Project = "relay", "blog"
			commands = append(commands, fsm.PutService{Spec: mail.WithDefaults()})
			for name, scope := range map[string]fsm.UserScope{"main": "staging", "pr": "previews:staging",
				"both": "previews:staging staging", "wide": "staging wiki", "other": "wiki", "root": ""} {
				user := fsm.User{Name: name, Role: fsm.RoleDeploy, Key: name, Projects: scope}
				commands = append(commands, fsm.Grant{User: user})
			}
			for _, c := range commands {
				if _, err := l.ProposeHere(t.Context(), c); err != nil {
					t.Fatal(err)
				}
			}
			var trust api.Trust
			for _, user := range l.View().Trust.Users {
				trust.Users = append(trust.Users, api.UserInfo{Name: user.Name, Projects: user.Projects})
			}
			body, _ := json.Marshal(trust)
			if err := os.Symlink("run/node1/orchd.sock", "n1.sock"); err != nil {
				t.Fatal(err)
			}
			clitest.InterceptRequests(t, clitest.RespondAt("/v1/trust", string(body)))
			out := strings.Join(strings.Fields(clitest.MustRun(t, "project", "rm", "staging", "-o", output)), " ")
			if output == "json" {
				clitest.WantText(t, out, `"revoked": [ "both", "main", "pr" ]`)
				return
			}
			clitest.WantText(t, out, "user main is revoked", "user pr is revoked", "user both is revoked",
				"user wide keeps only project wiki", "service relay is no longer", "service mail is no longer")
			if strings.Contains(out, "other") || strings.Contains(out, "root") {
				t.Errorf("output = %q, want only the users that change", out)
			}
		})
	}
}

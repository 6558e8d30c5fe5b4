package project_test

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"orch/agent/cluster/pki"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

func startWithKey(t *testing.T) *clitest.FakeLeader {
	l := clitest.ServeImageVolumes(t, fsm.NewestLevel)
	l.Key = pki.NewSealKey()
	return l
}

func previewsOfShop(l *clitest.FakeLeader) fsm.PreviewSettings {
	p, _ := l.View().Project("shop")
	return p.Settings.Previews
}

func wantPreviewPassword(t *testing.T, l *clitest.FakeLeader, password string) {
	t.Helper()
	hash, err := pki.OpenEnv(l.Key, "previews:shop", "basic_auth=preview", previewsOfShop(l).BasicAuth["preview"])
	if err == nil {
		err = bcrypt.CompareHashAndPassword([]byte(hash), []byte(password))
	}
	if err != nil {
		t.Errorf("the printed password does not open previews: %v", err)
	}
}

func TestPreviewsGetAPasswordThatIsPrintedOnce(t *testing.T) {
	for _, verb := range []string{"create", "set"} {
		t.Run(verb, func(t *testing.T) {
			l := startWithKey(t)
			if verb == "set" {
				clitest.MustRun(t, "project", "create", "shop")
			}

			command := []string{"project", verb, "shop", "--preview-domain", "pre.example", "--preview-data"}
			out := clitest.MustRun(t, command...)
			printed := regexp.MustCompile(`User: preview\n  Password: (\w{26})\n`).FindStringSubmatch(out)
			if printed == nil {
				t.Fatalf("the output has no login:\n%s", out)
			}

			out = clitest.MustRun(t, command...)
			if !strings.Contains(out, "nothing changed") || strings.Contains(out, "Password") {
				t.Errorf("the repeated command printed %q, want no change and no password", out)
			}
			wantPreviewPassword(t, l, printed[1])
		})
	}
}

func TestGeneratedPreviewPasswordInJSON(t *testing.T) {
	l := startWithKey(t)
	out := clitest.MustRun(t, strings.Fields("project create shop --preview-domain pre.example -o json")...)

	var result map[string]string
	if err := json.Unmarshal([]byte(out), &result); err != nil || result["preview_user"] != "preview" {
		t.Fatalf("output = %q (%v), want an object with preview_user", out, err)
	}
	wantPreviewPassword(t, l, result["preview_password"])
}

func TestNoPreviewPasswordIfTheUserHasChosen(t *testing.T) {
	for _, commands := range [][]string{
		{"create shop --preview-domain pre.example --preview-auth none"},
		{"create shop --preview-domain pre.example --preview-auth="},
		{"create shop --preview-domain pre.example --preview-auth 192.0.2.0/24"},
		{"create shop --preview-auth 192.0.2.0/24", "set shop --preview-domain pre.example"},
		{"create shop --preview-domain pre.example", "set shop --preview-auth none"},
	} {
		t.Run(strings.Join(commands, ","), func(t *testing.T) {
			l := startWithKey(t)
			for _, command := range commands {
				clitest.MustRun(t, strings.Fields("project "+command)...)
			}
			if s := previewsOfShop(l); len(s.BasicAuth) > 0 || s.Domain == "" {
				t.Errorf("settings = %+v, want a domain and no password", s)
			}
		})
	}
}

func TestStoredPublicPreviewsStayPublic(t *testing.T) {
	l := startWithKey(t)
	stored := fsm.ProjectSettings{Previews: fsm.PreviewSettings{Domain: "pre.example"}}
	if _, err := l.ProposeHere(t.Context(), fsm.PutProject{Name: "shop", Isolated: true, Settings: stored}); err != nil {
		t.Fatal(err)
	}

	clitest.WantOutput(t, "project create shop --preview-domain pre.example", "nothing changed")
	clitest.WantOutput(t, "project set shop --preview-domain pre.example --max-previews 3")
	clitest.WantOutput(t, "project ls", "; public")
}

func TestPublicPreviewsExcludeRulesAndData(t *testing.T) {
	l := startWithKey(t)
	const create = "project create shop --preview-domain pre.example --preview-auth "
	clitest.WantRejectedWithoutChange(t, l, create+"none,10.0.0.0/8", "makes previews public")
	clitest.WantRejectedWithoutChange(t, l, create+"none --password-file password", "makes previews public")
	clitest.WantRejectedWithoutChange(t, l, create+"none --preview-data", "must not be public")
}

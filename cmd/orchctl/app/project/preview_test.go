package project_test

import (
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"orch/agent/cluster/pki"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

func TestPreviewRemoveRefusesAProjectThatIsNoValidPreviewName(t *testing.T) {
	l := clitest.WithStaging(t)
	clitest.MustRun(t, "project", "create", "my_shop", "--preview-domain", "pre.example")
	clitest.WriteTestFile(t, "app.yaml", clitest.WebAndDB)
	clitest.MustRun(t, strings.Fields("preview up pr-1 -p my_shop -f app.yaml --wait 0")...)
	clitest.WantRejectedWithoutChange(t, l, "preview rm my_shop-pr-1 -p my_shop --yes", "'orchctl preview rm pr-1 -p my_shop'")
}

func TestPreviewSettingsAreSetAndRestored(t *testing.T) {
	start := func(id string) *clitest.FakeLeader {
		l := clitest.ServeFakeLeader(t)
		l.Key, l.Store = pki.NewSealKey(), fsm.NewStore()
		if _, err := l.ProposeHere(t.Context(), fsm.InitCluster{ClusterID: id, Level: fsm.NewestLevel}); err != nil {
			t.Fatal(err)
		}
		return l
	}
	l, snapshot := start("c1"), t.TempDir()+"/monday.snap"
	if err := os.WriteFile(snapshot+".key", pki.EncodeSealKey(l.Key), 0o600); err != nil {
		t.Fatal(err)
	}
	clitest.WriteTestFile(t, "password", "open sesame\n")
	clitest.MustRun(t, strings.Fields("project create staging --preview-domain Pre.Example --preview-data --preview-auth team,10.0.0.0/8 --password-file password --max-previews 3 --sleep-after 1d")...)
	clitest.WantOutput(t, "project set staging --preview-shared-database")
	if _, err := clitest.Run(t, "project", "set", "staging", "--preview-auth", "team:sesame"); err == nil || strings.Contains(err.Error(), "sesame") {
		t.Errorf("a password in the argument: error = %v, want a refusal without it", err)
	}
	clitest.PreviewUp(t, clitest.WebAndDB)
	const settings = "previews of staging: domain pre.example; at most 3; sleep after 24h; only for 10.0.0.0/8, team; may copy data; may share a database"
	clitest.WantOutput(t, "project ls", "preview of staging", settings)
	clitest.MustRun(t, "snapshot", "save", snapshot)

	l = start("c2")
	clitest.WantRejectedWithoutChange(t, l, "snapshot restore --yes "+snapshot, "--preview-auth of project staging")
	clitest.WantOutput(t, "snapshot restore --yes "+snapshot+" --cluster-key "+snapshot+".key", "previews are not restored: staging-pr-1")
	clitest.WantOutput(t, "project ls", settings)
	v := l.View()
	hash, err := pki.OpenEnv(l.Key, "previews:staging", "basic_auth=team", v.Projects[0].Settings.Previews.BasicAuth["team"])
	if err != nil || bcrypt.CompareHashAndPassword([]byte(hash), []byte("open sesame")) != nil || len(v.Projects) != 1 || len(v.Services)+len(v.Volumes) != 0 {
		t.Errorf("restored %+v and %+v, %v; want only staging, with its password", v.Projects, v.Services, err)
	}
	clitest.MustRun(t, slices.Concat(strings.Fields("project set staging --preview-domain= --preview-auth= --preview-data=false"),
		strings.Fields("--preview-shared-database=false --max-previews 0 --sleep-after 0"))...)
	if got := l.View().Projects[0].Settings; !got.IsZero() {
		t.Errorf("settings = %+v, want none", got)
	}
}

func TestPreviewRemoveFailsIfThePreviewIsCreatedAgain(t *testing.T) {
	clitest.NewVolumeCluster(t).Key = pki.NewSealKey()
	clitest.MustRun(t, "project", "create", "shop", "--preview-domain", "pre.example")
	clitest.WriteTestFile(t, "app.yaml", clitest.WebAndDB)
	clitest.MustRun(t, strings.Fields("preview up pr-1 -p shop -f app.yaml --wait 0")...)

	// To the wait, this is a preview that was removed and created again between two polls.
	const listed = `[{"name": "pr-1", "parent": "shop", "project": "shop-pr-1", "state": "healthy"}]`
	clitest.InterceptRequests(t, clitest.RespondAt("/v1/previews", listed))
	_, err := clitest.Run(t, strings.Fields("preview rm pr-1 -p shop --yes --wait 1m")...)
	clitest.WantError(t, err, "another command has created it again")
}

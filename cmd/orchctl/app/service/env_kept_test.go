package service_test

import (
	"os"
	"strings"
	"testing"

	"orch/agent/cluster/pki"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

// writeCompose writes the directory's file, of the project shop.
func writeCompose(t *testing.T, services ...string) {
	text := "name: shop\nservices:\n"
	for _, name := range services {
		text += "  " + name + ": {image: app}\n"
	}
	clitest.WriteTestFile(t, "compose.yaml", text)
}

var token = map[string]string{"TOKEN": envSecret}

// serveToken serves the project blog with web and db, and the project shop whose service api has a TOKEN.
func serveToken(t *testing.T, level int) *clitest.FakeLeader {
	l := clitest.WithBlog(t, level)
	writeCompose(t, "api")
	clitest.WantOutput(t, "apply")
	clitest.WantOutput(t, "env set --wait 0 TOKEN="+envSecret)
	return l
}

func TestVariablesReturnAfterEachKindOfRemoval(t *testing.T) {
	for _, removal := range []string{"down --yes", "service rm api", "apply --prune --yes"} {
		t.Run(removal, func(t *testing.T) {
			l := serveToken(t, fsm.NewestLevel)
			writeCompose(t, "other")
			clitest.WantOutput(t, removal, "keep", "TOKEN")
			for _, list := range []string{"env ls", "env ls -p shop", "env ls --service api"} {
				clitest.WantOutput(t, list, "api (absent from shop)")
			}
			clitest.WantOutput(t, "env ls -p blog", "no variable")
			writeCompose(t, "api")
			clitest.WantOutput(t, "apply", "has kept for it: TOKEN")
			clitest.WantVariables(t, l, "api", token)
		})
		t.Run(removal+" at level 19", func(t *testing.T) {
			serveToken(t, fsm.DeploymentLevel)
			writeCompose(t, "other")
			clitest.WantRejected(t, "env rollback", "upgrade --finish")
			clitest.WantOutput(t, removal, "variable TOKEN of service api will be lost")
		})
	}
}

func TestServiceWithoutAProjectLosesItsVariables(t *testing.T) {
	clitest.ServeShop(t)
	clitest.WantOutput(t, "env set A=1 --service web --wait 0")
	clitest.WantOutput(t, "service rm web", "variable A of service web will be lost", "no project")
	clitest.WantOutput(t, "env ls", "no variable")
}

// serveNoUsers answers the request of 'project rm' that the fake leader cannot.
func serveNoUsers(t *testing.T) {
	if err := os.Symlink("run/node1/orchd.sock", "n1.sock"); err != nil {
		t.Fatal(err)
	}
	clitest.InterceptRequests(t, clitest.RespondAt("/v1/trust", "{}"))
}

func TestDeletionsNameTheKeptVariables(t *testing.T) {
	for _, deletion := range []string{"down --volumes --yes", "project rm shop", "env unset TOKEN",
		"env unset TOKEN --service api", "env unset TOKEN --all"} {
		t.Run(deletion, func(t *testing.T) {
			l := serveToken(t, fsm.NewestLevel)
			clitest.WantOutput(t, "down --yes")
			clitest.WantRejected(t, "down --volumes", "--yes")
			serveNoUsers(t)
			clitest.WantOutput(t, deletion, "TOKEN")
			clitest.WantOutput(t, "apply")
			clitest.WantVariables(t, l, "api", nil)
		})
	}
}

func TestProjectRemovalAsksAboutVariablesInATerminal(t *testing.T) {
	serveToken(t, fsm.NewestLevel)
	clitest.WantOutput(t, "down --yes")
	if _, err := clitest.OpenPseudoTerminal(t).WriteString("n\n"); err != nil {
		t.Fatal(err)
	}
	serveNoUsers(t)
	clitest.WantRejected(t, "project rm shop", "nothing was done")
	clitest.WantOutput(t, "project rm shop --yes", "delete variable TOKEN of service api")
}

func TestVariablesAreSetBeforeTheFirstApply(t *testing.T) {
	for _, mode := range []string{"open", "isolated"} {
		t.Run(mode, func(t *testing.T) {
			l := clitest.WithBlog(t, fsm.NewestLevel) // which has the name web
			if mode == "isolated" {
				clitest.Isolate(t, l, "shop")
			}
			writeCompose(t, "web", "worker")
			clitest.WantRejected(t, "env set A=1", "--service NAME, or pass --all")
			clitest.WantRejected(t, "env set A=1 --service worker,wbe", "no such service")
			clitest.WantOutput(t, "env set --service web TOKEN="+envSecret, "when it is applied", "pass -p blog")
			clitest.WantOutput(t, "apply --separate", "has kept for it: TOKEN")
			clitest.WantVariables(t, l, "shop-web", token)
			clitest.WantVariables(t, l, "web", nil)
			clitest.WantOutput(t, "env rollback --wait 0", "TOKEN rolled back in shop-web")
			clitest.WantVariables(t, l, "shop-web", nil)
		})
	}
}

func TestPlanOfARenameShowsTheCopy(t *testing.T) {
	const copyCommand = "env cp api app -p shop"
	for _, steps := range [][]string{{copyCommand, "apply --prune --yes"}, {"apply --prune --yes", copyCommand}} {
		t.Run(steps[0], func(t *testing.T) {
			l := serveToken(t, fsm.NewestLevel)
			writeCompose(t, "app")
			clitest.WantOutput(t, "apply --prune --dry-run", "orchctl "+copyCommand)
			clitest.WantOutput(t, steps[0]+" --wait 0", "TOKEN")
			if out := clitest.MustRun(t, strings.Fields(steps[1]+" --wait 0")...); strings.Contains(out, "env cp") {
				t.Errorf("the copy is still advised:\n%s", out)
			}
			clitest.WantVariables(t, l, "app", token)
			clitest.WantOutput(t, copyCommand+" --wait 0", "nothing changed")
			clitest.WantRejected(t, "env cp app app", "name two services")
			clitest.WantOutput(t, "env set TOKEN=other --wait 0")
			clitest.WantOutput(t, copyCommand+" --wait 0", "replaces TOKEN of service app")
		})
	}
}

func TestEnvRollbackOutlivesRevisionsAndServices(t *testing.T) {
	l := serveToken(t, fsm.NewestLevel)
	clitest.WantRejected(t, "env rollback -p blog", "no recorded 'env' command")
	clitest.WantOutput(t, "env set TOKEN=wrong MORE=1 --wait 0")
	clitest.WantOutput(t, "down --yes")
	clitest.WantOutput(t, "env rollback", "MORE, TOKEN rolled back in api")
	clitest.WantOutput(t, "apply")
	clitest.WantVariables(t, l, "api", token)
	clitest.WantOutput(t, "env rollback --wait 0", "was itself a rollback")
	clitest.WantVariables(t, l, "api", map[string]string{"TOKEN": "wrong", "MORE": "1"})
	clitest.WantOutput(t, "down --volumes --yes", "delete variables MORE, TOKEN of service api")
	clitest.WantRejected(t, "env rollback", "no recorded 'env' command")
}

func TestPreviewKeepsItsVariablesUntilItIsRemoved(t *testing.T) {
	l := clitest.WithStaging(t)
	clitest.PreviewUp(t, "services: {api: {image: app}}")
	clitest.WantOutput(t, "env set A=1 -p staging-pr-1 --wait 0")
	clitest.PreviewUp(t, "services: {app: {image: app}}")
	clitest.WantOutput(t, "preview rm pr-1 -p staging --yes --wait 0", "delete variable A of service staging-pr-1-api")
	clitest.Propose(t, l, fsm.PurgePreview{Project: "staging-pr-1"})
	clitest.WantOutput(t, "env ls", "no variable")
}

func TestSnapshotRestoresKeptVariablesInAnotherCluster(t *testing.T) {
	old, file := serveToken(t, fsm.NewestLevel), t.TempDir()+"/monday.snap"
	clitest.WantOutput(t, "down -p blog --yes")
	clitest.WantOutput(t, "down --yes")
	clitest.WantOutput(t, "snapshot save "+file)
	if err := os.WriteFile(file+".key", pki.EncodeSealKey(old.Key), 0o600); err != nil {
		t.Fatal(err)
	}
	l := clitest.ServeFakeLeader(t)
	l.Key, l.Store = pki.NewSealKey(), fsm.NewStore()
	clitest.Propose(t, l, fsm.InitCluster{ClusterID: "other", Level: fsm.NewestLevel})
	restore := "snapshot restore --yes " + file
	clitest.WantRejected(t, restore, "--cluster-key")
	clitest.WantOutput(t, restore+" --cluster-key "+file+".key", "(TOKEN) are restored")
	writeCompose(t, "api")
	clitest.WantOutput(t, "apply")
	clitest.WantVariables(t, l, "api", token)
}

func TestSnapshotRestoreNamesTheKeptValuesThatItReplaces(t *testing.T) {
	l := serveToken(t, fsm.NewestLevel)
	clitest.WantOutput(t, "snapshot save monday.snap")
	clitest.WantOutput(t, "down --yes")
	clitest.WantOutput(t, "env set TOKEN=newer MORE=1")
	clitest.WantOutput(t, "snapshot restore monday.snap --yes", "in place of its present TOKEN")
	clitest.WantVariables(t, l, "api", map[string]string{"TOKEN": envSecret, "MORE": "1"})
}

func TestProjectRemovalWarnsAScriptOfVariables(t *testing.T) {
	serveToken(t, fsm.NewestLevel)
	clitest.WantOutput(t, "down --yes")
	serveNoUsers(t)
	clitest.WantOutput(t, "project rm shop", "warning: removing project shop deletes variable TOKEN of service api")
}

func TestEnvSetCreatesOnlyTheProjectOfTheDirectory(t *testing.T) {
	clitest.WithBlog(t, fsm.NewestLevel)
	writeCompose(t, "api")
	clitest.WantRejected(t, "env set A=1 -p shpo --service api", "no such project", "project create")
	clitest.WantRejected(t, "env set A=1 -p shpo", "no such project", "project create")
	clitest.WantOutput(t, "env set A=1 -p shop", "when it is applied")
}

func TestServiceWithoutAProjectIsNotAbsent(t *testing.T) {
	c := clitest.ServeShop(t)
	clitest.WriteTestFile(t, "compose.yaml", "{name: site, services: {web: {image: app}, mail: {image: app}}}")
	clitest.WantRejected(t, "env set A=1 --wait 0", "web runs without a project")
	clitest.WantOutput(t, "env set A=1 --service mail", "when it is applied") // the project exists from here on
	clitest.WantRejected(t, "env set A=1 --all --wait 0", "web runs without a project")
	clitest.WantOutput(t, "env set --service web --project= --wait 0 TOKEN="+envSecret)
	clitest.WantVariables(t, c.FakeLeader, "web", token)
}

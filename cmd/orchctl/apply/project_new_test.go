package apply_test

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/agent/api/scope"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/fsm/appspec"
)

// serveIsolatedBlog is clitest.WithBlog with a project blog that its first apply has created.
func serveIsolatedBlog(t *testing.T) *clitest.FakeLeader {
	t.Helper()
	l := clitest.ServeFakeLeader(t)
	l.Key = make([]byte, 32)
	clitest.SetLevelTo(t, l, fsm.NewestLevel)
	for _, project := range []string{"blog", "shop", "store"} {
		clitest.WriteTestFile(t, project+".yaml", "name: "+project+"\n"+clitest.WebAndDB)
	}

	if stdout, stderr, err := clitest.RunWithStreams(t, "apply -f blog.yaml"); err != nil || strings.Contains(stdout+stderr, "isolated") {
		t.Fatalf("error = %v, want no word on isolation for the only project:\n%s%s", err, stdout, stderr)
	}
	return l
}

// wantProjects takes the names of all projects, each with a star if it is open.
func wantProjects(t *testing.T, l *clitest.FakeLeader, want string) {
	t.Helper()
	var names []string
	for _, p := range l.View().Projects {
		if !p.Isolated {
			p.Name += "*"
		}
		names = append(names, p.Name)
	}
	if got := strings.Join(names, " "); got != want {
		t.Errorf("projects = %q, want %q", got, want)
	}
}

func TestNewProjectIsIsolatedAndKeepsFreeNames(t *testing.T) {
	l := serveIsolatedBlog(t)
	clitest.WantServices(t, l, "blog/db:db-data blog/web")
	clitest.WantNoChange(t, l, "blog.yaml")

	clitest.WriteTestFile(t, "wiki.yaml", "name: wiki\nservices: {pages: {image: wiki}}")
	clitest.WantOutput(t, "apply -f wiki.yaml", "project wiki is isolated")
	clitest.WriteTestFile(t, "mail.yaml", "{name: smtp, project: mail, image: smtp, private: true}")
	clitest.MustRun(t, "apply", "-f", "mail.yaml")

	wantProjects(t, l, "blog mail wiki")
	clitest.WantServices(t, l, "blog/db:db-data wiki/pages mail/smtp blog/web")
}

func TestOneTakenNameGivesAllNewNamesThePrefix(t *testing.T) {
	l := serveIsolatedBlog(t)
	const wiki = "name: wiki\nvolumes: {pages: }\nservices:\n  web: {image: wiki, volumes: ['pages:/p']}\n  cron: {image: cron}\n"
	clitest.WriteTestFile(t, "wiki.yaml", wiki)
	clitest.MustRun(t, "apply", "-f", "wiki.yaml")

	clitest.WriteTestFile(t, "wiki.yaml", wiki+"  search: {image: search}\n")
	clitest.MustRun(t, "apply", "-f", "wiki.yaml", "--yes")
	clitest.WantServices(t, l, "blog/db:db-data blog/web wiki/wiki-cron wiki/wiki-search wiki/wiki-web:wiki-pages")

	// Its volume has no plain name, but a renamed directory must not start without it.
	clitest.WriteTestFile(t, "renamed.yaml", strings.Replace(wiki, "name: wiki", "name: docs", 1))
	clitest.WantRejected(t, "apply -f renamed.yaml --yes", "volume pages belongs to project wiki")
	clitest.MustRun(t, "apply", "-f", "renamed.yaml", "--yes", "--adopt")
	clitest.WantServices(t, l, "blog/db:db-data blog/web docs/wiki-cron docs/wiki-search docs/wiki-web:wiki-pages")
}

func TestLaterServiceKeepsItsNameIfThatIsFree(t *testing.T) {
	l := serveIsolatedBlog(t)
	clitest.WriteTestFile(t, "queue.yaml", "{name: queue, image: queue, private: true}")
	clitest.MustRun(t, "apply", "-f", "queue.yaml")

	for _, service := range []string{"cache", "queue"} {
		clitest.WriteTestFile(t, "more.yaml", fmt.Sprintf("name: blog\nservices: {%s: {image: redis}}", service))
		clitest.MustRun(t, "apply", "-f", "more.yaml")
	}
	clitest.WantServices(t, l, "blog/blog-queue blog/cache blog/db:db-data /queue blog/web")
	clitest.WantNoChange(t, l, "blog.yaml")
}

func TestTakenVolumeNameNeedsAChoice(t *testing.T) {
	l := serveIsolatedBlog(t)
	clitest.WantRejected(t, "apply -f shop.yaml --yes", "volume db-data belongs to project blog", "renames project blog to shop", "-p blog")
	clitest.MustRun(t, "apply", "-f", "shop.yaml", "--separate", "--dry-run")
	wantProjects(t, l, "blog")

	clitest.MustRun(t, "apply", "-f", "shop.yaml", "--separate")
	clitest.WantServices(t, l, clitest.BlogAndShop)
	clitest.WantNoChange(t, l, "shop.yaml")

	clitest.WantRejected(t, "apply -f store.yaml --yes --adopt", "may be that of project blog and project shop")
	wantProjects(t, l, "blog shop")
}

func TestAdoptFindsTheProjectWithTheSameServices(t *testing.T) {
	l := serveIsolatedBlog(t)
	clitest.WriteTestFile(t, "wiki.yaml", "services: {db: {image: db, volumes: ['db-data:/data']}}\nvolumes: {db-data: }")
	clitest.MustRun(t, "apply", "-f", "wiki.yaml", "-p", "wiki", "--separate")

	clitest.MustRun(t, "apply", "-f", "wiki.yaml", "-p", "store", "--adopt", "--yes")
	wantProjects(t, l, "blog store")
}

func TestAdoptRenamesAnIsolatedProject(t *testing.T) {
	l := serveIsolatedBlog(t)
	clitest.WantOutput(t, "apply -f shop.yaml --adopt --dry-run", "db: nothing changes")
	clitest.WantRejected(t, "apply -f shop.yaml --adopt", "--yes")
	wantProjects(t, l, "blog")

	for range 2 {
		clitest.MustRun(t, "apply", "-f", "shop.yaml", "--adopt", "--yes")
		wantProjects(t, l, "shop")
		clitest.WantServices(t, l, "shop/db:db-data shop/web")
	}
	clitest.WantNoChange(t, l, "shop.yaml")
}

func TestAdoptedOpenProjectStaysOpen(t *testing.T) {
	l := clitest.WithBlog(t, fsm.NewestLevel)
	clitest.WriteTestFile(t, "shop.yaml", "name: shop\n"+strings.Replace(clitest.WebAndDB, "  db:", "  api: {image: api}\n  db:", 1))
	clitest.MustRun(t, "apply", "-f", "shop.yaml", "--adopt", "--yes")
	wantProjects(t, l, "shop*")
}

func TestProjectOfARunningServiceIsOpen(t *testing.T) {
	l := serveIsolatedBlog(t)
	clitest.WriteTestFile(t, "mail.yaml", "{name: smtp, image: smtp, private: true}")
	clitest.MustRun(t, "apply", "-f", "mail.yaml")

	clitest.WriteTestFile(t, "mail.yaml", "{name: imap, project: mail, image: imap, private: true}\n---\n"+
		"{name: smtp, project: mail, image: smtp, private: true}")
	clitest.WantText(t, clitest.WarningsOf(t, "apply -f mail.yaml --yes"), "project mail is new and open")
	wantProjects(t, l, "blog mail*")
}

func TestOnlyTheReplicatedPostgresIsOpen(t *testing.T) {
	for file, want := range map[string]string{
		"{name: etcd, project: postgres, image: etcd, private: true}": "blog postgres*",
		"name: postgres\nservices: {etcd: {image: etcd}}":             "blog postgres",
	} {
		l := serveIsolatedBlog(t)
		clitest.WriteTestFile(t, "file.yaml", file)
		clitest.MustRun(t, "apply", "-f", "file.yaml")
		wantProjects(t, l, want)
	}
}

func TestVariablesBeforeTheFirstApplyKeepThePlainNames(t *testing.T) {
	l := serveIsolatedBlog(t)
	clitest.WriteTestFile(t, "compose.yaml", "name: wiki\nservices: {pages: {image: wiki}}")
	clitest.MustRun(t, "env", "set", "KEY=value")
	wantProjects(t, l, "blog wiki")

	clitest.MustRun(t, "apply")
	clitest.WantVariables(t, l, "pages", map[string]string{"KEY": "value"})
}

func TestProjectFromTheAPIIsIsolated(t *testing.T) {
	l := serveIsolatedBlog(t)
	client := api.NewClient(os.Getenv("ORCH_ADDR"), nil)
	defer client.Close()

	spec := appspec.Spec{Name: "smtp", Project: "mail", Image: "smtp", Private: true}
	if err := client.Apply(t.Context(), spec, api.ApplyOptions{}); err != nil {
		t.Fatal(err)
	}
	wantProjects(t, l, "blog mail")
}

func TestSnapshotKeepsTheKindOfEachProject(t *testing.T) {
	l := serveIsolatedBlog(t)
	clitest.OpenProjects(t, l, "shop")
	clitest.MustRun(t, "apply", "-f", "shop.yaml", "--separate")
	clitest.MustRun(t, "snapshot", "save", "all.snap")
	snapshot, err := filepath.Abs("all.snap")
	if err != nil {
		t.Fatal(err)
	}

	l = clitest.ServeFakeLeader(t)
	l.Key = make([]byte, 32)
	clitest.SetLevelTo(t, l, fsm.NewestLevel)
	clitest.MustRun(t, "snapshot", "restore", snapshot, "--yes")

	wantProjects(t, l, "blog shop*")
	if p, _ := l.View().Project("blog"); !p.PlainNames {
		t.Errorf("project = %+v, want plain names", p)
	}
}

func TestNewProjectSharesOnlyWithShare(t *testing.T) {
	const writer = "{name: %s, project: %[1]s, image: app, private: true, %s}\n"
	for name, keys := range map[string]string{
		"volume":    "volumes: [{name: files, target: /files, scope: cluster}]",
		"host path": "mounts: [{source: /srv/files, target: /files, writable: true}]",
	} {
		t.Run(name, func(t *testing.T) {
			l := serveIsolatedBlog(t)
			clitest.WriteTestFile(t, "both.yaml", fmt.Sprintf(writer, "one", keys)+"---\n"+fmt.Sprintf(writer, "two", keys))
			clitest.WantRejected(t, "apply -f both.yaml --yes", "both use "+name, "--share")
			wantProjects(t, l, "blog")
			clitest.MustRun(t, "apply", "-f", "both.yaml", "--share")
			clitest.WantNoChange(t, l, "both.yaml")

			clitest.WriteTestFile(t, "three.yaml", fmt.Sprintf(writer, "three", keys))
			clitest.WantRejected(t, "apply -f three.yaml --yes", name, "project one")
			clitest.MustRun(t, "apply", "-f", "three.yaml", "--share")
			if first, third := clitest.NewestOf(l, "one").Spec, clitest.NewestOf(l, "three").Spec; !reflect.DeepEqual(first.Volumes, third.Volumes) {
				t.Errorf("volumes = %+v, want %+v", third.Volumes, first.Volumes)
			}
			clitest.WantNoChange(t, l, "three.yaml")
		})
	}
}

func TestScopedUserTakesNoPlainName(t *testing.T) {
	c := clitest.NewVolumeCluster(t)
	c.Commit(fsm.DefineNames{Project: "staging", IsolateNew: true})
	access := scope.New(c.View(), "staging")

	spec := appspec.Spec{Name: "db", Project: "staging", Image: "app:1", Private: true}
	clitest.WantError(t, access.CheckCommand(fsm.PutService{Spec: spec}), "must be called staging-db")
	if owners := api.OwnersOf(access.View); len(owners.PlainNames) > 0 {
		t.Errorf("projects with plain names = %v, want none, so that apply adds the prefix", owners.PlainNames)
	}
}

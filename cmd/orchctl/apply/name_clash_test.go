package apply_test

import (
	"errors"
	"maps"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/fsm/appspec"
)

// serveOpenProjects is clitest.WithBlog with further open projects, which are empty.
// project_new_test.go has the cases of new projects.
func serveOpenProjects(t *testing.T) *clitest.FakeLeader {
	t.Helper()
	l := clitest.WithBlog(t, fsm.NewestLevel)
	clitest.OpenProjects(t, l, "shop", "store", "wiki")
	return l
}

func TestClashNeedsAChoice(t *testing.T) {
	l := serveOpenProjects(t)
	for _, flags := range []string{"", "--yes", "--dry-run"} {
		clitest.WantRejectedWithoutChange(t, l, "apply -f shop.yaml "+flags, "service db belongs to project blog")
		clitest.WantRejectedWithoutChange(t, l, "apply -f wiki.yaml "+flags, "volume db-data belongs to project blog")
	}
	clitest.WantRejectedWithoutChange(t, l, "apply -f shop.yaml --separate --adopt", "adopt separate")
	if out := clitest.MustRun(t, "apply", "-f", "shop.yaml", "--separate", "--dry-run"); !strings.Contains(out, "service shop-db is new") {
		t.Errorf("the plan does not name shop-db:\n%s", out)
	}
	clitest.WantServices(t, l, "blog/db:db-data blog/web")
	clitest.WantNoChange(t, l, "blog.yaml")

	clitest.MustRun(t, "delete", "db", "--yes")
	clitest.WantRejectedWithoutChange(t, l, "apply -f wiki.yaml --yes", "volume db-data belongs to project blog")
	clitest.MustRun(t, "apply", "-f", "blog.yaml")
	clitest.WantServices(t, l, "blog/db:db-data blog/web")
}

func TestSeparatedNamesStay(t *testing.T) {
	l := serveOpenProjects(t)
	clitest.MustRun(t, "apply", "-f", "shop.yaml", "--separate")
	clitest.WantServices(t, l, clitest.BlogAndShop)
	web, _ := l.View().Service("shop-web")
	if want := map[string]string{"db": "shop-db", "web": "shop-web"}; !maps.Equal(web.Spec.Separated.Services, want) {
		t.Errorf("names in shop-web = %v, want %v", web.Spec.Separated.Services, want)
	}
	clitest.WriteTestFile(t, "all.yaml", clitest.MustRun(t, "get"))
	for _, file := range []string{"shop.yaml", "blog.yaml", "all.yaml"} {
		clitest.WantNoChange(t, l, file)
	}
	clitest.WriteTestFile(t, "twice.yaml", "name: shop\n"+strings.Replace(clitest.WebAndDB, "  web:", "  shop-db:", 1))
	clitest.WantRejectedWithoutChange(t, l, "apply -f twice.yaml --yes", "service shop-db belongs to a separated service of this project")
	clitest.WantRejectedWithoutChange(t, l, "apply -f twice.yaml --yes --adopt", "would both be called shop-db")
	clitest.WriteTestFile(t, "renamed.yaml", "name: store\n"+clitest.WebAndDB)
	clitest.WantRejectedWithoutChange(t, l, "apply -f renamed.yaml", "if this is project shop")

	for _, name := range []string{"db", "web", "shop-db", "shop-web"} {
		clitest.MustRun(t, "delete", name, "--yes")
	}
	if _, err := l.ProposeHere(t.Context(), fsm.RemoveVolume{Key: "db-data"}); err != nil {
		t.Fatal(err)
	}
	clitest.MustRun(t, "apply", "-f", "shop.yaml")
	clitest.WantServices(t, l, "shop/shop-db:shop-db-data shop/shop-web")
}

func TestAdoptKeepsNames(t *testing.T) {
	l := serveOpenProjects(t)
	clitest.WantRejectedWithoutChange(t, l, "apply -f shop.yaml --adopt", "--yes")
	clitest.MustRun(t, "apply", "-f", "shop.yaml", "--adopt", "--yes")
	clitest.WantServices(t, l, "shop/db:db-data shop/web")
	clitest.WantNoChange(t, l, "shop.yaml")
	clitest.WantRejectedWithoutChange(t, l, "apply -f blog.yaml --yes", "volume db-data belongs to project shop")

	clitest.MustRun(t, "apply", "-f", "wiki.yaml", "--adopt")
	clitest.MustRun(t, "apply", "-f", "wiki.yaml", "--separate") // it is shared already
	clitest.WantServices(t, l, "shop/db:db-data shop/web wiki/wikidb:db-data")
}

func TestClashAtAPrompt(t *testing.T) {
	l := serveOpenProjects(t)
	user := clitest.OpenPseudoTerminal(t)
	if _, err := user.WriteString("y\n\nseparate\n"); err != nil {
		t.Fatal(err)
	}
	clitest.WantRejectedWithoutChange(t, l, "apply -f shop.yaml --yes", "--separate or --adopt")
	clitest.WantRejectedWithoutChange(t, l, "apply -f shop.yaml", "nothing was done")
	clitest.WantRejectedWithoutChange(t, l, "apply -f shop.yaml", "nothing was done")
	clitest.MustRun(t, "apply", "-f", "shop.yaml")
	clitest.WantServices(t, l, clitest.BlogAndShop)
}

func TestSharedVolumesAreNotRenamed(t *testing.T) {
	for name, file := range map[string]string{
		"name":        "name: wiki\n" + strings.Replace(clitest.WikiDB, "{db_data: }", "{db_data: {name: db-data}}", 1),
		"external":    "name: wiki\n" + strings.Replace(clitest.WikiDB, "{db_data: }", "{db_data: {external: true}}", 1),
		"native spec": "name: wikidb\nproject: wiki\nimage: x\nprivate: true\nscale: {max: 1}\nvolumes: [{name: db-data, target: /data}]\n",
	} {
		t.Run(name, func(t *testing.T) {
			l := serveOpenProjects(t)
			clitest.WriteTestFile(t, "wiki.yaml", file)
			clitest.MustRun(t, "apply", "-f", "wiki.yaml", "--separate")
			clitest.WantServices(t, l, "blog/db:db-data blog/web wiki/wikidb:db-data")
		})
	}
}

func TestClashesInNativeSpecFiles(t *testing.T) {
	l := serveOpenProjects(t)
	const rest = "image: x\nprivate: true\n"
	clitest.WriteTestFile(t, "own.yaml", "name: db\n"+rest)
	clitest.WantRejectedWithoutChange(t, l, "apply -f own.yaml --yes", "service db belongs to project blog")
	clitest.WantRejectedWithoutChange(t, l, "apply -f own.yaml --separate", "add 'project: NAME'")
	clitest.WriteTestFile(t, "own.yaml", "name: db\nproject: shop\nvolumes: [{name: db-data, target: /data}]\n"+rest)
	clitest.WantRejectedWithoutChange(t, l, "apply -f own.yaml --separate", "would both write to volume db-data")

	clitest.WriteTestFile(t, "own.yaml", "name: wikidb\n"+rest)
	clitest.MustRun(t, "apply", "-f", "own.yaml")
	clitest.WantNoChange(t, l, "own.yaml")
	clitest.WantRejectedWithoutChange(t, l, "apply -f wiki.yaml --yes", "service wikidb belongs to an application without a project")
	clitest.WriteTestFile(t, "own.yaml", "name: wikidb\nproject: tools\n"+rest)
	clitest.MustRun(t, "apply", "-f", "own.yaml", "--yes")
	clitest.WantServices(t, l, "blog/db:db-data blog/web tools/wikidb")
}

func TestSeparateRequiresFinishedUpgrade(t *testing.T) {
	l := clitest.WithBlog(t, fsm.VolumeLevel-1)
	clitest.WantRejectedWithoutChange(t, l, "apply -f shop.yaml --yes", "service db belongs to project blog")
	clitest.WantRejectedWithoutChange(t, l, "apply -f shop.yaml --separate", "orchctl upgrade --finish")
	clitest.MustRun(t, "apply", "-f", "shop.yaml", "--adopt", "--yes")
	clitest.WantServices(t, l, "shop/db:db-data shop/web")
}

func TestRoutesAreNotSeparated(t *testing.T) {
	l := serveOpenProjects(t)
	public := strings.Replace(clitest.WebAndDB, "{image: web}", "{image: web, ports: ['80:80']}", 1)
	clitest.WriteTestFile(t, "blog.yaml", "name: blog\n"+public)
	clitest.WriteTestFile(t, "shop.yaml", "name: shop\n"+public)
	clitest.MustRun(t, "apply", "-f", "blog.yaml", "--yes")
	clitest.WantRejectedWithoutChange(t, l, "apply -f shop.yaml --separate --yes", "route / belongs to service web")
}

func TestPruneDeletesFirstAndOnlyWithinProject(t *testing.T) {
	l := serveOpenProjects(t)
	clitest.MustRun(t, "apply", "-f", "shop.yaml", "--separate")
	clitest.WriteTestFile(t, "shop.yaml", "name: shop\n"+strings.Replace(clitest.WebAndDB, "  db:", "  pg:", 1))
	out := clitest.MustRun(t, "apply", "-f", "shop.yaml", "--prune", "--yes")
	clitest.WantServices(t, l, "blog/db:db-data shop/pg:shop-db-data shop/shop-web blog/web")
	if deleted := strings.Index(out, "shop-db is draining"); deleted < 0 || deleted > strings.Index(out, "pg applied") {
		t.Errorf("shop-db was not deleted before pg was applied:\n%s", out)
	}
}

func TestAnonymousVolumes(t *testing.T) {
	const plain, anonymous = "name: a\nservices: {old: {image: x}}", "name: a\nservices: {old: {image: x, volumes: [/data]}, new: {image: x, volumes: [/data]}}"
	for level, wantKept := range map[int]int{fsm.VolumeLevel: 1, fsm.VolumeLevel - 1: 0} {
		l := clitest.WithBlog(t, level)
		clitest.WriteTestFile(t, "a.yaml", plain)
		clitest.MustRun(t, "apply", "-f", "a.yaml")
		clitest.WriteTestFile(t, "a.yaml", anonymous)
		if out := clitest.MustRun(t, "apply", "-f", "a.yaml"); !strings.Contains(out, "/data in old: the volume has no name") {
			t.Errorf("level %d: no note about old's volume:\n%s", level, out)
		}
		old, _ := l.View().Service("old")
		added, _ := l.View().Service("new")
		if old.Newest().Number != 1 || len(added.Spec.Volumes) != wantKept {
			t.Errorf("level %d: old is at revision %d and new has %v, want 1 and %d volumes",
				level, old.Newest().Number, added.Spec.Volumes, wantKept)
		}
		clitest.WantNoChange(t, l, "a.yaml")
	}
}

// The server rejects takeovers from another client, and from an orchctl that lost a race with
// another project.
func TestServerRejectsTakeovers(t *testing.T) {
	l := serveOpenProjects(t)
	clitest.MustRun(t, "apply", "-f", "shop.yaml", "--separate")
	c := api.NewClient("run/node1/orchd.sock", nil)
	defer c.Close()
	db := appspec.Spec{Name: "db", Image: "x", Project: "store", Private: true}
	for name, err := range map[string]error{
		"another project's service": c.Apply(t.Context(), db, api.ApplyOptions{KeepProject: true}),
		"a separated service":       c.Apply(t.Context(), appspec.Spec{Name: "db", Image: "x", Project: "shop"}, api.ApplyOptions{}),
		"a separated volume": c.Apply(t.Context(),
			appspec.Spec{Name: "x", Image: "x", Project: "shop", Volumes: []appspec.Volume{{Name: "db-data", Target: "/d"}}}, api.ApplyOptions{}),
	} {
		if !errors.Is(err, fsm.ErrProjectConflict) {
			t.Errorf("%s: error = %v, want a project conflict", name, err)
		}
	}
	clitest.WantServices(t, l, clitest.BlogAndShop)
	if p, err := c.Plan(t.Context(), db, api.ApplyOptions{}); err != nil || !strings.Contains(p.Note, "replaces service db of project blog") {
		t.Errorf("note = %q, %v; want a warning", p.Note, err)
	}
}

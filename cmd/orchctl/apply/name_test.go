package apply_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

const nativeDB = "name: db\nimage: postgres\nprivate: true\nvolumes: [{name: data, target: /data}]\n"

func TestIsolatedProjectNeedsNoSeparate(t *testing.T) {
	l := clitest.WithBlog(t, fsm.NewestLevel)
	clitest.Isolate(t, l, "shop")
	clitest.MustRun(t, "apply", "-f", "shop.yaml")
	clitest.WantServices(t, l, clitest.BlogAndShop)
	clitest.WriteTestFile(t, "all.yaml", clitest.MustRun(t, "get"))
	clitest.WantNoChange(t, l, "shop.yaml")
	clitest.WantNoChange(t, l, "all.yaml")

	// A new service changes no other, and a name that is free gets the prefix too.
	more := strings.Replace(clitest.WebAndDB, "  web:", "  worker: {image: web, depends_on: [db], volumes: ['named:/n']}\n  web:", 1)
	clitest.WriteTestFile(t, "more.yaml", "name: shop\n"+strings.Replace(more, "{db_data: }", "{db_data: , named: {name: files}}", 1))
	clitest.MustRun(t, "apply", "-f", "more.yaml")
	clitest.WantServices(t, l, "blog/db:db-data shop/shop-db:shop-db-data shop/shop-web shop/shop-worker:shop-files blog/web")
	if worker, _ := l.View().Service("shop-worker"); worker.Spec.DependsOn["shop-db"] == "" {
		t.Errorf("depends_on = %v, want shop-db", worker.Spec.DependsOn)
	}
	clitest.WantNoChange(t, l, "more.yaml")

	clitest.WriteTestFile(t, "skipped.yaml", "name: shop\n"+strings.Replace(clitest.WebAndDB, "{image: web}", "{image: web, profiles: [site]}", 1))
	clitest.MustRun(t, "apply", "-f", "skipped.yaml", "--prune", "--yes")
	clitest.WantServices(t, l, clitest.BlogAndShop)
}

func TestIsolatingKeepsNamesAndData(t *testing.T) {
	l := clitest.WithBlog(t, fsm.NewestLevel)
	clitest.OpenProjects(t, l, "shop", "other")
	clitest.MustRun(t, "apply", "-f", "shop.yaml", "--separate")
	clitest.WriteTestFile(t, "queue.yaml", "project: blog\n"+strings.Replace(nativeDB, "name: db", "name: queue", 1))
	clitest.MustRun(t, "apply", "-f", "queue.yaml")
	clitest.Isolate(t, l, "blog", "shop")
	clitest.WriteTestFile(t, "all.yaml", clitest.MustRun(t, "get"))
	for _, file := range []string{"blog.yaml", "shop.yaml", "queue.yaml", "all.yaml"} {
		clitest.WantNoChange(t, l, file)
	}
	for _, name := range []string{"db", "web", "queue", "shop-db", "shop-web"} {
		clitest.MustRun(t, "delete", name, "--yes")
	}
	clitest.WriteTestFile(t, "other.yaml", "name: other\nservices: {web: {image: web}}\n")
	clitest.WantRejectedWithoutChange(t, l, "apply -f other.yaml --yes", "project blog")
	for _, file := range []string{"blog.yaml", "shop.yaml", "queue.yaml"} {
		clitest.MustRun(t, "apply", "-f", file)
	}
	clitest.WantServices(t, l, "blog/db:db-data blog/queue:data shop/shop-db:shop-db-data shop/shop-web blog/web")
}

func TestOneSpecAsTwoProjects(t *testing.T) {
	l := clitest.WithBlog(t, fsm.NewestLevel)
	clitest.Isolate(t, l, "a", "b")
	clitest.WriteTestFile(t, "db.yaml", nativeDB)
	clitest.MustRun(t, "apply", "-f", "db.yaml", "-p", "a")
	t.Setenv("ORCH_PROJECT", "b")
	clitest.MustRun(t, "apply", "-f", "db.yaml")
	clitest.WantServices(t, l, "a/a-db:a-data b/b-db:b-data blog/db:db-data blog/web")
	clitest.WantNoChange(t, l, "db.yaml")
	clitest.WriteTestFile(t, "a.yaml", "project: a\n"+nativeDB)
	clitest.WantRejectedWithoutChange(t, l, "apply -f a.yaml", "has 'project: a', but the command is for project b")
	clitest.WantRejectedWithoutChange(t, l, "apply -f db.yaml -p A!", "expected a name of lower-case")

	// -p makes a copy, and does not move a service that has no project.
	clitest.WriteTestFile(t, "site.yaml", "name: site\nimage: web\nprivate: true\n")
	clitest.MustRun(t, "apply", "-f", "site.yaml", "-p", "")
	clitest.WantOutput(t, "apply -f site.yaml -p c", "service c-site is new")
	clitest.OpenProjects(t, l, "d")
	clitest.WantRejectedWithoutChange(t, l, "apply -f site.yaml -p d --yes", "service site belongs to an application without a project")
}

func TestIsolatedProjectTakesNoName(t *testing.T) {
	l := clitest.WithBlog(t, fsm.NewestLevel)
	clitest.Isolate(t, l, "shop")
	clitest.WriteTestFile(t, "service.yaml", "name: shop-web\nimage: web\nprivate: true\n")
	clitest.WriteTestFile(t, "volume.yaml", strings.NewReplacer("name: db", "name: other", "name: data", "name: shop-db-data").Replace(nativeDB))
	clitest.WantRejectedWithoutChange(t, l, "apply -f shop.yaml --adopt --yes", "project shop is isolated, so it cannot adopt")
	clitest.MustRun(t, "apply", "-f", "service.yaml", "-f", "volume.yaml")
	clitest.WantRejectedWithoutChange(t, l, "apply -f shop.yaml --yes --separate", "would be called shop-web, but that name belongs to an application without")
	clitest.WantRejectedWithoutChange(t, l, "apply -f shop.yaml --yes", "would be called shop-db-data, but")

	clitest.Isolate(t, l, "blog")
	clitest.OpenProjects(t, l, "wiki")
	clitest.WantRejectedWithoutChange(t, l, "apply -f wiki.yaml --adopt --yes", "volume db-data cannot be adopted, because project blog is isolated")
	clitest.MustRun(t, "apply", "-f", "wiki.yaml", "--separate")
}

func TestNewProjectIsOpenUntilTheUpgradeIsFinished(t *testing.T) {
	l := clitest.WithBlog(t, fsm.SafeDefaultsLevel-1)
	clitest.WriteTestFile(t, "tools.yaml", "name: tools\nservices: {tool: {image: web}}\n")
	clitest.WantOutput(t, "apply -f tools.yaml", "project tools is new and open", "'orchctl upgrade --finish' first")

	clitest.SetLevelTo(t, l, fsm.SafeDefaultsLevel)
	clitest.MustRun(t, "apply", "-f", "tools.yaml")
	clitest.MustRun(t, "apply", "-f", "shop.yaml", "--separate")
	wantProjects(t, l, "blog* shop tools*")
}

func TestNewProjectSharesNoVolumeByAccident(t *testing.T) {
	l := clitest.WithBlog(t, fsm.NewestLevel)
	clitest.WriteTestFile(t, "sharing.yaml", "name: wiki\n"+strings.Replace(clitest.WikiDB, "{db_data: }", "{db_data: {external: true}}", 1))
	clitest.WantRejectedWithoutChange(t, l, "apply -f sharing.yaml", "--share")
	clitest.MustRun(t, "apply", "-f", "sharing.yaml", "--share")
	clitest.WantServices(t, l, "blog/db:db-data blog/web wiki/wikidb:db-data")
}

func TestApplyDefinesTheNamesOfItsFile(t *testing.T) {
	l := clitest.WithBlog(t, fsm.ProjectLevel-1)
	const site = "name: site\nservices:\n  front: {image: web}\n"
	clitest.WriteTestFile(t, "site.yaml", site+"  db: {image: postgres, profiles: [all]}\n  my_cache: {image: redis, profiles: [all], networks: {default: {aliases: [kv]}}}\n")
	clitest.MustRun(t, "apply", "-f", "site.yaml")
	if _, err := l.ProposeHere(t.Context(), fsm.SetLevel{Level: fsm.ProjectLevel, Seen: 1 << 20}); err != nil {
		t.Fatal(err)
	}
	wantNames := func(project, names, outside string) {
		t.Helper()
		p, _ := l.View().Project(project)
		if got := strings.Join(slices.Sorted(slices.Values(p.Names)), " "); got != names || strings.Join(p.OutsideNames, " ") != outside {
			t.Errorf("project %s has the names %q and %q outside, want %q and %q", project, got, p.OutsideNames, names, outside)
		}
	}
	clitest.MustRun(t, "apply", "-f", "site.yaml", "--dry-run")
	wantNames("site", "front", "")
	clitest.WantOutput(t, "apply -f site.yaml", "nothing changes", "as they did before the upgrade: db;")
	wantNames("site", "front kv my-cache my_cache", "db")

	clitest.MustRun(t, "apply", "-f", "site.yaml", "-p", "renamed", "--adopt", "--yes")
	wantNames("renamed", "front kv my-cache my_cache", "db")
	if _, exists := l.View().Project("site"); exists {
		t.Error("the adopted project still has a record")
	}
	clitest.WriteTestFile(t, "site.yaml", site)
	clitest.MustRun(t, "apply", "-f", "site.yaml", "-p", "renamed", "--prune")
	wantNames("renamed", "front", "")
}

func TestSharingIsShownAndNeedsConsent(t *testing.T) {
	l := clitest.WithBlog(t, fsm.NewestLevel)
	clitest.WriteTestFile(t, "site.yaml", "name: site\nproject: blog\nimage: web\nhosts: [blog.example]\n")
	clitest.MustRun(t, "apply", "-f", "site.yaml")
	clitest.WriteTestFile(t, "other.yaml", `services:
  login: {image: web, x-orch: {hosts: [blog.example], routes: ["/${DIR}"]}}
  reader: {image: web, volumes: ['data:/data:ro']}
volumes: {data: {external: true, name: db-data}}
`)
	t.Setenv("DIR", "a")
	clitest.Isolate(t, l, "a")
	clitest.WantRejectedWithoutChange(t, l, "apply -f other.yaml -p a --yes", "--share")
	clitest.WantOutput(t, "apply -f other.yaml -p a --share", "route blog.example/a is on a host that project blog serves", "volume db-data belongs to project blog")
	clitest.WantOutput(t, "apply -f other.yaml -p a", "nothing changes")
	for _, name := range []string{"a-login", "a-reader"} {
		clitest.MustRun(t, "delete", name, "--yes")
	}

	clitest.OpenProjects(t, l, "b")
	func(stdin *os.File) {
		defer func() { os.Stdin = stdin }()
		if _, err := clitest.OpenPseudoTerminal(t).WriteString("n\n"); err != nil {
			t.Fatal(err)
		}
		clitest.WantRejectedWithoutChange(t, l, "apply -f other.yaml -p b", "nothing was done")
	}(os.Stdin)
	clitest.WantOutput(t, "apply -f other.yaml -p b", "service login shares with another project", "service login applied")
}

func TestCopyIsToldHowToGetItsOwnHostAndPort(t *testing.T) {
	l := clitest.WithBlog(t, fsm.NewestLevel)
	clitest.Isolate(t, l, "shop", "staging")
	for service, want := range map[string]string{"{image: web, x-orch: {hosts: [shop.example]}}": `hosts: ["${HOST}"]`, "{image: postgres, ports: ['5432:5432']}": "${PORT}"} {
		clitest.WriteTestFile(t, "copy.yaml", "services: {app: "+service+"}\n")
		clitest.MustRun(t, "apply", "-f", "copy.yaml", "-p", "shop", "--yes")
		clitest.WantRejectedWithoutChange(t, l, "apply -f copy.yaml -p staging", want)
		clitest.WantRejectedWithoutChange(t, l, "apply -f copy.yaml -p staging", "--env-file staging.env")
	}
}

func TestSharedWithReplacesNoContainer(t *testing.T) {
	l := clitest.WithBlog(t, fsm.NewestLevel)
	const file = "name: shop\nservices: {api: {image: web, networks: [edge], x-orch: {shared_with: [%s]}}}\nnetworks: {edge: {external: true}}\n"
	clitest.WriteTestFile(t, "api.yaml", fmt.Sprintf(file, ""))
	clitest.WantOutput(t, "apply -f api.yaml", "networks.edge: connects the isolated projects")
	clitest.WriteTestFile(t, "api.yaml", fmt.Sprintf(file, "blog, blgo"))
	clitest.WantOutput(t, "apply -f api.yaml --yes", "there is no project blgo,")
	if sv, _ := l.View().Service("api"); len(sv.Spec.SharedWith) != 2 || sv.Newest().Build != 1 {
		t.Errorf("shared_with = %v at build %d, want two projects at build 1", sv.Spec.SharedWith, sv.Newest().Build)
	}
}

// The first apply waits at its prompt, after it has planned, while the second takes the volume of
// the directory that both mount.
func TestOnlyOneOfTwoAppliesGetsAVolume(t *testing.T) {
	l := clitest.WithBlog(t, fsm.NewestLevel)
	clitest.WriteTestFile(t, "a.yaml", "name: a\nservices: {one: {image: web}}\n")
	clitest.MustRun(t, "apply", "-f", "a.yaml")
	clitest.WriteTestFile(t, "a.yaml", "name: a\nservices: {one: {image: web, volumes: ['./d:/d']}}\n")
	clitest.WriteTestFile(t, "b.yaml", "name: b\nservices: {two: {image: web, volumes: ['./d:/d']}}\n")
	user := clitest.OpenPseudoTerminal(t)
	atPrompt := writerFunc(func(text []byte) (int, error) {
		if bytes.Contains(text, []byte("[y/N]")) {
			clitest.MustRun(t, "apply", "-f", "b.yaml", "--yes")
			user.WriteString("y\n")
		}
		return len(text), nil
	})
	if err := clitest.Execute(t.Context(), []string{"apply", "-f", "a.yaml"}, io.Discard, atPrompt); !errors.Is(err, fsm.ErrProjectConflict) {
		t.Errorf("the slower apply: error %v, want a project conflict", err)
	}
	if one, _ := l.View().Service("one"); len(one.Spec.Volumes) > 0 {
		t.Errorf("both projects have %v", one.Spec.Volumes)
	}
	clitest.WantRejectedWithoutChange(t, l, "apply -f a.yaml --yes", "belongs to project b")
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

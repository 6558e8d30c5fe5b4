package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"orch/fsm"
)

const nativeDB = "name: db\nimage: postgres\nprivate: true\nvolumes: [{name: data, target: /data}]\n"

// isolate creates isolated projects, or isolates existing ones.
func isolate(t *testing.T, l *fakeLeader, projects ...string) {
	t.Helper()
	for _, name := range projects {
		p, _ := l.View().Project(name)
		if _, err := l.ProposeHere(t.Context(), fsm.PutProject{Name: name, Isolated: true, Base: p.Index}); err != nil {
			t.Fatal(err)
		}
	}
}

func TestIsolatedProjectNeedsNoSeparate(t *testing.T) {
	l := withBlog(t, fsm.NewestLevel)
	isolate(t, l, "shop")
	mustRun(t, "apply", "-f", "shop.yaml")
	wantServices(t, l, blogAndShop)
	writeTestFile(t, "all.yaml", mustRun(t, "get"))
	wantNoChange(t, l, "shop.yaml")
	wantNoChange(t, l, "all.yaml")

	// A new service changes no other, and a name that is free gets the prefix too.
	more := strings.Replace(webAndDB, "  web:", "  worker: {image: web, depends_on: [db], volumes: ['named:/n']}\n  web:", 1)
	writeTestFile(t, "more.yaml", "name: shop\n"+strings.Replace(more, "{db_data: }", "{db_data: , named: {name: files}}", 1))
	mustRun(t, "apply", "-f", "more.yaml")
	wantServices(t, l, "blog/db:db-data shop/shop-db:shop-db-data shop/shop-web shop/shop-worker:shop-files blog/web")
	if worker, _ := l.View().Service("shop-worker"); worker.Spec.DependsOn["shop-db"] == "" {
		t.Errorf("depends_on = %v, want shop-db", worker.Spec.DependsOn)
	}
	wantNoChange(t, l, "more.yaml")

	writeTestFile(t, "skipped.yaml", "name: shop\n"+strings.Replace(webAndDB, "{image: web}", "{image: web, profiles: [site]}", 1))
	mustRun(t, "apply", "-f", "skipped.yaml", "--prune", "--yes")
	wantServices(t, l, blogAndShop)
}

func TestIsolatingKeepsNamesAndData(t *testing.T) {
	l := withBlog(t, fsm.NewestLevel)
	mustRun(t, "apply", "-f", "shop.yaml", "--separate")
	writeTestFile(t, "queue.yaml", "project: blog\n"+strings.Replace(nativeDB, "name: db", "name: queue", 1))
	mustRun(t, "apply", "-f", "queue.yaml")
	isolate(t, l, "blog", "shop")
	writeTestFile(t, "all.yaml", mustRun(t, "get"))
	for _, file := range []string{"blog.yaml", "shop.yaml", "queue.yaml", "all.yaml"} {
		wantNoChange(t, l, file)
	}
	for _, name := range []string{"db", "web", "queue", "shop-db", "shop-web"} {
		mustRun(t, "delete", name, "--yes")
	}
	writeTestFile(t, "other.yaml", "name: other\nservices: {web: {image: web}}\n")
	wantRejectedWithoutChange(t, l, "apply -f other.yaml --yes", "project blog")
	for _, file := range []string{"blog.yaml", "shop.yaml", "queue.yaml"} {
		mustRun(t, "apply", "-f", file)
	}
	wantServices(t, l, "blog/db:db-data blog/queue:data shop/shop-db:shop-db-data shop/shop-web blog/web")
}

func TestOneSpecAsTwoProjects(t *testing.T) {
	l := withBlog(t, fsm.NewestLevel)
	isolate(t, l, "a", "b")
	writeTestFile(t, "db.yaml", nativeDB)
	mustRun(t, "apply", "-f", "db.yaml", "-p", "a")
	t.Setenv("ORCH_PROJECT", "b")
	mustRun(t, "apply", "-f", "db.yaml")
	wantServices(t, l, "a/a-db:a-data b/b-db:b-data blog/db:db-data blog/web")
	wantNoChange(t, l, "db.yaml")
	writeTestFile(t, "a.yaml", "project: a\n"+nativeDB)
	wantRejectedWithoutChange(t, l, "apply -f a.yaml", "has 'project: a', but the command is for project b")
	wantRejectedWithoutChange(t, l, "apply -f db.yaml -p A!", "expected a name of lower-case")

	// -p makes a copy, and does not move a service that has no project.
	writeTestFile(t, "site.yaml", "name: site\nimage: web\nprivate: true\n")
	mustRun(t, "apply", "-f", "site.yaml", "-p", "")
	wantRejectedWithoutChange(t, l, "apply -f site.yaml -p c --yes", "service site belongs to an application without a project")
}

func TestIsolatedProjectTakesNoName(t *testing.T) {
	l := withBlog(t, fsm.NewestLevel)
	isolate(t, l, "shop")
	writeTestFile(t, "service.yaml", "name: shop-web\nimage: web\nprivate: true\n")
	writeTestFile(t, "volume.yaml", strings.NewReplacer("name: db", "name: other", "name: data", "name: shop-db-data").Replace(nativeDB))
	wantRejectedWithoutChange(t, l, "apply -f shop.yaml --adopt --yes", "project shop is isolated, so it cannot adopt")
	mustRun(t, "apply", "-f", "service.yaml", "-f", "volume.yaml")
	wantRejectedWithoutChange(t, l, "apply -f shop.yaml --yes --separate", "would be called shop-web, but that name belongs to an application without")
	wantRejectedWithoutChange(t, l, "apply -f shop.yaml --yes", "would be called shop-db-data, but")

	isolate(t, l, "blog")
	wantRejectedWithoutChange(t, l, "apply -f wiki.yaml --adopt --yes", "volume db-data cannot be adopted, because project blog is isolated")
	mustRun(t, "apply", "-f", "wiki.yaml", "--separate")
}

func TestFirstApplyOffersIsolation(t *testing.T) {
	l := withBlog(t, fsm.NewestLevel)
	writeTestFile(t, "tools.yaml", "name: tools\nservices: {tool: {image: web}}\n")
	wantOutput(t, "apply -f tools.yaml --dry-run", "project tools is new and open")
	if _, exists := l.View().Project("tools"); exists {
		t.Error("a dry run has created the project")
	}
	user := openPseudoTerminal(t)
	if _, err := user.WriteString("what\n\n\nn\n"); err != nil {
		t.Fatal(err)
	}
	wantRejectedWithoutChange(t, l, "apply -f shop.yaml", "nothing was done")
	writeTestFile(t, "sharing.yaml", "name: wiki\n"+strings.Replace(wikiDB, "{db_data: }", "{db_data: {external: true}}", 1))
	wantRejectedWithoutChange(t, l, "apply -f sharing.yaml", "--share")
	mustRun(t, "apply", "-f", "shop.yaml")
	wantServices(t, l, blogAndShop)
	wantNoChange(t, l, "shop.yaml")
	mustRun(t, "apply", "-f", "tools.yaml")
	if v := l.View(); !v.IsIsolated("shop") || v.IsIsolated("tools") {
		t.Errorf("projects = %+v, want shop isolated and tools open", v.Projects)
	}
}

func TestApplyDefinesTheNamesOfItsFile(t *testing.T) {
	l := withBlog(t, fsm.ProjectLevel-1)
	const site = "name: site\nservices:\n  front: {image: web}\n"
	writeTestFile(t, "site.yaml", site+"  db: {image: postgres, profiles: [all]}\n  my_cache: {image: redis, profiles: [all], networks: {default: {aliases: [kv]}}}\n")
	mustRun(t, "apply", "-f", "site.yaml")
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
	mustRun(t, "apply", "-f", "site.yaml", "--dry-run")
	wantNames("site", "front", "")
	wantOutput(t, "apply -f site.yaml", "nothing changes", "as they did before the upgrade: db;")
	wantNames("site", "front kv my-cache my_cache", "db")

	mustRun(t, "apply", "-f", "site.yaml", "-p", "renamed", "--adopt", "--yes")
	wantNames("renamed", "front kv my-cache my_cache", "db")
	if _, exists := l.View().Project("site"); exists {
		t.Error("the adopted project still has a record")
	}
	writeTestFile(t, "site.yaml", site)
	mustRun(t, "apply", "-f", "site.yaml", "-p", "renamed", "--prune")
	wantNames("renamed", "front", "")
}

func TestSharingIsShownAndNeedsConsent(t *testing.T) {
	l := withBlog(t, fsm.NewestLevel)
	writeTestFile(t, "site.yaml", "name: site\nproject: blog\nimage: web\nhosts: [blog.example]\n")
	mustRun(t, "apply", "-f", "site.yaml")
	writeTestFile(t, "other.yaml", `services:
  login: {image: web, x-orch: {hosts: [blog.example], routes: ["/${DIR}"]}}
  reader: {image: web, volumes: ['data:/data:ro']}
volumes: {data: {external: true, name: db-data}}
`)
	t.Setenv("DIR", "a")
	isolate(t, l, "a")
	wantRejectedWithoutChange(t, l, "apply -f other.yaml -p a --yes", "--share")
	wantOutput(t, "apply -f other.yaml -p a --share", "route blog.example/a is on a host that project blog serves", "volume db-data belongs to project blog")
	wantOutput(t, "apply -f other.yaml -p a", "nothing changes")
	for _, name := range []string{"a-login", "a-reader"} {
		mustRun(t, "delete", name, "--yes")
	}

	func(stdin *os.File) {
		defer func() { os.Stdin = stdin }()
		if _, err := openPseudoTerminal(t).WriteString("n\nn\n"); err != nil {
			t.Fatal(err)
		}
		wantRejectedWithoutChange(t, l, "apply -f other.yaml -p b", "nothing was done")
	}(os.Stdin)
	wantOutput(t, "apply -f other.yaml -p b", "service login shares with another project", "service login applied")
}

func TestCopyIsToldHowToGetItsOwnHostAndPort(t *testing.T) {
	l := withBlog(t, fsm.NewestLevel)
	isolate(t, l, "shop", "staging")
	for service, want := range map[string]string{"{image: web, x-orch: {hosts: [shop.example]}}": `hosts: ["${HOST}"]`, "{image: postgres, ports: ['5432:5432']}": "${PORT}"} {
		writeTestFile(t, "copy.yaml", "services: {app: "+service+"}\n")
		mustRun(t, "apply", "-f", "copy.yaml", "-p", "shop", "--yes")
		wantRejectedWithoutChange(t, l, "apply -f copy.yaml -p staging", want)
		wantRejectedWithoutChange(t, l, "apply -f copy.yaml -p staging", "--env-file staging.env")
	}
}

func TestSharedWithReplacesNoContainer(t *testing.T) {
	l := withBlog(t, fsm.NewestLevel)
	const file = "name: shop\nservices: {api: {image: web, networks: [edge], x-orch: {shared_with: [%s]}}}\nnetworks: {edge: {external: true}}\n"
	writeTestFile(t, "api.yaml", fmt.Sprintf(file, ""))
	wantOutput(t, "apply -f api.yaml", "x-orch: {shared_with: [shop]}")
	writeTestFile(t, "api.yaml", fmt.Sprintf(file, "blog, blgo"))
	wantOutput(t, "apply -f api.yaml --yes", "there is no project blgo,")
	if sv, _ := l.View().Service("api"); len(sv.Spec.SharedWith) != 2 || sv.Newest().Build != 1 {
		t.Errorf("shared_with = %v at build %d, want two projects at build 1", sv.Spec.SharedWith, sv.Newest().Build)
	}
}

// The first apply waits at its prompt, after it has planned, while the second takes the volume of
// the directory that both mount.
func TestOnlyOneOfTwoAppliesGetsAVolume(t *testing.T) {
	l := withBlog(t, fsm.NewestLevel)
	writeTestFile(t, "a.yaml", "name: a\nservices: {one: {image: web}}\n")
	mustRun(t, "apply", "-f", "a.yaml")
	writeTestFile(t, "a.yaml", "name: a\nservices: {one: {image: web, volumes: ['./d:/d']}}\n")
	writeTestFile(t, "b.yaml", "name: b\nservices: {two: {image: web, volumes: ['./d:/d']}}\n")
	user := openPseudoTerminal(t)
	atPrompt := writerFunc(func(text []byte) (int, error) {
		if bytes.Contains(text, []byte("[y/N]")) {
			mustRun(t, "apply", "-f", "b.yaml", "--yes")
			user.WriteString("y\n")
		}
		return len(text), nil
	})
	if err := run(t.Context(), []string{"apply", "-f", "a.yaml"}, io.Discard, atPrompt); !errors.Is(err, fsm.ErrProjectConflict) {
		t.Errorf("the slower apply: error %v, want a project conflict", err)
	}
	if one, _ := l.View().Service("one"); len(one.Spec.Volumes) > 0 {
		t.Errorf("both projects have %v", one.Spec.Volumes)
	}
	wantRejectedWithoutChange(t, l, "apply -f a.yaml --yes", "belongs to project b")
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

func TestSnapshotRestoresProjects(t *testing.T) {
	old := withBlog(t, fsm.NewestLevel)
	isolate(t, old, "blog", "shop", "empty")
	mustRun(t, "project", "set", "shop", "--host", "shop.example")
	writeTestFile(t, "shop.yaml", "name: shop\n"+strings.Replace(webAndDB, "  web:", "  cache: {image: redis, profiles: [all]}\n  web:", 1))
	mustRun(t, "apply", "-f", "shop.yaml")
	snapshot := t.TempDir() + "/all.snap"
	mustRun(t, "snapshot", "save", snapshot)

	wantRejectedWithoutChange(t, withBlog(t, fsm.ProjectLevel-1), "snapshot restore --yes "+snapshot, "project blog is isolated, which this cluster")

	l := withBlog(t, fsm.NewestLevel)
	wantOutput(t, "snapshot restore --yes "+snapshot, "Project blog is isolated again", "Project shop is created")
	wantServices(t, l, blogAndShop)
	for _, want := range old.View().Projects {
		if got, _ := l.View().Project(want.Name); !got.Isolated || !got.Settings.Equal(want.Settings) || !slices.Equal(got.Names, want.Names) ||
			!slices.Equal(l.View().ProjectVolumes(want.Name), old.View().ProjectVolumes(want.Name)) {
			t.Errorf("project = %+v, want %+v", got, want)
		}
	}
	wantNoChange(t, l, "shop.yaml")
	before := l.View().Applied
	if mustRun(t, "snapshot", "restore", "--yes", snapshot); l.View().Applied != before {
		t.Error("a second restore changed the cluster")
	}

	// In an empty cluster too, the names from before the isolation stay.
	empty := newVolumeCluster(t)
	empty.key = l.key
	writeTestFile(t, "blog.yaml", "name: blog\n"+webAndDB)
	mustRun(t, "snapshot", "restore", "--yes", snapshot)
	mustRun(t, "down", "-p", "blog", "--yes")
	wantOutput(t, "down -p blog --volumes --yes", "delete volume db-data")
	mustRun(t, "apply", "-f", "blog.yaml")
	wantServices(t, empty.fakeLeader, blogAndShop)
}

func TestImagesArePrunedByProject(t *testing.T) {
	l := withBlog(t, fsm.NewestLevel)
	isolate(t, l, "a", "b")
	for key, project := range map[string]string{"1:aa": "a", "1:bb": "b", "1:cc": ""} {
		if _, err := l.ProposeHere(t.Context(), fsm.KeepImage{Key: key, Name: "app:" + key[2:], Project: project}); err != nil {
			t.Fatal(err)
		}
	}
	wantRejectedWithoutChange(t, l, "images prune -p c", "no such project")
	if out := mustRun(t, "images", "prune", "-p", "a"); !strings.Contains(out, "app:aa") || len(l.View().Images) != 2 {
		t.Errorf("images = %+v after\n%s, want all but a's", l.View().Images, out)
	}
}

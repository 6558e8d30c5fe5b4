package main

import (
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
	for _, file := range []string{"blog.yaml", "shop.yaml", "queue.yaml"} {
		mustRun(t, "apply", "-f", file)
	}
	wantServices(t, l, "blog/blog-db:db-data blog/blog-queue:data blog/blog-web shop/shop-db:shop-db-data shop/shop-web")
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

package main

import (
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
)

const (
	webAndDB = "services:\n  db: {image: postgres, volumes: ['db_data:/data'], environment: {PASSWORD: x}}\n  web: {image: web}\nvolumes: {db_data: }\n"
	wikiDB   = "services:\n  wikidb: {image: mariadb, volumes: ['db_data:/data']}\nvolumes: {db_data: }\n"
)

// withBlog returns a cluster at the given level in which project blog runs webAndDB. shop.yaml has
// the same services, and wiki.yaml the same volume.
func withBlog(t *testing.T, level int) *fakeLeader {
	t.Helper()
	l := serveFakeLeader(t)
	l.key = make([]byte, 32)
	if _, err := l.ProposeHere(t.Context(), fsm.SetLevel{Level: level, Seen: 1 << 20}); err != nil {
		t.Fatal(err)
	}
	writeTestFile(t, "blog.yaml", "name: blog\n"+webAndDB)
	writeTestFile(t, "shop.yaml", "name: shop\n"+webAndDB)
	writeTestFile(t, "wiki.yaml", "name: wiki\n"+wikiDB)
	mustRun(t, "apply", "-f", "blog.yaml")
	return l
}

// wantServices compares each service, as PROJECT/NAME:VOLUME, with want.
func wantServices(t *testing.T, l *fakeLeader, want string) {
	t.Helper()
	var got []string
	for _, sv := range l.View().Services {
		text := sv.Spec.Project + "/" + sv.Name
		for _, v := range sv.Spec.Volumes {
			text += ":" + v.Name
		}
		got = append(got, text)
	}
	if strings.Join(got, " ") != want {
		t.Fatalf("services = %s, want %s", strings.Join(got, " "), want)
	}
}

// wantRejectedWithoutChange checks that a command fails with that text and changes nothing.
func wantRejectedWithoutChange(t *testing.T, l *fakeLeader, args, want string) {
	t.Helper()
	before := l.View().Applied
	if _, err := runCLI(t, strings.Fields(args)...); err == nil || !strings.Contains(err.Error(), want) || l.View().Applied != before {
		t.Errorf("orchctl %s: error %v after %d writes, want %q and none", args, err, l.View().Applied-before, want)
	}
}

func wantNoChange(t *testing.T, l *fakeLeader, file string) {
	t.Helper()
	before := l.View().Applied
	if out := mustRun(t, "apply", "-f", file); l.View().Applied != before {
		t.Errorf("applying %s changed the cluster:\n%s", file, out)
	}
}

const blogAndShop = "blog/db:db-data shop/shop-db:shop-db-data shop/shop-web blog/web"

func TestClashNeedsAChoice(t *testing.T) {
	l := withBlog(t, fsm.NewestLevel)
	for _, flags := range []string{"", "--yes", "--dry-run"} {
		wantRejectedWithoutChange(t, l, "apply -f shop.yaml "+flags, "service db belongs to project blog")
		wantRejectedWithoutChange(t, l, "apply -f wiki.yaml "+flags, "volume db-data belongs to project blog")
	}
	wantRejectedWithoutChange(t, l, "apply -f shop.yaml --separate --adopt", "adopt separate")
	if out := mustRun(t, "apply", "-f", "shop.yaml", "--separate", "--dry-run"); !strings.Contains(out, "service shop-db is new") {
		t.Errorf("the plan does not name shop-db:\n%s", out)
	}
	wantServices(t, l, "blog/db:db-data blog/web")
	wantNoChange(t, l, "blog.yaml")

	mustRun(t, "delete", "db", "--yes")
	wantRejectedWithoutChange(t, l, "apply -f wiki.yaml --yes", "volume db-data belongs to project blog")
	mustRun(t, "apply", "-f", "blog.yaml")
	wantServices(t, l, "blog/db:db-data blog/web")
}

func TestSeparatedNamesStay(t *testing.T) {
	l := withBlog(t, fsm.NewestLevel)
	mustRun(t, "apply", "-f", "shop.yaml", "--separate")
	wantServices(t, l, blogAndShop)
	web, _ := l.View().Service("shop-web")
	if want := map[string]string{"db": "shop-db", "web": "shop-web"}; !maps.Equal(web.Spec.Separated.Services, want) {
		t.Errorf("names in shop-web = %v, want %v", web.Spec.Separated.Services, want)
	}
	writeTestFile(t, "all.yaml", mustRun(t, "get"))
	for _, file := range []string{"shop.yaml", "blog.yaml", "all.yaml"} {
		wantNoChange(t, l, file)
	}
	writeTestFile(t, "twice.yaml", "name: shop\n"+strings.Replace(webAndDB, "  web:", "  shop-db:", 1))
	wantRejectedWithoutChange(t, l, "apply -f twice.yaml --yes", "service shop-db belongs to a separated service of this project")
	wantRejectedWithoutChange(t, l, "apply -f twice.yaml --yes --adopt", "would both be called shop-db")
	writeTestFile(t, "renamed.yaml", "name: store\n"+webAndDB)
	wantRejectedWithoutChange(t, l, "apply -f renamed.yaml", "if this is project shop")

	for _, name := range []string{"db", "web", "shop-db", "shop-web"} {
		mustRun(t, "delete", name, "--yes")
	}
	if _, err := l.ProposeHere(t.Context(), fsm.RemoveVolume{Key: "db-data"}); err != nil {
		t.Fatal(err)
	}
	mustRun(t, "apply", "-f", "shop.yaml")
	wantServices(t, l, "shop/shop-db:shop-db-data shop/shop-web")
}

func TestSnapshotRestoresSeparatedNames(t *testing.T) {
	withBlog(t, fsm.NewestLevel)
	mustRun(t, "apply", "-f", "shop.yaml", "--separate")
	snapshot := t.TempDir() + "/all.snap"
	mustRun(t, "snapshot", "save", snapshot)

	l := withBlog(t, fsm.NewestLevel)
	writeTestFile(t, "store.yaml", "name: store\n"+webAndDB)
	mustRun(t, "apply", "-f", "store.yaml", "--adopt", "--yes")
	if out := mustRun(t, "snapshot", "restore", snapshot, "--yes"); !strings.Contains(out, "replaces service db of project store") {
		t.Errorf("no warning about project store:\n%s", out)
	}
	wantServices(t, l, blogAndShop)
	wantNoChange(t, l, "shop.yaml")
}

func TestAdoptKeepsNames(t *testing.T) {
	l := withBlog(t, fsm.NewestLevel)
	wantRejectedWithoutChange(t, l, "apply -f shop.yaml --adopt", "--yes")
	mustRun(t, "apply", "-f", "shop.yaml", "--adopt", "--yes")
	wantServices(t, l, "shop/db:db-data shop/web")
	wantNoChange(t, l, "shop.yaml")
	wantRejectedWithoutChange(t, l, "apply -f blog.yaml --yes", "volume db-data belongs to project shop")

	mustRun(t, "apply", "-f", "wiki.yaml", "--adopt")
	mustRun(t, "apply", "-f", "wiki.yaml", "--separate") // it is shared already
	wantServices(t, l, "shop/db:db-data shop/web wiki/wikidb:db-data")
}

func TestClashAtAPrompt(t *testing.T) {
	l := withBlog(t, fsm.NewestLevel)
	user := openPseudoTerminal(t)
	if _, err := user.WriteString("n\ny\nn\n\nn\nseparate\n"); err != nil {
		t.Fatal(err)
	}
	wantRejectedWithoutChange(t, l, "apply -f shop.yaml --yes", "--separate or --adopt")
	wantRejectedWithoutChange(t, l, "apply -f shop.yaml", "nothing was done")
	wantRejectedWithoutChange(t, l, "apply -f shop.yaml", "nothing was done")
	mustRun(t, "apply", "-f", "shop.yaml")
	wantServices(t, l, blogAndShop)
}

func TestSharedVolumesAreNotRenamed(t *testing.T) {
	for name, file := range map[string]string{
		"name":        "name: wiki\n" + strings.Replace(wikiDB, "{db_data: }", "{db_data: {name: db-data}}", 1),
		"external":    "name: wiki\n" + strings.Replace(wikiDB, "{db_data: }", "{db_data: {external: true}}", 1),
		"native spec": "name: wikidb\nproject: wiki\nimage: x\nprivate: true\nscale: {max: 1}\nvolumes: [{name: db-data, target: /data}]\n",
	} {
		t.Run(name, func(t *testing.T) {
			l := withBlog(t, fsm.NewestLevel)
			writeTestFile(t, "wiki.yaml", file)
			mustRun(t, "apply", "-f", "wiki.yaml", "--separate")
			wantServices(t, l, "blog/db:db-data blog/web wiki/wikidb:db-data")
		})
	}
}

func TestClashesInNativeSpecFiles(t *testing.T) {
	l := withBlog(t, fsm.NewestLevel)
	const rest = "image: x\nprivate: true\n"
	writeTestFile(t, "own.yaml", "name: db\n"+rest)
	wantRejectedWithoutChange(t, l, "apply -f own.yaml --yes", "service db belongs to project blog")
	wantRejectedWithoutChange(t, l, "apply -f own.yaml --separate", "add 'project: NAME'")
	writeTestFile(t, "own.yaml", "name: db\nproject: shop\nvolumes: [{name: db-data, target: /data}]\n"+rest)
	wantRejectedWithoutChange(t, l, "apply -f own.yaml --separate", "would both write to volume db-data")

	writeTestFile(t, "own.yaml", "name: wikidb\n"+rest)
	mustRun(t, "apply", "-f", "own.yaml")
	wantNoChange(t, l, "own.yaml")
	wantRejectedWithoutChange(t, l, "apply -f wiki.yaml --yes", "service wikidb belongs to an application without a project")
	writeTestFile(t, "own.yaml", "name: wikidb\nproject: tools\n"+rest)
	mustRun(t, "apply", "-f", "own.yaml", "--yes")
	wantServices(t, l, "blog/db:db-data blog/web tools/wikidb")
}

func TestSeparateRequiresFinishedUpgrade(t *testing.T) {
	l := withBlog(t, fsm.VolumeLevel-1)
	wantRejectedWithoutChange(t, l, "apply -f shop.yaml --yes", "service db belongs to project blog")
	wantRejectedWithoutChange(t, l, "apply -f shop.yaml --separate", "orchctl upgrade --finish")
	mustRun(t, "apply", "-f", "shop.yaml", "--adopt", "--yes")
	wantServices(t, l, "shop/db:db-data shop/web")
}

func TestRoutesAreNotSeparated(t *testing.T) {
	l := withBlog(t, fsm.NewestLevel)
	public := strings.Replace(webAndDB, "{image: web}", "{image: web, ports: ['80:80']}", 1)
	writeTestFile(t, "blog.yaml", "name: blog\n"+public)
	writeTestFile(t, "shop.yaml", "name: shop\n"+public)
	mustRun(t, "apply", "-f", "blog.yaml", "--yes")
	wantRejectedWithoutChange(t, l, "apply -f shop.yaml --separate --yes", "route / belongs to service web")
}

func TestPruneDeletesFirstAndOnlyWithinProject(t *testing.T) {
	l := withBlog(t, fsm.NewestLevel)
	mustRun(t, "apply", "-f", "shop.yaml", "--separate")
	writeTestFile(t, "shop.yaml", "name: shop\n"+strings.Replace(webAndDB, "  db:", "  pg:", 1))
	out := mustRun(t, "apply", "-f", "shop.yaml", "--prune", "--yes")
	wantServices(t, l, "blog/db:db-data shop/pg:shop-db-data shop/shop-web blog/web")
	if deleted := strings.Index(out, "shop-db is draining"); deleted < 0 || deleted > strings.Index(out, "pg applied") {
		t.Errorf("shop-db was not deleted before pg was applied:\n%s", out)
	}
}

func TestAnonymousVolumes(t *testing.T) {
	const plain, anonymous = "name: a\nservices: {old: {image: x}}", "name: a\nservices: {old: {image: x, volumes: [/data]}, new: {image: x, volumes: [/data]}}"
	for level, wantKept := range map[int]int{fsm.VolumeLevel: 1, fsm.VolumeLevel - 1: 0} {
		l := withBlog(t, level)
		writeTestFile(t, "a.yaml", plain)
		mustRun(t, "apply", "-f", "a.yaml")
		writeTestFile(t, "a.yaml", anonymous)
		if out := mustRun(t, "apply", "-f", "a.yaml"); !strings.Contains(out, "a.yaml:2: services.old.volumes[0]: the volume has no name") {
			t.Errorf("level %d: no note about old's volume:\n%s", level, out)
		}
		old, _ := l.View().Service("old")
		added, _ := l.View().Service("new")
		if old.Newest().Number != 1 || len(added.Spec.Volumes) != wantKept {
			t.Errorf("level %d: old is at revision %d and new has %v, want 1 and %d volumes",
				level, old.Newest().Number, added.Spec.Volumes, wantKept)
		}
		wantNoChange(t, l, "a.yaml")
	}
}

func TestClashOnANodeOfAnEarlierRelease(t *testing.T) {
	t.Chdir(t.TempDir())
	routes := http.NewServeMux()
	routes.HandleFunc("GET /v1/status", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, `{"services": [{"name": "db"}]}`) })
	routes.HandleFunc("GET /v1/services/db", func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `{"name": "db", "project": "blog", "volumes": [{"name": "db-data"}]}`)
	})
	node := httptest.NewUnstartedServer(routes)
	node.Listener.Close()
	var err error
	if node.Listener, err = net.Listen("unix", "old.sock"); err != nil {
		t.Fatal(err)
	}
	node.Start()
	defer node.Close()
	writeTestFile(t, "wiki.yaml", "name: wiki\n"+wikiDB)
	if _, err := runCLI(t, "--addr", "./old.sock", "apply", "-f", "wiki.yaml", "--yes"); err == nil || !strings.Contains(err.Error(), "volume db-data belongs to project blog") {
		t.Errorf("error = %v, want the clash", err)
	}
}

// The server rejects takeovers from an older orchctl, and from a current one that lost a race with
// another project.
func TestServerRejectsTakeovers(t *testing.T) {
	l := withBlog(t, fsm.NewestLevel)
	mustRun(t, "apply", "-f", "shop.yaml", "--separate")
	c := api.NewClient("run/node1/orchd.sock", nil)
	defer c.Close()
	db := fsm.Spec{Name: "db", Image: "x", Project: "store", Private: true}
	for name, err := range map[string]error{
		"another project's service": c.Apply(t.Context(), db, api.ApplyOptions{KeepProject: true}),
		"a separated service":       c.Apply(t.Context(), fsm.Spec{Name: "db", Image: "x", Project: "shop"}, api.ApplyOptions{}),
		"a separated volume": c.Apply(t.Context(),
			fsm.Spec{Name: "x", Image: "x", Project: "shop", Volumes: []fsm.Volume{{Name: "db-data", Target: "/d"}}}, api.ApplyOptions{}),
	} {
		if !errors.Is(err, fsm.ErrProjectConflict) {
			t.Errorf("%s: error = %v, want a project conflict", name, err)
		}
	}
	wantServices(t, l, blogAndShop)
	if p, err := c.Plan(t.Context(), db, api.ApplyOptions{}); err != nil || !strings.Contains(p.Note, "replaces service db of project blog") {
		t.Errorf("note = %q, %v; want a warning", p.Note, err)
	}
}

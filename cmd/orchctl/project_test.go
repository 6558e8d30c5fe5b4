package main

import (
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"orch/agent/api"
	"orch/fsm"
)

const (
	webAndDB = "services:\n  db: {image: postgres, volumes: ['db_data:/data'], environment: {PASSWORD: x}}\n  web: {image: web}\nvolumes: {db_data: }\n"
	wikiDB   = "services:\n  wikidb: {image: postgres, volumes: ['db_data:/data']}\nvolumes: {db_data: }\n"
)

// withBlog is a cluster at that level on which project blog runs webAndDB. shop.yaml has the same
// services, and wiki.yaml the same volume.
func withBlog(t *testing.T, level int) *leader {
	t.Helper()
	l := served(t)
	l.key = make([]byte, 32)
	if _, err := l.ProposeHere(t.Context(), fsm.SetLevel{Level: level, Seen: 1 << 20}); err != nil {
		t.Fatal(err)
	}
	write(t, "blog.yaml", "name: blog\n"+webAndDB)
	write(t, "shop.yaml", "name: shop\n"+webAndDB)
	write(t, "wiki.yaml", "name: wiki\n"+wikiDB)
	must(t, "apply", "-f", "blog.yaml")
	return l
}

// wantServices compares each service, as PROJECT/NAME:VOLUME, with want.
func wantServices(t *testing.T, l *leader, want string) {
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

// wantRefused checks that a command fails with that text and changes nothing.
func wantRefused(t *testing.T, l *leader, args, want string) {
	t.Helper()
	before := l.View().Applied
	if _, err := ctl(t, strings.Fields(args)...); err == nil || !strings.Contains(err.Error(), want) || l.View().Applied != before {
		t.Errorf("orchctl %s: error %v after %d writes, want %q and none", args, err, l.View().Applied-before, want)
	}
}

func wantNoChange(t *testing.T, l *leader, file string) {
	t.Helper()
	before := l.View().Applied
	if out := must(t, "apply", "-f", file); l.View().Applied != before {
		t.Errorf("applying %s changed the cluster:\n%s", file, out)
	}
}

const blogAndShop = "blog/db:db-data shop/shop-db:shop-db-data shop/shop-web blog/web"

func TestClashNeedsAChoice(t *testing.T) {
	l := withBlog(t, fsm.NewestLevel)
	for _, flags := range []string{"", "--yes", "--dry-run"} {
		wantRefused(t, l, "apply -f shop.yaml "+flags, "service db belongs to project blog")
		wantRefused(t, l, "apply -f wiki.yaml "+flags, "volume db-data belongs to project blog")
	}
	wantRefused(t, l, "apply -f shop.yaml --separate --adopt", "adopt separate")
	if out := must(t, "apply", "-f", "shop.yaml", "--separate", "--dry-run"); !strings.Contains(out, "service shop-db is new") {
		t.Errorf("the plan does not name shop-db:\n%s", out)
	}
	wantServices(t, l, "blog/db:db-data blog/web")
	wantNoChange(t, l, "blog.yaml")

	must(t, "delete", "db", "--yes")
	wantRefused(t, l, "apply -f wiki.yaml --yes", "volume db-data belongs to project blog")
	must(t, "apply", "-f", "blog.yaml")
	wantServices(t, l, "blog/db:db-data blog/web")
}

func TestSeparatedNamesStay(t *testing.T) {
	l := withBlog(t, fsm.NewestLevel)
	must(t, "apply", "-f", "shop.yaml", "--separate")
	wantServices(t, l, blogAndShop)
	web, _ := l.View().Service("shop-web")
	if want := map[string]string{"db": "shop-db", "web": "shop-web"}; !maps.Equal(web.Spec.Separated.Services, want) {
		t.Errorf("names in shop-web = %v, want %v", web.Spec.Separated.Services, want)
	}
	write(t, "all.yaml", must(t, "get"))
	for _, file := range []string{"shop.yaml", "blog.yaml", "all.yaml"} {
		wantNoChange(t, l, file)
	}
	write(t, "twice.yaml", "name: shop\n"+strings.Replace(webAndDB, "  web:", "  shop-db:", 1))
	wantRefused(t, l, "apply -f twice.yaml --yes", "service shop-db belongs to a separated service of this project")
	wantRefused(t, l, "apply -f twice.yaml --yes --adopt", "would both be called shop-db")
	write(t, "renamed.yaml", "name: store\n"+webAndDB)
	wantRefused(t, l, "apply -f renamed.yaml", "if this is project shop")

	for _, name := range []string{"db", "web", "shop-db", "shop-web"} {
		must(t, "delete", name, "--yes")
	}
	if _, err := l.ProposeHere(t.Context(), fsm.RemoveVolume{Key: "db-data"}); err != nil {
		t.Fatal(err)
	}
	must(t, "apply", "-f", "shop.yaml")
	wantServices(t, l, "shop/shop-db:shop-db-data shop/shop-web")
}

func TestSnapshotRestoresSeparatedNames(t *testing.T) {
	withBlog(t, fsm.NewestLevel)
	must(t, "apply", "-f", "shop.yaml", "--separate")
	snapshot := t.TempDir() + "/all.snap"
	must(t, "snapshot", "save", snapshot)

	l := withBlog(t, fsm.NewestLevel)
	write(t, "store.yaml", "name: store\n"+webAndDB)
	must(t, "apply", "-f", "store.yaml", "--adopt", "--yes")
	if out := must(t, "snapshot", "restore", snapshot, "--yes"); !strings.Contains(out, "replaces service db of project store") {
		t.Errorf("no warning about project store:\n%s", out)
	}
	wantServices(t, l, blogAndShop)
	wantNoChange(t, l, "shop.yaml")
}

func TestAdoptKeepsNames(t *testing.T) {
	l := withBlog(t, fsm.NewestLevel)
	wantRefused(t, l, "apply -f shop.yaml --adopt", "--yes")
	must(t, "apply", "-f", "shop.yaml", "--adopt", "--yes")
	wantServices(t, l, "shop/db:db-data shop/web")
	wantNoChange(t, l, "shop.yaml")
	wantRefused(t, l, "apply -f blog.yaml --yes", "volume db-data belongs to project shop")

	must(t, "apply", "-f", "wiki.yaml", "--adopt")
	must(t, "apply", "-f", "wiki.yaml", "--separate") // it is shared already
	wantServices(t, l, "shop/db:db-data shop/web wiki/wikidb:db-data")
}

func TestClashAtAPrompt(t *testing.T) {
	l := withBlog(t, fsm.NewestLevel)
	user := pseudoTerminal(t)
	if _, err := user.WriteString("y\n\nseparate\n"); err != nil {
		t.Fatal(err)
	}
	wantRefused(t, l, "apply -f shop.yaml --yes", "--separate or --adopt")
	wantRefused(t, l, "apply -f shop.yaml", "nothing was done")
	wantRefused(t, l, "apply -f shop.yaml", "nothing was done")
	must(t, "apply", "-f", "shop.yaml")
	wantServices(t, l, blogAndShop)
}

func TestSharedVolumesAreNotRenamed(t *testing.T) {
	for name, file := range map[string]string{
		"name":     "name: wiki\n" + strings.Replace(wikiDB, "{db_data: }", "{db_data: {name: db-data}}", 1),
		"external": "name: wiki\n" + strings.Replace(wikiDB, "{db_data: }", "{db_data: {external: true}}", 1),
		"own file": "name: wikidb\nproject: wiki\nimage: x\nprivate: true\nscale: {max: 1}\nvolumes: [{name: db-data, target: /data}]\n",
	} {
		t.Run(name, func(t *testing.T) {
			l := withBlog(t, fsm.NewestLevel)
			write(t, "wiki.yaml", file)
			must(t, "apply", "-f", "wiki.yaml", "--separate")
			wantServices(t, l, "blog/db:db-data blog/web wiki/wikidb:db-data")
		})
	}
}

func TestClashesOfOwnFiles(t *testing.T) {
	l := withBlog(t, fsm.NewestLevel)
	const rest = "image: x\nprivate: true\n"
	write(t, "own.yaml", "name: db\n"+rest)
	wantRefused(t, l, "apply -f own.yaml --yes", "service db belongs to project blog")
	wantRefused(t, l, "apply -f own.yaml --separate", "add 'project: NAME'")
	write(t, "own.yaml", "name: db\nproject: shop\nvolumes: [{name: db-data, target: /data}]\n"+rest)
	wantRefused(t, l, "apply -f own.yaml --separate", "would both write to volume db-data")

	write(t, "own.yaml", "name: wikidb\n"+rest)
	must(t, "apply", "-f", "own.yaml")
	wantNoChange(t, l, "own.yaml")
	wantRefused(t, l, "apply -f wiki.yaml --yes", "service wikidb belongs to an application without a project")
	write(t, "own.yaml", "name: wikidb\nproject: tools\n"+rest)
	must(t, "apply", "-f", "own.yaml", "--yes")
	wantServices(t, l, "blog/db:db-data blog/web tools/wikidb")
}

func TestSeparateNeedsTheLevel(t *testing.T) {
	l := withBlog(t, fsm.VolumeLevel-1)
	wantRefused(t, l, "apply -f shop.yaml --yes", "service db belongs to project blog")
	wantRefused(t, l, "apply -f shop.yaml --separate", "orchctl upgrade --finish")
	must(t, "apply", "-f", "shop.yaml", "--adopt", "--yes")
	wantServices(t, l, "shop/db:db-data shop/web")
}

func TestRoutesAreNotSeparated(t *testing.T) {
	l := withBlog(t, fsm.NewestLevel)
	public := strings.Replace(webAndDB, "{image: web}", "{image: web, ports: ['80:80']}", 1)
	write(t, "blog.yaml", "name: blog\n"+public)
	write(t, "shop.yaml", "name: shop\n"+public)
	must(t, "apply", "-f", "blog.yaml", "--yes")
	wantRefused(t, l, "apply -f shop.yaml --separate --yes", "/ is web's")
}

func TestPruneDeletesFirstAndOnlyItsOwn(t *testing.T) {
	l := withBlog(t, fsm.NewestLevel)
	must(t, "apply", "-f", "shop.yaml", "--separate")
	write(t, "shop.yaml", "name: shop\n"+strings.Replace(webAndDB, "  db:", "  pg:", 1))
	out := must(t, "apply", "-f", "shop.yaml", "--prune", "--yes")
	wantServices(t, l, "blog/db:db-data shop/pg:shop-db-data shop/shop-web blog/web")
	if deleted := strings.Index(out, "shop-db is draining"); deleted < 0 || deleted > strings.Index(out, "pg applied") {
		t.Errorf("shop-db was not deleted before pg was applied:\n%s", out)
	}
}

func TestAnonymousVolumes(t *testing.T) {
	const plain, anonymous = "name: a\nservices: {old: {image: x}}", "name: a\nservices: {old: {image: x, volumes: [/data]}, new: {image: x, volumes: [/data]}}"
	for level, wantKept := range map[int]int{fsm.VolumeLevel: 1, fsm.VolumeLevel - 1: 0} {
		l := withBlog(t, level)
		write(t, "a.yaml", plain)
		must(t, "apply", "-f", "a.yaml")
		write(t, "a.yaml", anonymous)
		if out := must(t, "apply", "-f", "a.yaml"); !strings.Contains(out, "a.yaml:2: services.old.volumes[0]: the volume has no name") {
			t.Errorf("level %d: no note about old's volume:\n%s", level, out)
		}
		old, _ := l.View().Service("old")
		added, _ := l.View().Service("new")
		if old.Newest().Number != 1 || len(added.Spec.Volumes) != wantKept {
			t.Errorf("level %d: old is at revision %d and new has %v, want 1 and %d volumes", level, old.Newest().Number, added.Spec.Volumes, wantKept)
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
	write(t, "wiki.yaml", "name: wiki\n"+wikiDB)
	if _, err := ctl(t, "--addr", "./old.sock", "apply", "-f", "wiki.yaml", "--yes"); err == nil || !strings.Contains(err.Error(), "volume db-data belongs to project blog") {
		t.Errorf("error = %v, want the clash", err)
	}
}

// TestServerRefusesTakeovers sends what an older orchctl sends, and what a current one sends when
// another project was faster.
func TestServerRefusesTakeovers(t *testing.T) {
	l := withBlog(t, fsm.NewestLevel)
	must(t, "apply", "-f", "shop.yaml", "--separate")
	a := app{addr: "run/node1/orchd.sock"}
	c, err := a.client(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	db := fsm.Spec{Name: "db", Image: "x", Project: "store", Private: true}
	for name, err := range map[string]error{
		"another project's service": c.Apply(t.Context(), db, api.ApplyOptions{KeepProject: true}),
		"a separated service":       c.Apply(t.Context(), fsm.Spec{Name: "db", Image: "x", Project: "shop"}, api.ApplyOptions{}),
		"a separated volume":        c.Apply(t.Context(), fsm.Spec{Name: "x", Image: "x", Project: "shop", Volumes: []fsm.Volume{{Name: "db-data", Target: "/d"}}}, api.ApplyOptions{}),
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

// TestSeparatedProjectsNeverShare applies and deletes files whose names run into each other.
func TestSeparatedProjectsNeverShare(t *testing.T) {
	long := strings.Repeat("x", 30)
	projects := rapid.SampledFrom([]string{"a", "a-b", "a_b", "1", long + "1", long + "2"})
	names := rapid.SliceOfNDistinct(rapid.SampledFrom([]string{"db", "a-db", "b-db", "a-b-db", long}), 1, 3, rapid.ID)
	rapid.Check(t, func(rt *rapid.T) {
		l := &leader{Store: fsm.NewStore(), leads: true}
		propose := func(c fsm.Command) {
			if _, err := l.ProposeHere(t.Context(), c); err != nil {
				rt.Fatalf("%+v: %v", c, err)
			}
		}
		propose(fsm.InitCluster{ClusterID: "c1", Level: fsm.NewestLevel})
		volumeOf := map[string]string{} // by PROJECT/NAME
		for range rapid.IntRange(1, 12).Draw(rt, "steps") {
			project, file := projects.Draw(rt, "project"), specFile{ownVolumes: names.Draw(rt, "names")}
			for _, name := range file.ownVolumes {
				file.specs = append(file.specs, fsm.Spec{Name: name, Image: "x", Project: project, Private: true, Source: fsm.SpecSource{Compose: true},
					Volumes: []fsm.Volume{{Name: name, Target: "/d", Scope: fsm.ScopeCluster}}}.WithDefaults())
			}
			for i, spec := range resolveNames(file, api.OwnersOf(l.View()), false).specs {
				key, volume := project+"/"+file.specs[i].Name, spec.Volumes[0].Name
				if old, ok := l.View().Service(spec.Name); ok && old.Spec.Project != project || spec.Validate() != nil {
					rt.Fatalf("%s became %s, which is project %s's or invalid: %v", key, spec.Name, old.Spec.Project, spec.Validate())
				}
				if had := volumeOf[key]; had != volume && (had != "" || slices.Contains(slices.Collect(maps.Values(volumeOf)), volume)) {
					rt.Fatalf("%s got volume %s after %v", key, volume, volumeOf)
				}
				volumeOf[key] = volume
				propose(fsm.PutService{Spec: spec})
				if rapid.Bool().Draw(rt, "delete") {
					propose(fsm.RemoveService{Name: spec.Name})
				}
			}
		}
	})
}

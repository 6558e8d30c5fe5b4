package clitest

import (
	"bytes"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

// ServeShop serves three nodes, a service db with a container and a volume on n2, and a service web
// without containers.
func ServeShop(t *testing.T) *VolumeCluster {
	t.Helper()
	c := NewVolumeCluster(t)
	c.Key = make([]byte, 32)
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	t.Setenv("DOCKER_HOST", "unix://"+filepath.Join(t.TempDir(), "none.sock"))
	c.Deploy("db", appspec.ScopeCluster, "data")
	c.Start("db", 1, "n2")
	WriteTestFile(t, "web.yaml", "name: web\nimage: web:1\n")
	WriteTestFile(t, "password", "a password\n")
	MustRun(t, "apply", "-f", "web.yaml")
	MustRun(t, "snapshot", "save", "shop.snap")
	return c
}

// WriteShop writes shop.yaml with the services app and db, which share a volume. Each gets further
// keys for it, or is left out if they are "-".
func WriteShop(t *testing.T, app, db string) {
	t.Helper()
	var specs []string
	for _, s := range [][2]string{{"app", app}, {"db", db}} {
		if s[1] != "-" {
			specs = append(specs, fmt.Sprintf("{name: %s, project: shop, image: img:1, private: true, volumes: [{name: data, target: /d, scope: cluster, %s}]}\n", s[0], s[1]))
		}
	}
	WriteTestFile(t, "shop.yaml", strings.Join(specs, "---\n"))
}

// ServeActs serves a cluster in which acts has a good revision and one container.
func ServeActs(t *testing.T) *FakeLeader {
	t.Helper()
	l := ServeFakeLeader(t)
	WriteTestFile(t, "one.yaml", "name: acts\nimage: acts:1\n")
	WriteTestFile(t, "two.yaml", "name: acts\nimage: acts:2\nenv: {KEY: hunter2}\n")
	MustRun(t, "apply", "-f", "one.yaml")
	for _, c := range []fsm.Command{
		fsm.Place{Service: "acts", Number: 1, Node: "n1", Port: 8000},
		fsm.EndRollout{Service: "acts", Revision: 1, Outcome: fsm.Good, Reason: "1 containers"},
	} {
		if _, err := l.ProposeHere(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	return l
}

func ActsImage(l *FakeLeader) string {
	sv, _ := l.View().Service("acts")
	return sv.Spec.Image
}

// OpenProjects creates open projects, as release 1.0.0 did at a first apply. It needs fsm.ProjectLevel.
func OpenProjects(t *testing.T, l *FakeLeader, projects ...string) {
	t.Helper()
	for _, name := range projects {
		if _, err := l.ProposeHere(t.Context(), fsm.DefineNames{Project: name}); err != nil {
			t.Fatal(err)
		}
	}
}

// Isolate creates isolated projects, or isolates existing ones.
func Isolate(t *testing.T, l *FakeLeader, projects ...string) {
	t.Helper()
	for _, name := range projects {
		p, _ := l.View().Project(name)
		if _, err := l.ProposeHere(t.Context(), fsm.PutProject{Name: name, Isolated: true, Base: p.Index}); err != nil {
			t.Fatal(err)
		}
	}
}

// WithStaging returns a cluster whose project staging allows previews.
func WithStaging(t *testing.T) *FakeLeader {
	t.Helper()
	l := WithBlog(t, fsm.NewestLevel)
	MustRun(t, "project", "create", "staging", "--preview-domain", "pre.example")
	return l
}

// PreviewUp applies a file as the preview pr-1 of staging, and returns both streams.
func PreviewUp(t *testing.T, content string, flags ...string) (stdout, stderr string) {
	t.Helper()
	WriteTestFile(t, "app.yaml", content)
	var out, errOut bytes.Buffer
	if err := Execute(t.Context(), append(strings.Fields("preview up pr-1 -p staging -f app.yaml --wait 0"), flags...), &out, &errOut); err != nil {
		t.Fatalf("%v\n%s", err, &errOut)
	}
	return out.String(), errOut.String()
}

const ShopFile = `services:
  db: {image: postgres, container_name: pg, volumes: ['db_data:/data']}
  web: {image: "${IMAGE:?}", depends_on: [db]}
  cache: {image: redis, profiles: [full]}
volumes: {db_data: }
`

// ServeTwoCopies applies ShopFile as the open project live, and without its cache as staging. It
// leaves the file in the current directory as that of staging, without its variable.
func ServeTwoCopies(t *testing.T, isolated bool) *VolumeCluster {
	t.Helper()
	c := NewVolumeCluster(t)
	OpenProjects(t, c.FakeLeader, "live")
	if isolated {
		Isolate(t, c.FakeLeader, "staging")
	} else {
		OpenProjects(t, c.FakeLeader, "staging")
	}
	WriteTestFile(t, "compose.yaml", "name: staging\n"+ShopFile)
	WriteTestFile(t, "app.env", "IMAGE=app:1\n")
	MustRun(t, "apply", "--env-file", "app.env", "-p", "live", "--profile", "full")
	MustRun(t, "apply", "--env-file", "app.env", "--separate")
	return c
}

const (
	WebAndDB = "services:\n  db: {image: postgres, volumes: ['db_data:/data'], environment: {PASSWORD: x}}\n  web: {image: web}\nvolumes: {db_data: }\n"
	WikiDB   = "services:\n  wikidb: {image: mariadb, volumes: ['db_data:/data']}\nvolumes: {db_data: }\n"
)

// WithBlog returns a cluster at the given level in which the open project blog runs WebAndDB. shop.yaml has
// the same services, and wiki.yaml the same volume.
func WithBlog(t *testing.T, level int) *FakeLeader {
	t.Helper()
	l := ServeFakeLeader(t)
	l.Key = make([]byte, 32)
	if _, err := l.ProposeHere(t.Context(), fsm.SetLevel{Level: level, Seen: 1 << 20}); err != nil {
		t.Fatal(err)
	}
	if level >= fsm.ProjectLevel {
		OpenProjects(t, l, "blog")
	}
	WriteTestFile(t, "blog.yaml", "name: blog\n"+WebAndDB)
	WriteTestFile(t, "shop.yaml", "name: shop\n"+WebAndDB)
	WriteTestFile(t, "wiki.yaml", "name: wiki\n"+WikiDB)
	MustRun(t, "apply", "-f", "blog.yaml")
	return l
}

const BlogAndShop = "blog/db:db-data shop/shop-db:shop-db-data shop/shop-web blog/web"

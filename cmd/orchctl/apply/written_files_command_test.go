package apply_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/agent/api/server"
	"orch/agent/runner/mounts"
	"orch/agent/runner/written"
	"orch/cmd/orchctl/compose"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/fsm/appspec"
)

// writingSite runs web/1 on n1, with a copy of ./site at /srv. The directory "container" has what it has written.
type writingSite struct {
	*clitest.VolumeCluster
	t *testing.T
	// others are written by further containers, and kept by those that were replaced.
	others, kept []api.WrittenPath
	// isN2Down makes that node refuse connections. Otherwise only n1 has files.
	isN2Down bool
}

const siteMount = "'./site:/srv'"

func startWritingSite(t *testing.T) *writingSite {
	s := &writingSite{t: t}
	s.VolumeCluster = serveWithBundles(t, func(b *server.Backend) {
		b.WrittenFiles = mounts.WrittenFilesLister{
			Self: "n1", View: b.State.View, ListLocal: s.list, Client: s.connect,
		}
	})

	s.Key = make([]byte, 32)
	s.write("site/index.php", "container/srv/cache/page")
	s.writeFile(1, siteMount)
	clitest.MustRun(t, "apply")
	s.Start("web", 1, "n1")
	return s
}

func (s *writingSite) connect(node string) (*api.Client, error) {
	if node == "n2" && s.isN2Down {
		return nil, errors.New("connection refused")
	}

	c := api.NewClient("./"+node+".sock", nil)
	s.t.Cleanup(func() { c.Close() })
	return c, nil
}

func (s *writingSite) list(ctx context.Context, q api.WrittenFilesQuery) (api.WrittenFiles, error) {
	l := written.Listing{Mounts: (q.Mounts + s.newest().Marks.UnsavedMounts).List(), Covered: q.Covered}
	for _, m := range l.Mounts {
		if err := l.Walk(ctx, "container", m.Target, m.Target); err != nil {
			return api.WrittenFiles{}, err
		}
	}

	for i := range l.Paths {
		l.Paths[i].Number = 1
	}
	if q.WithKept {
		l.Paths = append(l.Paths, s.kept...)
	}
	return api.WrittenFiles{Paths: append(l.Paths, s.others...)}, nil
}

func (s *writingSite) newest() fsm.Revision {
	sv, _ := s.View().Service("web")
	return sv.Newest()
}

func (s *writingSite) write(names ...string) {
	for _, name := range names {
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			s.t.Fatal(err)
		}
		clitest.WriteTestFile(s.t, name, "x")
	}
}

func (s *writingSite) writeFile(version int, volumes ...string) {
	clitest.WriteTestFile(s.t, "compose.yaml", fmt.Sprintf(
		"name: shop\nservices:\n  db: {image: 'db:%d'}\n  web: {image: 'web:%[1]d', volumes: [%s]}",
		version, strings.Join(volumes, ", ")))
}

// wantRefusal returns the error of a command that must change no service.
func (s *writingSite) wantRefusal(args ...string) error {
	s.t.Helper()
	revisions := func() (sum uint64) {
		for _, sv := range s.View().Services {
			sum += sv.Newest().Number
		}
		return sum
	}

	before := revisions()
	_, err := clitest.Run(s.t, args...)
	clitest.WantError(s.t, err, "no service was changed", "--discard-files")
	if after := revisions(); after != before {
		s.t.Errorf("%v has made %d revisions, want none", args, after-before)
	}
	return err
}

func TestWrittenFilesStopWhatReplacesContainers(t *testing.T) {
	s := startWritingSite(t)
	clitest.MustRun(t, "env", "set", "A=1", "--service", "web", "--wait=0")
	clitest.MustRun(t, "env", "set", "B=1", "--service", "db", "--wait=0")
	s.write("container/srv/media/a.png")
	clitest.MustRun(t, "apply")
	clitest.MustRun(t, "env", "set", "A=1", "--service", "web", "--wait=0")
	clitest.MustRun(t, "restart", "db")

	s.writeFile(2, siteMount)
	clitest.WantText(t, clitest.MustRun(t, "apply", "--dry-run"), "apply will stop", "/srv/media/a.png")

	commands := []string{
		"apply --yes", "restart db web", "env set A=2 --all --yes", "env unset A --service web", "env cp db web",
	}
	for _, command := range commands {
		clitest.WantError(t, s.wantRefusal(strings.Fields(command+" --wait=0")...), "web/1: /srv/media/a.png",
			"orchctl cp web/1:/srv/media/. ./site/media Then", "- ./site/media:/srv/media ",
			"orchctl apply --import-data")
	}
	for _, command := range commands {
		clitest.MustRun(t, strings.Fields(command+" --wait=0 --discard-files")...)
	}
}

// removals each remove web once the file has only db.
var removals = []string{"down --yes --wait=0", "apply --prune --yes --wait=0", "delete web"}

func TestWrittenFilesStopWhatRemovesServices(t *testing.T) {
	for _, command := range removals {
		t.Run(command, func(t *testing.T) {
			s := startWritingSite(t)
			s.write("container/srv/media/a.png")
			clitest.WriteTestFile(t, "compose.yaml", "name: shop\nservices: {db: {image: 'db:1'}}")
			isRemoved := func() bool {
				sv, exists := s.View().Service("web")
				return !exists || sv.Removing
			}

			err := s.wantRefusal(strings.Fields(command)...)
			clitest.WantError(t, err, "orchctl cp web/1:/srv/media/. ./site/media ", "Once they are copied")
			if strings.Contains(err.Error(), "mount") || isRemoved() {
				t.Errorf("err = %v, removed = %t; want only the copies, and the service kept", err, isRemoved())
			}

			clitest.MustRun(t, strings.Fields(command+" --discard-files")...)
			if !isRemoved() {
				t.Error("--discard-files has not removed the service")
			}
		})
	}
}

func TestNodeThatDoesNotRespondStopsARemoval(t *testing.T) {
	for _, command := range removals {
		t.Run(command, func(t *testing.T) {
			s := startWritingSite(t)
			s.isN2Down = true // it has no row, but may keep a container
			clitest.WriteTestFile(t, "compose.yaml", "name: shop\nservices: {db: {image: 'db:1'}}")

			err := s.wantRefusal(strings.Fields(command)...)
			clitest.WantError(t, err, "web on n2: connection refused")
			if strings.Contains(err.Error(), "db on") {
				t.Errorf("err = %v, want no check of a service without such mounts", err)
			}
			clitest.MustRun(t, strings.Fields(command+" --discard-files")...)
		})
	}
}

func TestFilesOfAKeptContainerStopOnlyARemoval(t *testing.T) {
	s := startWritingSite(t)
	s.kept = []api.WrittenPath{{
		Number: 1, Kept: true, Path: "/srv/media", Newest: "/srv/media/a.png", Files: 1,
		Source: "./site", Target: "/srv",
	}}
	clitest.MustRun(t, "restart", "web")
	clitest.WantError(t, s.wantRefusal("delete", "web"), "web/1 (previous): /srv/media/a.png",
		"orchctl cp --previous web/1:/srv/media/. ./site/media ")

	s.write("container/srv/media/a.png")
	clitest.WantError(t, s.wantRefusal("delete", "web"), "orchctl cp web/1:/srv/media/. ./site/media ",
		"orchctl cp --previous web/1:/srv/media/. ./web-1-previous-files/srv/media ")
}

func TestAdviceCopiesTheFilesOfARunOverNoSourceCode(t *testing.T) {
	s := startWritingSite(t)
	s.kept = []api.WrittenPath{{
		Number: 123456789, Kept: true, OneOff: true, Path: "/srv/shop", Newest: "/srv/shop/a.py", Files: 2,
		Source: "./site", Target: "/srv",
	}}
	clitest.WantError(t, s.wantRefusal("delete", "web"), "web/123456789 (run): 2 files in /srv/shop",
		"orchctl cp --previous web/123456789:/srv/shop/. ./web-123456789-files/srv/shop Once")
}

func TestAdviceKeepsTheFilesOfReplicasApart(t *testing.T) {
	s := startWritingSite(t)
	s.write("container/srv/db-wal")
	for i, file := range []string{"/srv/db", "/srv/other.json"} {
		s.others = append(s.others,
			api.WrittenPath{Number: i + 2, Path: file, Newest: file, Files: 1, Source: "./site", Target: "/srv"})
	}

	clitest.WantError(t, s.wantRefusal("restart", "web"), "orchctl cp web/2:/srv/db ./site/db ",
		"mkdir -p ./web-1-files/srv && orchctl cp web/1:/srv/db ./web-1-files/srv/db ",
		"orchctl cp web/1:/srv/db-wal ./web-1-files/srv/db-wal ",
		"orchctl cp web/3:/srv/other.json ./site/other.json ", "first copy, and then delete them",
		"get them: ./web-1-files No volume")
}

func TestAdviceInASubdirectoryCopiesToTheProject(t *testing.T) {
	s := startWritingSite(t)
	s.write("docs/container/srv/public/media/a.png")
	s.writeFile(2, siteMount)
	socket, _ := filepath.Abs("bundles.sock")
	if err := os.Symlink(socket, "docs/bundles.sock"); err != nil {
		t.Fatal(err)
	}
	t.Chdir("docs")

	for _, command := range []string{"apply --yes", "restart web"} {
		clitest.WantError(t, s.wantRefusal(strings.Fields(command)...),
			"mkdir -p ../site/public && orchctl cp web/1:/srv/public/media/. ../site/public/media ",
			"- ./site/public/media:/srv/public/media ")
	}
}

func TestRollbacksDoNotWaitForWrittenFiles(t *testing.T) {
	s := startWritingSite(t)
	s.writeFile(2, siteMount)
	clitest.MustRun(t, "apply", "--yes")
	clitest.MustRun(t, "env", "set", "A=1", "--service", "web", "--wait=0")
	s.write("container/srv/media/a.png")

	clitest.MustRun(t, "env", "rollback", "--wait=0")
	clitest.MustRun(t, "rollback", "web", "--to", "1", "--yes")
	if image := s.newest().Spec.Image; image != "web:1" {
		t.Errorf("image = %s, want web:1", image)
	}
}

func TestMountThatSettlesWrittenFiles(t *testing.T) {
	for name, mount := range map[string]string{
		"read-only": "'./site:/srv:ro'",
		"copy":      "{type: bind, source: ./site, target: /srv, x-orch: {as: copy}}",
	} {
		t.Run(name, func(t *testing.T) {
			s := startWritingSite(t)
			s.write("container/srv/media/a.png")
			s.writeFile(1, mount)
			clitest.MustRun(t, "apply", "--yes")
			clitest.MustRun(t, "restart", "web")
		})
	}
}

func TestRemovedMountDoesNotSettleWrittenFiles(t *testing.T) {
	s := startWritingSite(t)
	s.write("container/srv/media/a.png")
	s.writeFile(1)
	s.wantRefusal("apply", "--yes")
}

func TestVolumeOverWrittenFilesWarnsUnlessTheyWereCopied(t *testing.T) {
	s := startWritingSite(t)
	s.write("container/srv/media/a.png", "container/srv/invoices/1.pdf")
	const media = "'./site/media:/srv/media'"
	const invoices = "{type: bind, source: ./site/invoices, target: /srv/invoices, x-orch: {as: volume}}"

	s.writeFile(1, siteMount, media)
	err := s.wantRefusal("apply", "--yes")
	if !strings.Contains(err.Error(), invoices) || strings.Contains(err.Error(), "media") {
		t.Errorf("err = %v, want only the mount of the invoices", err)
	}

	s.write("site/invoices/1.pdf")
	s.writeFile(1, siteMount, media, invoices)
	out := clitest.MustRun(t, "apply", "--yes", "--import-data")
	clitest.WantText(t, out, "starts without /srv/media/a.png", "orchctl cp --previous web/1:/srv/media/. ")
	if strings.Contains(out, "1.pdf") {
		t.Errorf("apply warns of a file that it has imported:\n%s", out)
	}
}

func TestAdviceOnWrittenFilesHidesNoCodeAndIsSafeToPaste(t *testing.T) {
	s := startWritingSite(t)
	s.write("site/shop/models.py", "container/srv/shop/orders.json", "container/srv/users.json",
		"container/srv/public/it's $(id)/a", "container/srv/\x1b[2Jterminal/a")
	s.writeFile(2, siteMount)

	err := s.wantRefusal("apply", "--yes")
	clitest.WantError(t, err, "--discard-files: /srv/shop /srv/users.json To",
		"orchctl cp web/1:/srv/users.json ./site/users.json ", "orchctl cp PATH PATH ",
		`mkdir -p ./site/public && orchctl cp 'web/1:/srv/public/it'\''s $(id)/.' `,
		`source: "./site/public/it's $$(id)"`)
	if strings.Contains(err.Error(), "\x1b") {
		t.Errorf("err = %q, want no control character", err)
	}
}

func TestAdviceMakesNoVolumeOfADataDirectoryWithCode(t *testing.T) {
	s := startWritingSite(t)
	s.write("site/data/store.js", "container/srv/data/orders.json", "site/uploads/a.js", "container/srv/uploads/a.js")
	s.writeFile(2, siteMount)

	clitest.WantError(t, s.wantRefusal("apply", "--yes"), "--discard-files: /srv/data To",
		"- ./site/uploads:/srv/uploads ")
}

func TestAdviceCopiesADatabaseWithItsLog(t *testing.T) {
	s := startWritingSite(t)
	s.write("container/srv/db.sqlite3-wal")

	clitest.WantError(t, s.wantRefusal("restart", "web"), "orchctl cp web/1:/srv/db.sqlite3 ./site/db.sqlite3 ",
		"orchctl cp web/1:/srv/db.sqlite3-wal ./site/db.sqlite3-wal ")
}

func TestVolumeOverTheCopyOfASingleFileSaysHowToAddIt(t *testing.T) {
	s := startWritingSite(t)
	s.write("users.json")
	s.writeFile(1, siteMount, "'./users.json:/data/users.json'")
	clitest.MustRun(t, "apply", "--yes")

	s.write("container/data/users.json")
	s.writeFile(1, siteMount, "'./data:/data'")
	clitest.WantText(t, clitest.MustRun(t, "apply", "--yes"),
		"orchctl cp --previous web/1:/data/users.json ./users.json-previous && "+
			"orchctl cp ./users.json-previous web:/data/users.json")
}

func TestNodeThatDoesNotRespondStopsNoUpdate(t *testing.T) {
	s := startWritingSite(t)
	s.Start("web", 2, "n2")
	s.isN2Down = true
	s.writeFile(2, siteMount)
	clitest.WantText(t, clitest.MustRun(t, "apply", "--yes"), "web on n2: connection refused", "cp --previous")

	s.write("container/srv/media/a.png")
	s.wantRefusal("restart", "web")
}

func TestFirstApplyAfterAnUpgradeChecksWrittenFiles(t *testing.T) {
	s := startWritingSite(t)
	spec := s.newest().Spec
	s.Commit(fsm.PutService{Spec: spec, Marks: appspec.SpecMarks{Compose: true, SafeDefaults: true}})
	if stored := s.newest().Marks.UnsavedMounts; stored != "" {
		t.Fatalf("mounts = %q, want none, as from 1.0.0", stored)
	}

	s.write("container/srv/media/a.png")
	s.writeFile(2, siteMount)
	s.wantRefusal("apply", "--yes")

	s.writeFile(1, siteMount)
	clitest.MustRun(t, "apply")
	s.wantRefusal("restart", "web")
}

func TestFilesInAnAnonymousVolumeThatIsNotKeptStopAnUpdate(t *testing.T) {
	for name, replicas := range map[string]int{"deployed without it": 1, "replicas": 2} {
		t.Run(name, func(t *testing.T) {
			s := startWritingSite(t)
			writeFile := func(version int, mount string) {
				clitest.WriteTestFile(t, "compose.yaml", fmt.Sprintf("name: shop\nvolumes: {uploads: {}}\nservices:\n"+
					"  web: {image: 'web:%d', deploy: {replicas: %d}, volumes: [/tmp, %s]}", version, replicas, mount))
			}

			s.write("container/tmp/a")
			writeFile(2, "/app/uploads")
			clitest.MustRun(t, "apply", "--yes")

			s.write("container/app/uploads/2027/a.png")
			writeFile(3, "/app/uploads")
			local := "./" + compose.AnonymousVolumeName("web", "/app/uploads")
			mount := "{type: bind, source: " + local + ", target: /app/uploads, x-orch: {as: volume}}"
			for _, command := range []string{"apply --yes", "restart web"} {
				clitest.WantError(t, s.wantRefusal(strings.Fields(command)...), "web/1: /app/uploads/2027/a.png",
					"orchctl cp web/1:/app/uploads/. "+local+" Then", mount, "at /app/uploads a name")
			}

			writeFile(3, "'uploads:/app/uploads'")
			clitest.WantText(t, clitest.MustRun(t, "apply", "--dry-run"), "cp --previous web/1:/app/uploads/. ")

			s.write(local + "/2027/a.png")
			writeFile(3, mount)
			if out := clitest.MustRun(t, "apply", "--yes", "--import-data"); strings.Contains(out, "a.png") {
				t.Errorf("apply warns of a file that it has imported:\n%s", out)
			}
		})
	}
}

func TestAnonymousVolumeThatIsKeptIsNotChecked(t *testing.T) {
	s := startWritingSite(t)
	clitest.WriteTestFile(t, "compose.yaml", "name: shop\nservices: {new: {image: x, volumes: [/data]}}")
	clitest.MustRun(t, "apply", "--yes")

	sv, _ := s.View().Service("new")
	if mounts := sv.Newest().Marks.UnsavedMounts; mounts != "" || len(sv.Spec.Volumes) != 1 {
		t.Errorf("checked mounts = %q, volumes = %v; want only a volume", mounts, sv.Spec.Volumes)
	}
}

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

const (
	oldMiniflux = "2.2.6"
	newMiniflux = "2.3.0"
)

// TestMinifluxUpgradeIsRolledBack changes only the tag of an application that migrates PostgreSQL as it starts. The
// rollback returns the earlier schema with every row from before the upgrade, and its undo the later rows.
func TestMinifluxUpgradeIsRolledBack(t *testing.T) {
	if os.Getenv("MINIFLUX") == "" {
		testutil.NotApplicable(t, "takes several minutes: run make test-miniflux")
	}
	runParallel(t)

	m := newMinifluxCluster(t)
	m.deploy(oldMiniflux)
	m.ctl("backup", "now")
	m.addCategory("before") // no ordinary backup has it
	oldSchema := m.schemaVersion()

	if out := m.deploy(newMiniflux); !strings.Contains(out, "before the first change") {
		t.Fatalf("the plan has no checkpoint:\n%s", out)
	}
	m.addCategory("after")
	newSchema := m.schemaVersion()
	if newSchema == oldSchema {
		t.Fatalf("the schema is still at version %s, want a migration", oldSchema)
	}
	m.expectTexts("history -p feeds", "miniflux "+oldMiniflux+" -> "+newMiniflux, "code and data")

	const undo = "rollback -p feeds --with-data --to 2"
	m.expectTexts("rollback -p feeds --with-data --to 1 --yes", undo)
	m.expectState(oldMiniflux, oldSchema, "All", "before")
	m.expectTexts("history -p feeds", "rolled back by deployment 3")

	m.expectTexts(undo + " --yes")
	m.expectState(newMiniflux, newSchema, "All", "after", "before")
}

type minifluxCluster struct {
	*cluster
	projectDir string
}

func newMinifluxCluster(t *testing.T) minifluxCluster {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata/miniflux")); err != nil {
		t.Fatal(err)
	}

	c := newVolumeCluster(t, 3, buildMinifluxImages(t, dir))
	c.commandTime = 10 * time.Minute
	c.ctl("backup", "init", filepath.Join(dir, "repository"))

	return minifluxCluster{c, dir}
}

// buildMinifluxImages returns the name of an image that has both versions as tags.
func buildMinifluxImages(t *testing.T, dir string) string {
	const script = `
GOBIN=$1 go install -ldflags "-X miniflux.app/v2/internal/version.Version=$3" "miniflux.app/v2@v$3"
base=$(../machines/postgres-image)
docker build -q --network host --build-arg "BASE=$base" --target old -t "$0:$2" "$1"
docker build -q --network host --build-arg "BASE=$base" --target new -t "$0:$3" "$1"`

	name := fmt.Sprint("orch-test-miniflux-", os.Getpid())
	t.Cleanup(func() {
		testcluster.Docker(context.Background(), "rmi", "-f", name+":"+newMiniflux, name+":"+oldMiniflux)
	})

	build := exec.CommandContext(testutil.InterruptibleContext(t), "bash", "-ec", script,
		name, dir, oldMiniflux, newMiniflux)
	build.Env = testutil.StaticBuildEnv()
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the images: %v\n%s", err, out)
	}

	return name
}

func (m minifluxCluster) deploy(tag string) string {
	m.t.Helper()
	variables := fmt.Appendf(nil, "IMAGE=%s\nTAG=%s\n", m.image, tag)
	m.must(os.WriteFile(filepath.Join(m.projectDir, ".env"), variables, 0o600))

	out := m.ctl("apply", "-f", filepath.Join(m.projectDir, "compose.yaml"), "--yes", "--wait", "8m")
	m.t.Log(out)
	return out
}

// call sends a request to the API of Miniflux, and decodes the response.
func (m minifluxCluster) call(method, path, body string, response any) error {
	req, err := http.NewRequestWithContext(m.ctx, method, "http://"+m.via.IP+":8080"+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	req.SetBasicAuth("admin", "not-a-secret")
	req.Close = true

	resp, err := (&http.Client{Timeout: time.Minute}).Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()

	if resp.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("%s %s: %s", method, path, resp.Status)
	}
	return json.NewDecoder(resp.Body).Decode(response)
}

func (m minifluxCluster) addCategory(title string) {
	m.t.Helper()
	m.must(m.call(http.MethodPost, "/v1/categories", `{"title": "`+title+`"}`, &struct{}{}))
}

func (m minifluxCluster) schemaVersion() string {
	m.t.Helper()
	out := m.ctl("exec", "-p", "feeds", "db", "--", "psql", "-Atc", "SELECT version FROM schema_version")
	m.t.Log("schema version:", out)
	return strings.TrimSpace(out)
}

func (m minifluxCluster) expectState(version, schema string, categories ...string) {
	m.t.Helper()
	var running struct{ Version string }
	m.must(m.call(http.MethodGet, "/v1/version", "", &running))
	if got := m.schemaVersion(); !strings.HasPrefix(running.Version, version) || got != schema {
		m.t.Errorf("Miniflux %s runs on schema %s, want %s on %s", running.Version, got, version, schema)
	}

	var list []struct{ Title string }
	m.must(m.call(http.MethodGet, "/v1/categories", "", &list))

	var titles []string
	for _, category := range list {
		titles = append(titles, category.Title)
	}
	slices.Sort(titles)

	if !slices.Equal(titles, categories) {
		m.t.Errorf("categories = %q, want %q", titles, categories)
	}
}

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

const deletedRowsFile = `name: shop
services:
  db:
    image: %s
    environment: {POSTGRES_USER: shop}
    expose: [5432]
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck: {test: [CMD, psql, -U, shop, -c, select], interval: 1s, start_period: 2m}
    x-orch: {rollout: {steady: 1s, healthy_within: 5m}}
volumes: {data: }
x-orch: {backup: {every: 24h}}
`

// TestDeletedRowsGuide runs the commands of "Get deleted rows back" in docs/backups.md.
func TestDeletedRowsGuide(t *testing.T) {
	if os.Geteuid() != 0 {
		testutil.Missing(t, "only root can close a network")
	}
	runParallel(t)
	dir := t.TempDir()
	repository := testutil.ResticRepository(t, filepath.Join(dir, "repository"))
	images, _ := importLocalPostgres(t)
	c := newVolumeCluster(t, 1, "")
	page, err := os.ReadFile("../../../docs/backups.md")
	c.must(err)
	guide := regexp.MustCompile(`(?s)## Get deleted rows back\n.*?\n    (orchctl [^\n]*)\n(.*?)\n\n`).FindSubmatch(page)
	if guide == nil {
		t.Fatal("the guide has no commands")
	}
	sh := func(script string) string {
		t.Helper()
		cmd := exec.CommandContext(c.ctx, "sh", "-ec", script)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "PATH="+c.Binaries.Dir+":"+os.Getenv("PATH"), "ORCH_ADDR="+c.via.Socket)
		out, err := cmd.CombinedOutput()
		t.Logf("%s\n%s", script, out)
		c.must(err)
		return string(out)
	}
	query := func(sql string) string { return sh(`orchctl exec db -- psql -U shop -Atc "` + sql + `"`) }

	c.must(os.WriteFile(filepath.Join(dir, "password"), []byte(testutil.ResticPassword), 0o600))
	c.must(os.WriteFile(filepath.Join(dir, "compose.yaml"), fmt.Appendf(nil, deletedRowsFile, images+":15"), 0o600))
	sh("orchctl backup init " + repository + " --password-file password\norchctl apply --yes --start-empty --wait 5m")
	query("create table orders as select n id, 40 + n % 10 customer from generate_series(1, 100) n")
	sh("orchctl volume backup data")
	beforeMistake := time.Now().Format(time.DateTime)
	query("delete from orders where customer = 42; insert into orders values (1000, 7)")

	out := sh(strings.Replace(string(guide[1]), "2026-03-01 14:00", beforeMistake, 1))
	name := regexp.MustCompile(`orchctl preview rm (backup-\w+) -p shop\n$`).FindStringSubmatch(out)
	if name == nil {
		t.Fatal("the output does not end with the command that removes the copy")
	}
	sh(strings.NewReplacer("backup-k3xq", name[1], "preview rm", "preview rm --yes").Replace(string(guide[2])))
	if got := query("select count(*), sum(id) from orders"); !strings.Contains(got, "101|6050") {
		t.Errorf("count and sum of the orders = %q, want all earlier ones and the later one", got)
	}
	if left := sh("orchctl project ls\norchctl volume ls\norchctl ps"); strings.Contains(left, name[1]) {
		t.Error("the copy has left something behind")
	}
}

package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// upgradeGuideOverride adds the application that the guide only mentions, and shortens the rollouts.
const upgradeGuideOverride = `name: shop
services:
  db: {x-orch: {rollout: {steady: 1s, healthy_within: 5m}}}
  web:
    image: %s
    command: [idle]
    expose: [8000]
    depends_on: [db]
    stop_grace_period: 1s
    x-orch: {rollout: {steady: 1s, healthy_within: 5m}}
`

// TestPostgresUpgradeGuide runs the files and commands of docs/postgres-upgrade.md.
func TestPostgresUpgradeGuide(t *testing.T) {
	runParallel(t)
	web := testdataImage(t, "owner")
	repository, oldMajor := importPostgresImages(t)
	c := newVolumeCluster(t, 1, "")
	page, err := os.ReadFile("../../../docs/postgres-upgrade.md")
	c.must(err)
	// The test has no registry and no terminal.
	adapt := strings.NewReplacer("image: postgres:", "image: "+repository+":", "-trixie", "", "-bookworm", "",
		"orchctl apply", "orchctl apply --yes", "orchctl volume rm", "orchctl volume rm --yes")
	blocks := regexp.MustCompile("(?s)```(?:yaml|sh)\n(.*?)```").FindAllStringSubmatch(adapt.Replace(string(page)), -1)
	if len(blocks) != 6 {
		t.Fatalf("the guide has %d blocks, want 6", len(blocks))
	}
	oldFile, dump, newFile, restore := blocks[0][1], blocks[1][1], blocks[2][1], blocks[3][1]
	goBack, cleanUp := blocks[4][1], blocks[5][1]

	dir := t.TempDir()
	write := func(name, content string) { c.must(os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600)) }
	sh := func(script, want string) string {
		t.Helper()
		cmd := exec.CommandContext(c.ctx, "sh", "-exc", script)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "PATH="+c.Binaries.Dir+":"+os.Getenv("PATH"), "ORCH_ADDR="+c.via.Socket,
			"DB_PASSWORD=password-of-the-test")
		out, err := cmd.CombinedOutput()
		if err != nil || !strings.Contains(string(out), want) {
			t.Fatalf("%s\nerror = %v, want none and %q in:\n%s", script, err, want, out)
		}
		return string(out)
	}
	const psql = "orchctl exec db -- psql -U shop -At -c "
	const query = psql + `"select current_setting('server_version_num')::int / 10000, sum(n) from orders"`
	const warning = "docs/postgres-upgrade.md"

	write("compose.override.yaml", fmt.Sprintf(upgradeGuideOverride, web))
	write("compose.yaml", oldFile)
	sh("orchctl apply --yes --start-empty", "")
	sh(psql+"'create table orders as select generate_series(1, 100) n'", "")
	write("compose.yaml", strings.Replace(oldFile, repository+":15", repository+":17", 1))
	sh("orchctl apply --dry-run", warning)

	write("compose.yaml", oldFile)
	sh(dump, "")
	write("compose.yaml", newFile)
	out := sh(restore, "web is running")
	sh(query, "17|5050")
	sh(psql+"'insert into orders values (1)'", "")

	write("compose.yaml", oldFile)
	if out += sh(goBack, "web is running"); strings.Contains(out, warning) {
		t.Errorf("the guide's own steps cause the warning:\n%s", out)
	}
	sh(query, oldMajor+"|5050")

	write("compose.yaml", newFile)
	sh("orchctl apply --yes", "")
	sh(cleanUp, "")
	sh(query, "17|5051")
}

const importPostgresScript = `set -eo pipefail
import() {
	docker import -c "ENV PATH=/usr/lib/postgresql/$2/bin" -c 'USER postgres' -c 'EXPOSE 5432' \
		-c 'ENTRYPOINT ["/bin/sh", "/start"]' - "$1"
}`

// importPostgresImages is importLocalPostgres, and makes the tag 17 from the image of 'orchctl postgres'.
func importPostgresImages(t *testing.T) (repository, oldMajor string) {
	t.Helper()
	repository, oldMajor = importLocalPostgres(t)
	const script = importPostgresScript + `
image=$(../machines/postgres-image)
docker run --rm -i --pull never "$image" sh -s /usr/lib/postgresql/17/bin <testdata/postgres_files.sh | import "$0:17" 17`
	if err := runBuild(".", "bash", "-c", script, repository); err != nil {
		t.Fatal(err)
	}
	return repository, oldMajor
}

// importLocalPostgres makes the tag 15 from this machine's PostgreSQL, whose real major version it returns.
func importLocalPostgres(t *testing.T) (repository, oldMajor string) {
	t.Helper()
	found, _ := filepath.Glob("/usr/lib/postgresql/1[0-7]/bin/initdb") // the pattern is valid
	if len(found) == 0 {
		testutil.Missing(t, "needs a PostgreSQL server up to version 17 (apt-get install postgresql)")
	}
	oldMajor = filepath.Base(filepath.Dir(filepath.Dir(found[0])))
	repository = fmt.Sprintf("orch-test-%08x/postgres", rand.Uint32())
	t.Cleanup(func() { testcluster.Docker(context.Background(), "rmi", "-f", repository+":15", repository+":17") })
	const script = importPostgresScript + `
sh -s "/usr/lib/postgresql/$1/bin" <testdata/postgres_files.sh | import "$0:15" "$1"`
	if err := runBuild(".", "bash", "-c", script, repository, oldMajor); err != nil {
		t.Fatal(err)
	}
	return repository, oldMajor
}

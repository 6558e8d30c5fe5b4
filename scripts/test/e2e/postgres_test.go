package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

// postgresScenario is three nodes on which 'orchctl postgres' runs.
type postgresScenario struct {
	*cluster
	dir string // outlives the cluster
}

func newPostgresCluster(t *testing.T, dir string) postgresScenario {
	return postgresScenario{newVolumeCluster(t, 3, ""), dir}
}

// try runs a shell script, with the orchctl of this checkout.
func (c postgresScenario) try(script string) (string, error) {
	root, _ := filepath.Abs("../../..")
	cmd := exec.CommandContext(c.ctx, "bash", "-euo", "pipefail", "-c", script)
	cmd.Env = append(os.Environ(), "ORCH_ADDR="+c.via.Socket, "ROOT="+root, "PATH="+binaries.Dir+":"+os.Getenv("PATH"))
	var log strings.Builder
	cmd.Dir, cmd.Stderr, cmd.WaitDelay = c.dir, &log, time.Second
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", script, err, out, &log)
	}
	return strings.TrimSpace(string(out)), err
}

func (c postgresScenario) sh(script string) string {
	c.t.Helper()
	began := time.Now()
	out, err := c.try(script)
	c.must(err)
	c.t.Logf("%.0f s: %.100q", time.Since(began).Seconds(), script)
	return out
}

func (c postgresScenario) expect(script, want string) {
	c.t.Helper()
	if got := c.sh(script); got != want {
		c.t.Errorf("%s = %q, want %q", script, got, want)
	}
}

func (c postgresScenario) expectFailure(script, want string) {
	c.t.Helper()
	if _, err := c.try(script); err == nil || !strings.Contains(strings.TrimPrefix(err.Error(), script), want) {
		c.t.Errorf("%s: %v, want a failure with %q", script, err, want)
	}
}

// TestPostgresRecipe implements `make test-postgres`. It updates the installation of an earlier release,
// gives two projects a database each, and recovers them in new clusters.
func TestPostgresRecipe(t *testing.T) {
	if os.Getenv("POSTGRES") == "" {
		testutil.NotApplicable(t, "takes several minutes: run make test-postgres")
	}
	runParallel(t)
	dir := t.TempDir()
	// The recoveries need the repository that the update fills.
	for _, step := range []struct {
		name string
		run  func(postgresScenario)
	}{
		{"start", postgresScenario.startNew},
		{"archive", func(c postgresScenario) { c.updateFromScript(); c.attach(); c.restoreToATime() }},
		{"recover from the archive", postgresScenario.recoverFromArchive},
		{"update", func(c postgresScenario) { c.updateFromRelease(); c.createDatabases(); c.loseMember() }},
		{"rehearse", postgresScenario.rehearse},
		{"recover", postgresScenario.recoverStopped},
		{"recover only app", postgresScenario.recoverOnlyApp},
	} {
		if !t.Run(step.name, func(t *testing.T) { step.run(newPostgresCluster(t, dir)) }) {
			return
		}
	}
}

func (c postgresScenario) startNew() {
	c.expectFailure(`"$ROOT/scripts/test/machines/postgres-image"; orchctl postgres start --image orch-test-debian:13`, "cannot use the image")
	c.sh(`orchctl postgres start --image "$("$ROOT/scripts/test/machines/postgres-image")"; orchctl postgres create shop; orchctl postgres psql -c SELECT`)
	c.expect("orchctl postgres drop shop --yes; orchctl postgres ls | cut -d' ' -f1", "NAME\napp")
}

func (c postgresScenario) updateFromRelease() {
	c.sh(`"$ROOT/scripts/test/machines/postgres-image" >image
git -C "$ROOT" archive dff53afc:deploy/postgres --prefix=released/ | tar -x
docker build -q --network host --build-arg BASE=orch-test-debian:13 -t orch-test-postgres:dff53afc released
orchctl backup init "$PWD/repository" --yes | sed -n 's/^Password: //p' >password
released/postgres start --image orch-test-postgres:dff53afc
orchctl get db | sed 's/memory_mib: 512/memory_mib: 640/' | orchctl apply -f - --yes --wait 5m
orchctl postgres psql -c 'CREATE TABLE t (n int)'`)
	c.expectFailure("orchctl postgres create shop", "first run")
	ctx, stop := context.WithCancel(c.ctx)
	defer stop()
	acknowledged := make(chan []string, 1)
	go func() {
		var rows []string
		for n := 0; ctx.Err() == nil; n++ {
			if _, err := c.try(fmt.Sprintf("sleep 0.2; orchctl exec db -- member psql app -c 'INSERT INTO t VALUES (%d)'", n)); err == nil {
				rows = append(rows, fmt.Sprint(n))
			}
		}
		acknowledged <- rows
	}()
	c.sh(`orchctl postgres update --image "$(cat image)"`)
	stop()
	rows := <-acknowledged
	c.expect("orchctl postgres psql -XAtc 'SELECT count(*) FROM t WHERE n IN ("+strings.Join(rows, ",")+")'", fmt.Sprint(len(rows)))
	c.expect(`orchctl get db >db.yaml; orchctl postgres update --image "$(cat image)" >&2; orchctl get db | diff db.yaml -
grep -cE 'memory_mib: 640|shm_size: 256m|restore_hint:|- orch-postgres$' db.yaml`, "4")
}

// applyShops applies two projects that have a db of their own. Their migration needs the database.
const applyShops = `for project in shop blog; do
	orchctl apply -p $project -f - --yes <<END
name: db
image: $(cat image)
command: [python3, -m, http.server, "5432"]
protocol: tcp
container_port: 5432
secret_env: {URL: "$(cat $project.url)"}
before: [sh, -c, 'psql "\$URL" -c "CREATE TABLE IF NOT EXISTS t AS SELECT user AS v"']
END
done`

func (c postgresScenario) createDatabases() {
	const generations = `orchctl ps db -o json | grep -oE '"generation": *[0-9]+'`
	before := c.sh(generations)
	c.sh(`orchctl project create shop
for project in shop blog blog; do orchctl postgres create $project --project $project >$project.url; done
orchctl postgres backup --every 2h; orchctl postgres backup --every 90m`)
	c.expect(generations, before)
	c.expect(`orchctl get db | grep -E '^      every:|^  - (shop|blog)$' | tr -d ' ' | sort | paste -s`, "-blog\t-shop\tevery:1h30m0s\tevery:24h0m0s")
	apply := strings.Replace(applyShops, "--yes", "--yes --wait 2m", 1)
	c.sh(apply)
	c.expectApplications()
	c.expectFailure(`orchctl exec shop-db -- sh -c 'psql "$URL" -c "\c blog"'`, "pg_hba.conf rejects")
	c.expectFailure("orchctl exec shop-db -- getent hosts etcd.orch etcd-1.etcd.orch", "exit status 2")
	c.sh(`for volume in postgres-data postgres-databases; do orchctl volume backup $volume; orchctl volume verify $volume; done
for name in shop blog; do orchctl postgres psql --database $name -c "UPDATE t SET v = 'newer'"; done
orchctl postgres restore --database shop`)
	c.expect("for name in shop blog; do orchctl postgres psql --database $name -XAtc 'TABLE t'; done", "shop\nnewer")
	c.expectFailure("orchctl postgres drop blog </dev/null", "--yes")
	c.sh(`orchctl postgres drop "$(orchctl postgres ls | grep -o '^shop_[0-9_]*')" --yes
orchctl postgres psql --database blog -c "UPDATE t SET v = 'blog'"
orchctl postgres password blog >blog.url`)
	c.sh(apply) // blog needs its new URL
	c.sh(`orchctl volume restore postgres-data --stdout >app.dump; orchctl postgres restore app.dump
orchctl backup now`)
	c.expect("orchctl logs db | grep -cF $(cut -d: -f3 shop.url | cut -d@ -f1) || true", "0")
}

func (c postgresScenario) expectApplications() {
	c.t.Helper()
	c.expect(`for project in shop blog; do orchctl exec $project-db -- sh -c 'psql "$URL" -XAtc "TABLE t"'; done`, "shop\nblog")
}

// loseMember checks that both volumes of a member are replaced without the user. It avoids docker pause,
// which can deadlock the engine while a health command is starting.
func (c postgresScenario) loseMember() {
	c.sh(fmt.Sprintf(`container=$(orchctl exec db/3 -- cat /proc/self/mountinfo | grep -oP 'containers/\K[0-9a-f]{64}' | head -1)
pids=$(docker top $container -o pid,comm | grep -E 'patroni|postgres' | awk '{print $1}')
test -n "$pids"
kill -STOP $pids || true # a session may have ended
for dir in %s %s %s; do rm -rf $dir/postgres-data.3 $dir/postgres-databases.3; done
docker rm -f $container`, c.Nodes[0].VolumeDir(), c.Nodes[1].VolumeDir(), c.Nodes[2].VolumeDir()))
	c.await("db/3 has its data again", func() error {
		_, err := c.try("orchctl exec db/3 -- sh -c 'member caught-up && test -s /databases/README'")
		return err
	})
}

// rehearse begins with every service stopped. The recovery must leave the applications so.
func (c postgresScenario) rehearse() {
	c.t.Log(c.sh(`orchctl backup restore "$PWD/repository" --password-file password --rehearse --yes; orchctl postgres recover 2>&1`))
	c.expect("orchctl ls | grep -c stopped", "2")
	c.sh("orchctl start shop-db blog-db")
	c.expectApplications()
}

// recoverStopped begins with stopped services of the earlier release, and applications that have failed.
func (c postgresScenario) recoverStopped() {
	c.sh(`orchctl backup init "$PWD/repository" --password-file password
released/postgres start --image orch-test-postgres:dff53afc
orchctl stop db etcd
for service in db etcd; do orchctl get $service >$service.yaml; orchctl service rm $service --yes; done`)
	c.await("the volumes are removed", func() error {
		_, err := c.try(`for v in $(orchctl volume ls | grep -oE '^postgres-[a-z]+\.[123]'); do orchctl volume rm $v --yes; done`)
		return err
	})
	// Without etcd, the members create nothing before they are stopped.
	c.sh(`{ cat db.yaml; echo 'shared_with: [shop, blog]'; } | orchctl apply -f - --yes --wait 0; orchctl stop db
orchctl apply -f etcd.yaml --yes --wait 0; orchctl stop etcd; orchctl project create shop`)
	c.sh(strings.Replace(applyShops, "--yes", "--yes --wait 0", 1))
	c.expectFailure("orchctl postgres recover --from ffffffff", "found no dump")
	from := c.sh("orchctl volume backups postgres-databases | awk 'NR == 2 { print $1 }'")
	c.sh(`orchctl postgres recover --from ` + from + ` --image "$(cat image)" >log 2>&1 &
until grep -q 'Waiting for a primary' log; do kill -0 $! || { cat log; exit 1; }; sleep 0.2; done; kill $!
until orchctl postgres ls; do sleep 1; done`)
	c.expectFailure("orchctl postgres psql -c SELECT", `database "app" does not exist`)
	c.expectFailure("orchctl postgres start", "a recovery is unfinished")
	c.t.Log(c.sh("orchctl postgres recover --from " + from + " 2>&1"))
	c.expectApplications()
	c.expect("orchctl postgres url blog | diff blog.url -; orchctl postgres psql -XAtc 'SELECT count(*) > 0 FROM t'", "t")
	c.sh("orchctl postgres psql --database shop -c 'DELETE FROM t'; orchctl postgres recover --from " + from)
	c.expect("orchctl postgres psql --database shop -XAtc 'TABLE t'", "")
}

// recoverOnlyApp has neither the services nor a dump of all databases.
func (c postgresScenario) recoverOnlyApp() {
	c.sh(`orchctl backup init "$PWD/repository" --password-file password`)
	c.expectFailure("orchctl postgres recover", "several dumps could be meant")
	c.sh(`export RESTIC_REPOSITORY=repository RESTIC_PASSWORD_FILE=password
keep=$(orchctl volume backups postgres-data | awk '/from cluster/ { if (!($NF in newest)) newest[$NF] = $1; oldest = $NF } END { print newest[oldest] }')
restic unlock --remove-all --no-cache
restic list snapshots --no-cache | grep -v ^$keep | xargs restic forget --no-cache
orchctl postgres recover --image "$(cat image)"`)
	c.expect("orchctl postgres psql -XAtc 'SELECT count(*) > 0 FROM t'", "t")
}

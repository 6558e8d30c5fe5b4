package deploy_test

import (
	"os/exec"
	"strings"
	"testing"

	"orch/scripts/testkit/testutil"
)

// serverScript starts an empty server with the access rules of patroni.yml, as a first member does.
const serverScript = `pg_ctl stop --silent --mode=immediate 2>/dev/null || true
rm -rf $PGDATA
initdb --no-sync --auth=trust --encoding=UTF8 >/dev/null
sed -n '/pg_hba:/,$ s/^ *- //p' /etc/patroni/patroni.yml >$PGDATA/pg_hba.conf
pg_ctl start --silent --log=/tmp/log --options='-k /tmp -c fsync=off -c log_statement=all'
q postgres "CREATE ROLE app LOGIN PASSWORD 'secret'" 'CREATE DATABASE app OWNER app'`

// shellFunctions: q runs statements in a database, url prints the URL of a role on loopback, schema
// prints the objects of a database with their owners and privileges, and describe prints what a
// recovery must bring back.
const shellFunctions = `q() { to=$1; shift; printf '%s;\n' "$@" | psql -XAtq -v ON_ERROR_STOP=1 -d "$to"; }
url() { databases url "$1" | sed "s/orch-postgres.orch/127.0.0.1/; s|/$1?.*|/${2-$1}|"; }
schema() { pg_dump --schema-only "$1" | grep -Ev '^\\(un)?restrict'; }
describe() {
	databases url shop
	pg_dumpall --roles-only | grep -E '^(CREATE|ALTER|GRANT)' | sed "s/ PASSWORD '.*'//"
	for name in shop my-blog app 'by hand/100%'; do
		PGDATABASE=$name pg_dump --create --exclude-table-data=big | grep -Ev '^\\(un)?restrict'
	done
}
`

// imageContainer is a container of the image of 'orchctl postgres', without a network.
type imageContainer struct {
	t  *testing.T
	id string
}

func startImageContainer(t *testing.T, dockerFlags ...string) imageContainer {
	testutil.SlowTier(t)
	testutil.WithoutRace(t)
	if _, err := exec.LookPath("mmdebstrap"); err != nil || exec.CommandContext(t.Context(), "docker", "info").Run() != nil {
		testutil.Missing(t, "requires a Docker Engine and mmdebstrap")
	}
	start := exec.CommandContext(t.Context(), "sh", "-ec", `image=$(../scripts/test/machines/postgres-image)
docker run -d --rm --init --network none --read-only --tmpfs /tmp --tmpfs /databases:mode=1777 -e PGDATA=/tmp/pg "$@" "$image" sleep 1200`, "sh")
	start.Args = append(start.Args, dockerFlags...)
	var log strings.Builder
	start.Stderr = &log
	id, err := start.Output()
	if err != nil {
		t.Fatalf("start a container: %v\n%s", err, &log)
	}
	c := imageContainer{t, strings.TrimSpace(string(id))}
	t.Cleanup(func() { exec.Command("docker", "rm", "-f", c.id).Run() })
	return c
}

func (c imageContainer) try(script string) (string, error) {
	out, err := exec.CommandContext(c.t.Context(), "docker", "exec", c.id, "bash", "-eo", "pipefail", "-c", shellFunctions+script).CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

func (c imageContainer) run(script string) string {
	c.t.Helper()
	out, err := c.try(script)
	if err != nil {
		c.t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return out
}

func (c imageContainer) expect(script, want string) {
	c.t.Helper()
	if got := c.run(script); got != want {
		c.t.Errorf("%s\n= %q\nwant %q", script, got, want)
	}
}

func (c imageContainer) expectFailure(script, want string) {
	c.t.Helper()
	if out, err := c.try(script); err == nil || !strings.Contains(out, want) {
		c.t.Errorf("%s: %v\n%s\nwant a failure with %q", script, err, out, want)
	}
}

// TestPostgresDatabases runs the program databases against one server. Each step builds on the
// previous ones. `make test-postgres` runs the commands around it on three nodes.
func TestPostgresDatabases(t *testing.T) {
	c := startImageContainer(t)
	c.run(serverScript)
	c.checkCreate()
	c.fillDatabases()
	c.run("describe >/tmp/before")
	c.run("databases dump >/databases/dump")
	c.checkRestore()
	c.checkRecover()
	c.checkPasswordAndDrop()
	c.checkRepeatedRecover()
	c.run("pg_ctl stop --silent; member verify-all")
	c.expectFailure("truncate -s -30K /databases/dump; member verify-all", "incomplete")
}

// TestPostgresExtensionsAndCopies is like TestPostgresDatabases.
func TestPostgresExtensionsAndCopies(t *testing.T) {
	t.Parallel()
	c := startImageContainer(t, "--tmpfs=/data:uid=5432", "--add-host=db.orch:127.0.0.1", "--env=APP_PASSWORD=secret")
	c.run(serverScript)
	c.checkCreateWithExtensions()
	c.checkOwnerLoadsExtensions()
	c.checkCopy()
	c.checkAppWithExtension()
}

func TestPostgresRecoveryWithAnotherRolesTable(t *testing.T) {
	t.Parallel()
	const revoke = `REVOKE orch_confined FROM "shop"`
	c := startImageContainer(t)
	c.run(serverScript)
	c.run(`databases create shop; databases create wiki; q shop 'CREATE TABLE t ()'; databases dump >/databases/dump`)
	c.expectFailure("databases restore shop 1a </databases/dump", revoke)

	c.run(serverScript)
	c.expectFailure("databases recover 1a </databases/dump", revoke)
	c.run(`q "$(url wiki)" SELECT; q postgres '` + revoke + `'; databases recover 1a </databases/dump`)
	c.expect(`q shop "SELECT tableowner FROM pg_tables WHERE tablename = 't'"`, "postgres")
}

func (c imageContainer) checkCreate() {
	first := c.run("databases create shop")
	c.run(`databases create my-blog; q "$(url shop)" "ALTER ROLE shop PASSWORD 'other'"; q postgres 'CREATE DATABASE later'`)
	c.expect("databases create shop", first)
	c.expect(`q "$(url shop)" 'SELECT user'`, "shop")
	for _, other := range []string{"app", "postgres", "template1", "my-blog", "later"} {
		c.expectFailure(`q "$(url shop `+other+`)" SELECT`, "pg_hba.conf rejects")
	}
	c.expectFailure("q postgres://app:secret@127.0.0.1/shop SELECT", "permission denied")
	c.run(`q postgres "CREATE ROLE reports LOGIN PASSWORD 'r' IN ROLE shop"; q postgres://reports:r@127.0.0.1/shop SELECT`)
	c.expectFailure("q postgres://reports:r@127.0.0.1/later SELECT", "pg_hba.conf rejects")
	for name, want := range map[string]string{
		"app": "reserved", "pg_x": "reserved", "shop_20260101_000000": "reserved", "later": "did not make it",
		"Shop": "expected", `a"b`: "expected", "": "expected", strings.Repeat("a", 41): "expected",
	} {
		c.expectFailure("databases create '"+name+"'", want)
	}
}

// fillDatabases gives shop more than one part of the archive, and a constraint that only its owner passes.
func (c imageContainer) fillDatabases() {
	c.run(`q "$(url shop)" 'CREATE EXTENSION pgcrypto' 'CREATE TEMP TABLE scratch ()' \
	"CREATE FUNCTION who() RETURNS name SECURITY DEFINER RETURN session_user" "CREATE TABLE t (v text CHECK (who() = 'shop'))" \
	"INSERT INTO t VALUES ('shop')" 'CREATE TABLE big AS SELECT gen_random_bytes(1000) FROM generate_series(1, 8000)' \
	'ALTER DATABASE shop SET search_path = public, "a, b"'
q "$(url my-blog)" "CREATE TABLE t AS SELECT 'blog' v"
q postgres 'CREATE DATABASE postgres_restored'; q postgres_restored 'CREATE TABLE earlier ()'
databases create frozen; q "$(url frozen)" 'CREATE TABLE t ()' 'ALTER TABLE t ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY' \
	'CREATE MATERIALIZED VIEW m AS TABLE t' 'ALTER ROLE frozen SET default_transaction_read_only = on'
q postgres://app:secret@127.0.0.1/app "CREATE TABLE t AS SELECT 'app' v"
q postgres 'CREATE TABLE t ()' "CREATE ROLE reader LOGIN PASSWORD 'r' IN ROLE pg_monitor" 'ALTER ROLE reader SET work_mem = 1000' \
	'ALTER ROLE app CREATEDB' "CREATE DATABASE \"by hand/100%\" TEMPLATE template0 ENCODING LATIN1 LOCALE 'C' CONNECTION LIMIT 7"
q 'by hand/100%' 'CREATE EXTENSION pg_buffercache' 'CREATE TABLE t ()' 'ALTER TABLE t OWNER TO reader' 'GRANT SELECT ON t TO app'`)
}

func (c imageContainer) checkRestore() {
	c.run(`q shop 'DELETE FROM t'; q my-blog "UPDATE t SET v = 'newer'"`)
	c.expectFailure("head -c 5M /databases/dump | databases restore shop 1a", "incomplete")
	c.expectFailure("databases restore missing 1a </databases/dump", "has no database missing")
	c.expect("q shop 'TABLE t'", "")
	c.run(`q "$(url shop)" 'SELECT pg_sleep(600)' >/dev/null 2>&1 &
databases restore shop 1a </databases/dump`)
	c.expect(`q "$(url shop)" 'TABLE t' 'SELECT count(*) FROM big'; q my-blog 'TABLE t'`, "shop\n8000\nnewer")
	previous := c.run(`databases list | grep -o '^shop_[0-9_]*'`)
	c.expectFailure(`q "$(url shop `+previous+`)" SELECT`, "pg_hba.conf rejects")
	c.expectFailure("databases drop shop", previous)
	// A dropped database returns with its role, and tar alone gets a dump out of the archive.
	c.run("databases drop my-blog; databases restore my-blog 1a </databases/dump")
	c.expect(`q "$(url my-blog)" 'TABLE t'`, "blog")
	c.run("tar -xOf /databases/dump app/ | databases restore my-blog ''")
	c.expect(`q "$(url my-blog)" 'TABLE t'`, "app")
}

func (c imageContainer) checkRecover() {
	c.run(serverScript)
	c.expectFailure("head -c 5M /databases/dump | databases recover 1a", "incomplete")
	c.expectFailure(`q "$(url shop)" SELECT`, `database "shop" does not exist`)
	c.run(`q my-blog "UPDATE t SET v = 'newer'"; q app 'CREATE SCHEMA orch CREATE TABLE written ()'`)
	c.expectFailure("databases recover 1a </databases/dump", "app has data")
	c.run("q app 'DROP SCHEMA orch CASCADE'; databases recover 1a </databases/dump")
	c.expect(`q "$(url my-blog)" 'TABLE t' "UPDATE t SET v = 'blog'"`, "newer")
	c.run("describe | diff /tmp/before -")
	c.run("q postgres://reader:r@127.0.0.1/later SELECT; q postgres_restored 'TABLE earlier'; q postgres_restored_2 'TABLE t'")
}

func (c imageContainer) checkPasswordAndDrop() {
	old := c.run("url shop")
	c.run(`databases password shop; q "$(url shop)" SELECT`)
	c.expectFailure("q "+old+" SELECT", "password authentication failed")
	c.expect(`q postgres 'SELECT password FROM orch.passwords' | grep -cFf - /tmp/log || true`, "0")
	c.expectFailure("databases drop app", "cannot be dropped")
	c.run("databases drop shop")
	c.expectFailure("databases url shop", "no database shop")
	c.expect(`q postgres "SELECT to_regrole('shop')"`, "")
}

func (c imageContainer) checkRepeatedRecover() {
	c.run("databases recover 1a </databases/dump")
	c.expect(`q postgres "SELECT to_regrole('shop')" "SELECT datname FROM pg_database WHERE datname = 'shop'"`, "")
	// The server refuses to create the first database, which must not keep the later ones from loading.
	c.run(`q postgres 'DROP DATABASE "by hand/100%"'`)
	c.expectFailure(`sed '0,/LATIN1/ s//LATINX/' /databases/dump | databases recover 2b`, "the dump of by hand/100% did not load")
	c.expect(`q "$(url shop)" 'TABLE t'`, "shop")
}

// ownerOnlyTable has a constraint that fails in a session of anybody but the database's owner, and
// an index whose function, which ANALYZE calls, fails with anybody else's rights.
const ownerOnlyTable = `"CREATE TABLE items (v vector CONSTRAINT owner_only CHECK (session_user IN ('shop', 'app')))" \
	"CREATE FUNCTION check_user(vector) RETURNS int IMMUTABLE LANGUAGE plpgsql \
		AS 'BEGIN ASSERT current_user IN (''shop'', ''app''); RETURN 1; END'" \
	'CREATE INDEX analyzed ON items (check_user(v))' 'CREATE INDEX ON items USING hnsw ((v::vector(2)) vector_l2_ops)' \
	"INSERT INTO items VALUES ('[1,2]')"`

const extensionOwners = `q shop "SELECT extname || ' ' || extowner::regrole
	FROM pg_extension WHERE oid > 16383 ORDER BY 1"`

func (c imageContainer) checkCreateWithExtensions() {
	c.expectFailure("databases create shop vector postgis", "no extension 'postgis'; build an image")
	c.expect("databases list --json | grep -c shop || true", "0")
	first := c.run("databases create shop")
	// Only the superuser may install earthdistance, whereas the owner may install cube, which it requires.
	c.expect("databases create shop vector earthdistance", first)
	c.expect("databases create shop vector", first)
	c.expect(extensionOwners, "cube shop\nearthdistance postgres\nvector postgres")
	c.expect("databases create app vector", "")
	c.expect(`databases list --json | sed -E 's/[0-9]+/N/g'`,
		`[{"name": "app", "owner": "app", "bytes": N, "connections": N}, `+
			`{"name": "shop", "owner": "shop", "bytes": N, "connections": N}]`)
}

func (c imageContainer) checkOwnerLoadsExtensions() {
	c.run(`q "$(url shop)" 'CREATE SCHEMA "Odd ""one"""' ` + ownerOnlyTable + `
q shop 'CREATE EXTENSION pg_buffercache SCHEMA "Odd ""one"""' 'GRANT SELECT ON "Odd ""one""".pg_buffercache TO shop' \
	'GRANT EXECUTE ON FUNCTION "Odd ""one""".pg_buffercache_pages TO shop' 'CREATE ROLE reader'
q "$(url shop)" 'GRANT SELECT ON items TO reader' \
	'CREATE MATERIALIZED VIEW buffers AS SELECT count(*) FROM "Odd ""one""".pg_buffercache'
schema shop >/tmp/shop; databases dump shop >/tmp/shop.tar`)
	// The index still names the superuser, as in the dumps of earlier images.
	c.expect(`tar -xOf /tmp/shop.tar index.json | grep -E '^   "(name|load_as)' | cut -d'"' -f4 | xargs`,
		"shop reader shop postgres")
	c.expect("tar -tf /tmp/shop.tar", "index.json\nshop/000000")
	c.expectFailure("databases dump missing", "no database missing")
	c.expectFailure(`createdb plain; tar -xOf /tmp/shop.tar shop/ | pg_restore -1 -d plain`, "owner_only")
	c.run("databases restore shop 1a </tmp/shop.tar; schema shop | diff /tmp/shop -")
	c.expect(extensionOwners, "cube shop\nearthdistance postgres\npg_buffercache postgres\nvector postgres")
	c.expect(`q "$(url shop)" 'TABLE items' "SELECT count(*) FROM pg_stats WHERE tablename = 'analyzed'"`, "[1,2]\n1")
	// A file's privileges are skipped, so the view that needs one must go.
	c.run(`q shop 'DROP MATERIALIZED VIEW buffers'; pg_dump -Fc shop | databases restore shop '' file`)
	c.expect(`q "$(url file)" 'TABLE items'`, "[1,2]")
	c.expectFailure(`pg_dump -Fc shop | databases restore app ''`, "'orchctl postgres create app --extension")
}

func (c imageContainer) checkCopy() {
	c.run(`q shop 'DELETE FROM items'; databases restore shop 1a before </tmp/shop.tar
schema before | diff /tmp/shop -`)
	c.expect(`q "$(url before)" 'SELECT user, * FROM items'; q shop 'TABLE items'`, "shop|[1,2]")
	c.expectFailure(`q "$(url before)" 'SET ROLE before'`, "permission denied")
	for name, want := range map[string]string{"before": "exists", "reader": "exists", "app": "reserved"} {
		c.expectFailure("databases restore shop 1a "+name+" </tmp/shop.tar", want)
	}
	c.run(`databases dump app | databases restore app 1a old-app; databases dump >/tmp/all.tar`)
	c.run(serverScript)
	c.run(`q app 'CREATE TABLE t ()'`)
	c.expectFailure("databases recover 2026-01-02T03:04:05Z </tmp/all.tar", "--database app --at 2026-01-02T03:04:05Z")
	c.expect(`q "$(url before)" 'TABLE items'; q "$(url old-app)" 'SELECT user'`, "[1,2]\napp")
	c.expect(`databases drop before 2>/dev/null; q postgres "SELECT to_regrole('before')"
q "$(url shop)" 'SELECT user'`, "shop")
	c.expect(`databases restore before 1a </tmp/all.tar 2>/dev/null; q "$(url before)" 'TABLE items'`, "[1,2]")
}

// checkAppWithExtension uses the commands of the volume postgres-data, which reach the primary with TLS.
func (c imageContainer) checkAppWithExtension() {
	c.run(`databases create app vector; q postgres://app:secret@127.0.0.1/app ` + ownerOnlyTable + `
member new-certificate >/dev/null
q postgres "ALTER ROLE postgres PASSWORD 'root'" "ALTER SYSTEM SET ssl_cert_file = '/tmp/tls.crt'" \
	"ALTER SYSTEM SET ssl_key_file = '/tmp/tls.key'" 'ALTER SYSTEM SET ssl = on'
pg_ctl restart --silent --log=/tmp/log
PATRONI_SUPERUSER_PASSWORD=root member dump | cat >/data/dump; q app 'DELETE FROM items'`)
	c.expectFailure("head -c -20 /data/dump | PATRONI_SUPERUSER_PASSWORD=root member restore", "nothing was changed")
	c.run("PATRONI_SUPERUSER_PASSWORD=root member restore </data/dump")
	c.expect("q postgres://app:secret@127.0.0.1/app 'TABLE items'", "[1,2]")
	c.expectFailure(`q "$(url shop app)" SELECT`, "pg_hba.conf rejects")
	c.expect("pg_ctl stop --silent; member verify", "loaded 2 tables")
}

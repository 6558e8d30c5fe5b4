package postgres

import (
	"net/url"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"orch/scripts/testkit/testutil"
)

func TestParseDriver(t *testing.T) {
	var d driver
	err := d.Set("")
	got, want := d.url("postgres://a:b@db:5432/a?sslmode=require\n"), "postgresql://a:b@db:5432/a?sslmode=require"
	if err != nil || got != want {
		t.Errorf("default URL = %q, %v, want %q", got, err, want)
	}
	want = "--driver odbc: expected one of libpq, pgx, sqlalchemy, asyncpg, node, jdbc"
	if err := d.Set("odbc"); err == nil || err.Error() != want {
		t.Errorf("error = %v, want %q", err, want)
	}
}

func FuzzJDBCURLKeepsThePassword(f *testing.F) {
	f.Add("a+b&c=d@e:f/g %41%")
	f.Fuzz(func(t *testing.T, password string) {
		jdbc := driver(driverJDBC).url("postgres://app:" + url.PathEscape(password) + "@db:5432/app?sslmode=require")
		query, found := strings.CutPrefix(jdbc, "jdbc:postgresql://db:5432/app?")
		values, err := url.ParseQuery(query)
		if !found || err != nil || values.Get("password") != password {
			t.Errorf("URL = %q, %v, want one with the password %q", jdbc, err, password)
		}
	})
}

// jdbcJar runs on the host, because Java would be most of the clients' image.
const jdbcJar = "/usr/share/java/postgresql.jar"

// startWithClients prints the ID of a container of the image, plus Debian's clients. They are not
// installed on the host, because Debian's node-pg conflicts with any other build of Node.js.
const startWithClients = `base=$(../../../scripts/test/machines/postgres-image)
docker build --quiet --network host --tag orch-test-postgres-clients - >/dev/null <<END
FROM $base
USER root
RUN apt-get -o Acquire::Retries=10 update && apt-get -o Acquire::Retries=10 -o Dpkg::Options::=--force-unsafe-io \
	install -y --no-install-recommends python3-sqlalchemy python3-greenlet python3-asyncpg nodejs node-pg
USER 5432:5432
END
docker run -d --rm --init --tmpfs /tmp -p 127.0.0.1::5432 --add-host orch-postgres.orch:127.0.0.1 \
	-e PGDATA=/tmp/pg orch-test-postgres-clients sleep 1200`

// startTLSServer has the certificate and the access rules of a member, and prints the URL of a database.
const startTLSServer = `member new-certificate >/dev/null
initdb --no-sync >/dev/null
sed -n '/pg_hba:/,$ s/^ *- //p' /etc/patroni/patroni.yml >$PGDATA/pg_hba.conf
pg_ctl start --silent --log=/tmp/log \
	--options='-k /tmp -h 0.0.0.0 -c fsync=off -c ssl=on -c ssl_cert_file=/tmp/tls.crt -c ssl_key_file=/tmp/tls.key'
createdb app
databases create shop`

// printOldPgvector prints the installed version of pgvector, unless Debian has updated it to one with the fixes.
const printOldPgvector = `version=$(psql -XAt -c "SELECT default_version FROM pg_available_extensions WHERE name = 'vector'")
dpkg --compare-versions "${version:?}" ge 0.8.3 || echo "$version"`

// clientPrograms connect to the URL in their first argument, and print the result of the query in their second.
var clientPrograms = map[driver][]string{
	driverLibpq: {"sh", "-c", `psql -XAt -d "$0" -c "$1"`},
	"sqlalchemy": {"python3", "-c", `import sys, sqlalchemy
print(sqlalchemy.create_engine(sys.argv[1]).connect().exec_driver_sql(sys.argv[2]).scalar())`},
	driverAsyncpg: {"python3", "-c", `import asyncio, sys, sqlalchemy.ext.asyncio
async def main():
    async with sqlalchemy.ext.asyncio.create_async_engine(sys.argv[1]).connect() as connection:
        print((await connection.exec_driver_sql(sys.argv[2])).scalar())
asyncio.run(main())`},
	driverNode: {"node", "-e", `const pool = new (require('pg').Pool)({connectionString: process.argv[1]})
pool.query(process.argv[2]).then(result => { console.log(result.rows[0].state); pool.end() })`},
}

func requireJDBC(t *testing.T) {
	_, jarErr := os.Stat(jdbcJar)
	if _, err := exec.LookPath("javac"); err != nil || jarErr != nil {
		testutil.Missing(t, "requires the packages default-jdk-headless and libpostgresql-jdbc-java")
	}
}

func TestDriversConnectWithTLS(t *testing.T) {
	testutil.SlowTier(t)
	testutil.WithoutRace(t)
	t.Parallel()
	if _, err := exec.LookPath("mmdebstrap"); err != nil || exec.Command("docker", "info").Run() != nil {
		testutil.Missing(t, "requires a Docker Engine and mmdebstrap")
	}
	output := func(program string, args ...string) string {
		t.Helper()
		var log strings.Builder
		cmd := exec.CommandContext(t.Context(), program, args...)
		cmd.Stderr = &log
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%s %q: %v\n%s", program, args, err, &log)
		}
		return strings.TrimSpace(string(out))
	}
	container := output("sh", "-ec", startWithClients)
	t.Cleanup(func() { exec.Command("docker", "rm", "-f", container).Run() })
	imageURL := output("docker", "exec", container, "sh", "-ec", startTLSServer)

	const query = "SELECT concat(user, ' ssl=', ssl) AS state FROM pg_stat_ssl WHERE pid = pg_backend_pid()"
	connect := func(d driver, url string) (state string, err error) {
		if clientPrograms[d] != nil {
			args := append(append([]string{"exec", container}, clientPrograms[d]...), url, query)
			out, err := exec.CommandContext(t.Context(), "docker", args...).CombinedOutput()
			return strings.TrimSpace(string(out)), err
		}
		url = strings.Replace(url, "orch-postgres.orch:5432", output("docker", "port", container, "5432"), 1)
		if d == driverJDBC {
			out, err := exec.CommandContext(t.Context(), "java", "-cp", jdbcJar, "testdata/Query.java", url, query).CombinedOutput()
			return strings.TrimSpace(string(out)), err
		}
		conn, err := pgx.Connect(t.Context(), url)
		if err != nil {
			return "", err
		}
		defer conn.Close(t.Context())
		err = conn.QueryRow(t.Context(), query).Scan(&state)
		return state, err
	}
	for _, name := range drivers {
		t.Run(name, func(t *testing.T) {
			d := driver(name)
			if d == driverJDBC {
				requireJDBC(t)
			}
			if state, err := connect(d, d.url(imageURL)); err != nil || state != "shop ssl=t" {
				t.Errorf("state = %q, %v, want an encrypted connection of shop", state, err)
			}
		})
	}

	wantOld := output("docker", "exec", container, "sh", "-ec", printOldPgvector)
	if got := output("docker", "exec", container, "psql", "-XAt", "-c", oldPgvectorQuery); got != wantOld {
		t.Errorf("old version of pgvector = %q, want %q", got, wantOld)
	}

	// These failures are the reasons for the variants.
	defaultURL := driver(driverLibpq).url(imageURL)
	for _, c := range []struct {
		driver    driver
		url, want string
	}{
		{"sqlalchemy", imageURL, "NoSuchModuleError"},
		{driverNode, defaultURL, "SELF_SIGNED_CERT"},
		{driverAsyncpg, defaultURL, "is not async"},
		{driverAsyncpg, strings.Replace(defaultURL, "://", "+asyncpg://", 1), "argument 'sslmode'"},
	} {
		if out, err := connect(c.driver, c.url); err == nil || !strings.Contains(out, c.want) {
			t.Errorf("%s with %s: %v\n%s\nwant a failure with %q", c.driver, c.url, err, out, c.want)
		}
	}
}

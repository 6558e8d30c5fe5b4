package e2e

// These steps of TestPostgresRecipe use the archive and attached databases. Their repository is their own.

// updateFromScript begins with the last installation that the script made by itself.
func (c postgresScenario) updateFromScript() {
	c.sh(`"$ROOT/scripts/test/machines/postgres-image" >image
git -C "$ROOT" archive de7fde66:deploy/postgres --prefix=script/ | tar -x
docker build -q --network host --build-arg BASE=orch-test-debian:13 -t orch-test-postgres:de7fde66 script
orchctl backup init "$PWD/archives" --yes | sed -n 's/^Password: //p' >archives.password
script/postgres start --image orch-test-postgres:de7fde66
script/postgres create shop >script.url
orchctl postgres psql --database shop -c 'CREATE TABLE t AS SELECT 1 AS n'`)
	c.expect("orchctl postgres url shop | sed s/^postgresql:/postgres:/ | diff script.url -", "")
	c.expect("orchctl postgres ls | cut -d' ' -f1", "NAME\napp\nshop")
	c.expectFailure("orchctl postgres archive on", "first run 'orchctl postgres update'")
	// Without a local Docker, a node checks the image.
	c.expectFailure("DOCKER_HOST=unix://$PWD/none.sock orchctl postgres update --image orch-test-debian:13", "cannot use the image")
	c.sh(`DOCKER_HOST=unix://$PWD/none.sock orchctl postgres update --image "$(cat image)"`)
	c.expect("orchctl get db | grep -o 'restore_hint:.*'", "restore_hint: orchctl postgres recover --from {id}")
}

const queryAttached = `orchctl exec web -p shop -- sh -c 'psql "$DATABASE_URL" -XAtc "SELECT sum(n) FROM t"'`

func (c postgresScenario) attach() {
	c.sh(`orchctl apply -p shop -f - --wait 2m <<END
name: web
image: $(cat image)
command: [sleep, infinity]
private: true
health: {type: none}
scale: {min: 1, max: 1}
END
orchctl postgres create shop --project shop --attach --extension vector`)
	c.expect(queryAttached, "1")
	c.expect(`orchctl postgres password shop | cut -d: -f1; `+queryAttached, "postgresql\n1")
	c.expect("orchctl postgres ls | awk '$1 == \"shop\" { print $NF }'", "web")
}

func (c postgresScenario) restoreToATime() {
	c.sh("orchctl postgres archive on")
	c.expect("orchctl postgres archive on | cut -d: -f1; orchctl postgres status | grep -cE 'standby|^Can restore'", "nothing changed\n3")
	c.sh(`shop() { orchctl postgres psql --database shop -XAtqc "$1"; }
shop "CREATE TABLE v AS SELECT '[1,2]'::vector; INSERT INTO t VALUES (2)"
shop 'SELECT now()' >time
shop 'DELETE FROM t'
orchctl postgres restore --database shop --at "$(cat time)" --as shop-before`)
	c.expect("for name in shop-before shop; do orchctl postgres psql --database $name -XAtc 'SELECT count(*) FROM t'; done", "2\n0")
	c.expectFailure("orchctl postgres restore --database shop --at 2020-01-01", "cannot restore")
	c.expectFailure(`orchctl postgres restore --database none --at "$(cat time)"`, "no database none")
	c.sh(`orchctl postgres restore --database shop --at "$(cat time)"`)
	c.expect(queryAttached, "3")
	// find waits until the archive has the last row.
	c.sh(`orchctl postgres psql --database shop -c 'INSERT INTO t VALUES (4)'
orchctl exec postgres-archive -- archive find "$(date -u +%FT%T.%6NZ)"
orchctl backup now`)
}

func (c postgresScenario) recoverFromArchive() {
	c.sh(`orchctl backup restore "$PWD/archives" --password-file archives.password --rehearse --yes >log 2>&1 || { cat log; exit 1; }
grep 'orchctl postgres recover --at latest' log || { cat log; exit 1; }`)
	c.t.Log(c.sh("orchctl postgres recover --at latest 2>&1"))
	c.sh("orchctl start -p shop")
	c.expect(queryAttached, "7")
	c.sh("orchctl postgres archive on; orchctl postgres archive off")
	c.await("the slot is gone", func() error {
		_, err := c.try(`[ -z "$(orchctl postgres psql --superuser -XAtc "SELECT 1 FROM pg_replication_slots WHERE slot_name = 'orch_archive'")" ]`)
		return err
	})
	c.sh(`orchctl postgres restore --database shop --at "$(cat time)"`)
	c.expect(queryAttached, "3")
}

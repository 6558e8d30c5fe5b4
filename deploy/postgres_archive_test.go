package deploy_test

import "testing"

// archiveFunctions: await repeats a condition, receive starts the archive, and rows prints what a replay restores.
// As in orch, the primary is always db.orch:5432.
const archiveFunctions = `export PATRONI_REPLICATION_PASSWORD=secret ARCHIVE_MIN_FREE_MIB=1
await() { timeout 120 bash -c "until $1; do sleep 0.2; done" >/dev/null 2>&1 || { echo "never: $1"; tail /tmp/archive.log; false; }; }
field() { archive status | python3 -c "import json, sys; s = json.load(sys.stdin); print($1)"; }
receive() { archive run >>/tmp/archive.log 2>&1 </dev/null & echo $! >/tmp/receiver; }
stop_receiver() { kill $(cat /tmp/receiver); await "! kill -0 $(cat /tmp/receiver)"; }
start() { pg_ctl start -D /tmp/$1 --silent --log=/tmp/$1.log --options="-p $2"; }
set_option() { q postgres "ALTER SYSTEM SET $1" 'SELECT pg_reload_conf()' >/dev/null; }
clock() { date -u +%FT%T.%6NZ; }
write() { q shop "INSERT INTO t VALUES ('$1')"; clock >/tmp/at-$1; }
rows() { archive replay "$1" shop 2>/tmp/replay.log >/tmp/dump || { cat /tmp/replay.log; return 1; }
	tar -xOf /tmp/dump shop/ | pg_restore --data-only --table=t --file=- | sed '1,/^COPY/d; /^\\\./,$d' | paste -s -d' '; }
switch_wal() { for _ in $(seq $1); do q postgres "SELECT pg_logical_emit_message(false, '', '')" 'SELECT pg_switch_wal()'; done >/dev/null; }
export -f q field clock
`

// archivedServers is a primary with a standby. Any standby may be the synchronous one, as when Patroni has none. The
// empty recovery targets are those that Patroni leaves on a promoted member.
const archivedServers = `member new-certificate >/dev/null
initdb -D /tmp/a --no-sync --auth=trust >/dev/null
cat >>/tmp/a/postgresql.conf <<END
unix_socket_directories = '/tmp'
fsync = off
ssl = on
ssl_cert_file = '/tmp/tls.crt'
ssl_key_file = '/tmp/tls.key'
max_connections = 150
recovery_target = ''
recovery_target_lsn = ''
recovery_target_time = ''
recovery_target_xid = ''
END
start a 5432
q postgres "CREATE ROLE replicator LOGIN REPLICATION IN ROLE pg_monitor" 'CREATE DATABASE app' \
	"SELECT pg_create_physical_replication_slot('orch_archive', true)"
databases create shop; q shop 'SET ROLE shop' 'CREATE TABLE t (v text)'
pg_basebackup -D /tmp/b --write-recovery-conf --checkpoint=fast --no-sync; start b 5433
set_option "synchronous_standby_names = '*'"
mkdir -p /archive/1/20200101T000000Z/wal /archive/1/20200101T000000Z/base-20200101T000100Z
echo '["2020-01-02T00:00:00Z", 1, 1, ""]' >/archive/1/20200101T000000Z/until.json`

// archiveContainer runs scripts with archiveFunctions.
type archiveContainer struct{ imageContainer }

func (c archiveContainer) run(script string) {
	c.t.Helper()
	c.imageContainer.run(". /tmp/functions; " + script)
}

func (c archiveContainer) expect(script, want string) {
	c.t.Helper()
	c.imageContainer.expect(". /tmp/functions; "+script, want)
}

func (c archiveContainer) expectFailure(script, want string) {
	c.t.Helper()
	c.imageContainer.expectFailure(". /tmp/functions; "+script, want)
}

// TestPostgresArchive runs the program archive against real servers. Each step builds on the previous ones.
// `make test-postgres-archive` runs it with Patroni on three machines.
func TestPostgresArchive(t *testing.T) {
	t.Parallel()
	c := archiveContainer{startImageContainer(t, "--add-host=db.orch:127.0.0.1",
		"--tmpfs=/archive:uid=5432", "--tmpfs=/replay:uid=5432")}
	c.imageContainer.run("cat >/tmp/functions <<'END'\n" + archiveFunctions + "END")
	c.run(archivedServers)
	c.checkFullDisk()
	c.run(`receive; await '[ $(field "s[\"current\"]") = True ]'; write first; write second; archive find $(clock)`)
	c.expect(`rows $(cat /tmp/at-first)`, "first")
	c.expectFailure(`archive find 2021-01-01T00:00:00Z`, "the archive has 2020-01-01T00:01:00Z to 2020-01-02T00:00:00Z, 2")
	c.expectFailure(`archive find 2999-01-01T00:00:00Z`, "cannot restore 2999-01-01T00:00:00Z")
	c.expect(`archive find latest`, "2020-01-02T00:00:00Z") // not of the server that runs
	c.checkFailover()
	c.checkDrop()
	c.checkOlderCopy()
	c.checkGap()
	c.checkPruning()
	c.checkLostServer()
}

func (c archiveContainer) checkFullDisk() {
	c.run(`mkdir /archive/1/20200101T000000Z/incomplete /replay/data
ARCHIVE_MIN_FREE_MIB=999999999 receive; await 'test -s /archive/problem'; stop_receiver`)
	c.expectFailure(`archive check`, "has received nothing since 2020-01-02")
	c.expectFailure(`touch -d '6 minutes ago' /archive/problem; archive check`, "the archive needs 999999999 MiB free")
	c.expect(`ls /archive; find /archive /replay -name incomplete -o -name data`, "1\nproblem")
	c.run(`PATRONI_REPLICATION_PASSWORD= archive check`) // a service that only reads the volume
}

// checkFailover promotes a standby that is several segments behind the archive.
func (c archiveContainer) checkFailover() {
	c.run(`pg_ctl stop -D /tmp/b --silent --mode=immediate
q shop "INSERT INTO t VALUES ('unacknowledged')" >/dev/null 2>&1 &
await "q postgres \"SELECT 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep'\" | grep 1"
switch_wal 3
await "q postgres 'SELECT write_lsn >= pg_current_wal_flush_lsn() FROM pg_stat_replication' | grep t"`)
	c.expect(`q postgres 'SELECT sync_state FROM pg_stat_replication' \
	"SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'"`, "async\n1")
	c.run(`pg_ctl stop -D /tmp/a --silent --mode=immediate; rm -r /tmp/a
start b 5432; pg_ctl promote -D /tmp/b --silent
q postgres "SELECT pg_create_physical_replication_slot('orch_archive', true)"
clock >/tmp/at-failover; write third; write fourth`)
	c.expect(`rows $(cat /tmp/at-third); rows $(cat /tmp/at-failover); field 'len(s["ranges"]), s["problem"]'`,
		"first second third\nfirst second\n2")
}

// checkDrop restores the moment before a DROP DATABASE, beside a database whose drop was interrupted earlier. The
// archive is paused, so that the next commit after that moment is that of the drop.
func (c archiveContainer) checkDrop() {
	c.run(`q postgres 'CREATE DATABASE dropped' 'CREATE DATABASE half' \
	"UPDATE pg_database SET datconnlimit = -2 WHERE datname = 'half'"
kill -STOP $(cat /tmp/receiver)
q dropped 'CREATE TABLE t AS SELECT generate_series(1, 1000)'; clock >/tmp/at-drop
q postgres 'DROP DATABASE dropped'; kill -CONT $(cat /tmp/receiver)`)
	c.expect(`archive replay $(cat /tmp/at-drop) 2>/tmp/replay.log >/tmp/dump || cat /tmp/replay.log
tar -tf /tmp/dump | cut -d/ -f1 | paste -s -d' '
tar -xOf /tmp/dump dropped/ | pg_restore --data-only --file=- | grep -c '^[0-9]'`, "index.json dropped shop app\n1000")
	c.expectFailure(`archive replay $(clock) half`, "had already begun then; choose an earlier time")
	c.expect(`databases dump 2>&1 >/dev/null`, "Skipping half, because its DROP DATABASE has begun.")
	c.run(`databases drop half`)
}

// checkOlderCopy continues from a copy of the volume, as after the loss of the receiver's machine.
func (c archiveContainer) checkOlderCopy() {
	c.run(`stop_receiver; cp -a /archive/7* /tmp/copy; receive
switch_wal 2; write fifth; archive find $(clock); stop_receiver
system=$(echo /archive/7*); rm -r $system; mv /tmp/copy $system; q postgres CHECKPOINT; receive`)
	c.expect(`rows $(cat /tmp/at-fifth); archive check`, "first second third fourth fifth")
}

func (c archiveContainer) checkGap() {
	c.run(`stop_receiver; set_option 'max_slot_wal_keep_size = 0'
switch_wal 2; write missed; switch_wal 2; q postgres CHECKPOINT; receive
await "! q postgres 'TABLE pg_replication_slots' | grep orch_archive"
await 'grep "no slot" /archive/problem'; set_option 'max_slot_wal_keep_size = -1'
q postgres "SELECT pg_create_physical_replication_slot('orch_archive', true)"
await '[ $(field "len(s[\"ranges\"])") = 3 ]'; write sixth`)
	c.expectFailure(`archive check`, "because the primary has deleted WAL that the archive lacks")
	c.expectFailure(`rows $(cat /tmp/at-missed)`, "cannot restore")
	c.expect(`archive find $(cat /tmp/at-fifth) >/dev/null; rows $(cat /tmp/at-sixth)`,
		"first second third fourth fifth missed sixth")
}

// checkPruning first keeps everything although there is a newer base backup, and then only what that needs.
func (c archiveContainer) checkPruning() {
	c.run(`stop_receiver; switch_wal 17; ARCHIVE_BASE_EVERY_DAYS=0 receive
await '[ $(ls -d /archive/7*/*/base-* | wc -l) -ge 3 ]'; stop_receiver
for name in first sixth; do archive find $(cat /tmp/at-$name); done`)
	c.expect(`q postgres "SELECT (pg_current_wal_lsn() - restart_lsn) / 2^24 BETWEEN 16 AND 20 FROM pg_replication_slots"`, "t")
	c.run(`ARCHIVE_KEEP_DAYS=0 receive; await '[ $(ls -d /archive/7*/*/base-* | wc -l) = 1 ]'; write seventh`)
	c.expect(`rows $(cat /tmp/at-seventh); ls /archive/7*/*/wal | awk 'END { print NR < 8 }'; field 's["ranges"][0]["system"]'`,
		"first second third fourth fifth missed sixth seventh\n1\n1")
	c.expectFailure(`archive find $(cat /tmp/at-sixth)`, "cannot restore")
}

func (c archiveContainer) checkLostServer() {
	c.run(`switch_wal 1; write eighth
q postgres 'SELECT pg_walfile_name(pg_current_wal_lsn())' >/tmp/segment
switch_wal 1; write ninth; archive find $(clock); pg_ctl stop -D /tmp/b --silent --mode=immediate; stop_receiver`)
	c.expect(`rows $(archive find latest)`, "first second third fourth fifth missed sixth seventh eighth ninth")
	c.run(`rm /archive/7*/*/wal/$(cat /tmp/segment)`)
	c.expectFailure(`rows $(cat /tmp/at-ninth)`, "recovery ended before configured recovery target was reached")
	c.expect(`ls /replay/data 2>/dev/null || echo removed`, "removed")
}

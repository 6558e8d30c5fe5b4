# Run by TestDatabaseScript in its own namespaces. It sets up a fake node, and then uses the
# database script as an operator would. $1 is an empty directory.
set -eu
top=$1
fail() { echo "FAIL: $*" >&2; exit 1; }
same() { [ "$2" = "$3" ] || fail "$1: $2, want $3"; }

mount --make-rprivate /
mkdir "$top/bin" "$top/lib" "$top/log" "$top/run" "$top/saved"
cp -a /etc "$top/etc"
rm -rf "$top/etc/postgresql"/* "$top/etc/orch"
chmod 755 "$top" "${top%/*}"
mount --bind "$top/etc" /etc
for x in lib/postgresql log/postgresql; do mkdir -p "/var/$x"; mount -t tmpfs -o mode=755 tmpfs "/var/$x"; chown postgres: "/var/$x"; done
mount -t tmpfs tmpfs /run
install -d -o postgres -g postgres -m 2775 /run/postgresql
ip link set lo up
ip addr add 10.9.9.1/32 dev lo
ip link add docker0 type bridge
ip addr add 172.17.0.1/16 dev docker0
ip link set docker0 up

version=$(ls /usr/lib/postgresql | sort -n | tail -n 1)
cat >"$top/bin/apt-get" <<END
#!/bin/sh
[ "\$1" = update ] || exec pg_createcluster "$version" main
END
cat >"$top/bin/orchctl" <<'END'
#!/bin/sh
cat "$(dirname "$0")/nodes"
END
cat >"$top/bin/systemctl" <<'END'
#!/bin/sh
echo "$*" >>"$(dirname "$0")/calls"
case "$1 $2" in
"start postgresql@"* | "restart postgresql@"*)
	cluster=${2#*@}
	cluster=${cluster%.service}
	[ "$1" = restart ] || ! pg_ctlcluster "${cluster%-*}" "${cluster#*-}" status >/dev/null || exit 0
	exec pg_ctlcluster --skip-systemctl-redirect "${cluster%-*}" "${cluster#*-}" "$1"
	;;
esac
END
chmod 755 "$top/bin"/*
nodes() {
	printf '[' >"$top/bin/nodes"
	for n in "$@"; do printf '\n  {\n    "id": "n",\n    "addr": "%s",\n    "proxy_addr": "%s:80"\n  },' "$n" "$n"; done | sed '$ s/,$//' >>"$top/bin/nodes"
	echo ']' >>"$top/bin/nodes"
}
export PATH="$top/bin:$PATH"
cp database acts.yaml "$top/lib/"
database() { sh "$top/lib/database" "$@"; }
query() { runuser -u postgres -- psql -XAtqc "$@"; }
state() { cat /etc/orch/database /etc/postgresql/*/main/pg_hba.conf; query 'SHOW listen_addresses'; query 'SELECT rolpassword FROM pg_authid' ; query 'SELECT pg_postmaster_start_time()'; }

nodes 10.9.9.2 10.9.9.3
! database 2>"$top/output" || fail "setup succeeded on a machine that is not a node"
grep -q 'is not in a cluster' "$top/output" || fail "$(cat "$top/output")"
nodes 10.9.9.1 10.9.9.2 10.9.9.3
database --save-to "$top/saved" --keep 2
same "mode of the settings file" "$(stat -c %a /etc/orch/database)" 600
state >"$top/before"
database >/dev/null
state | diff "$top/before" - || fail "the second run was not idempotent"

# acts can connect with the generated spec, over TLS only, and only from the nodes.
database spec >"$top/spec"
dsn=$(sed -n 's/^  ACTS_DATABASE: //p' "$top/spec")
grep -q '^  ACTS_PHOTOS: database$' "$top/spec" || fail "the spec does not store photos in the database"
same "volume" "$(sed -n '/^volumes:/,/^$/p' "$top/spec" | xargs)" "volumes: - name: acts-uploads target: /data scope: node"
same "encoding" "$(psql -XAtqc 'SHOW server_encoding' "$dsn")" UTF8
psql -XAtqc 'CREATE TABLE deeds (name TEXT); INSERT INTO deeds VALUES ($$first$$)' "$dsn"
! psql -XAtqc 'SELECT' "${dsn%require}disable" 2>/dev/null || fail "the server accepts connections without TLS"
nodes 10.9.9.1 10.9.9.4
database >/dev/null
same "admitted nodes" "$(grep -c '^hostssl acts acts 10.9.9' /etc/postgresql/*/main/pg_hba.conf)" 2
grep -q '^hostssl acts acts 10.9.9.4/32 scram-sha-256$' /etc/postgresql/*/main/pg_hba.conf || fail "a new node is not admitted"
grep -q '^hostssl acts acts 172.17.0.0/16 scram-sha-256$' /etc/postgresql/*/main/pg_hba.conf || fail "this node's containers are not admitted"
! grep -q password "$top/bin/calls" || fail "an argument has the password"
! grep -rq "$(sed -n 's/^password=//p' /etc/orch/database)" /var/log/postgresql || fail "the server's log has the password"

# Of three backups two are kept, and a failed backup removes none.
for n in 1 2 3; do
	database save
	while [ -e "$top/saved/acts-$(date -u +%Y%m%dT%H%M%SZ).dump" ]; do sleep 0.1; done
done
same "files that are kept" "$(ls "$top/saved" | wc -l)" 2
ls "$top/saved" >"$top/kept"
ln -s /bin/false "$top/bin/pg_dump"
! database save 2>/dev/null || fail "a failed backup exited with 0"
rm "$top/bin/pg_dump"
ls "$top/saved" | diff "$top/kept" - || fail "a failed backup changed the existing backups"

# A restore keeps the newer data under another name.
psql -XAtqc 'INSERT INTO deeds VALUES ($$second$$)' "$dsn"
file=$top/saved/$(tail -n 1 "$top/kept")
! database restore "$top/spec" 2>/dev/null || fail "restore accepted a file that is not a backup"
same "after a rejected restore" "$(psql -XAtqc 'SELECT count(*) FROM deeds' "$dsn")" 2
database restore "$file" >"$top/output"
same "restored" "$(psql -XAtqc 'SELECT name FROM deeds' "$dsn")" first
aside=$(sed -n 's/.*dropdb //p' "$top/output")
same "rows in the previous database" "$(runuser -u postgres -- psql -XAtqc 'SELECT count(*) FROM deeds' "$aside")" 2

# If the settings are lost, setup must not generate a new password for the existing role.
mv /etc/orch/database "$top/aside"
! database --save-to "$top/saved" 2>"$top/output" || fail "setup generated a new password"
grep -q 'restore that file' "$top/output" || fail "$(cat "$top/output")"
mv "$top/aside" /etc/orch/database
database >/dev/null
pg_ctlcluster --skip-systemctl-redirect "$version" main stop

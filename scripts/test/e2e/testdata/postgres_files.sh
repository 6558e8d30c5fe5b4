# Usage: sh -s BIN <postgres_files.sh >root.tar
# Archives the PostgreSQL in BIN, with a script /start that does what the official image's entry point does.
set -eu
bin=$1
root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT
cd "$root"
mkdir -p etc tmp usr/bin var/run/postgresql var/lib/postgresql/data
for file in /bin/sh "$bin/postgres" "$bin/initdb" "$bin/psql" "$bin/pg_dump" "$bin/pg_restore" \
	"$bin/../lib/plpgsql.so" "$bin/../lib/dict_snowball.so"; do
	echo "$file"
	ldd "$file"
done | grep -o '/[^ ]*' | sort -u | xargs cp -L --parents -t .
cp -rL --parents -t . /usr/share/postgresql /usr/share/zoneinfo/UTC
echo 'postgres:x:999:999::/tmp:/bin/sh' >etc/passwd
cat >start <<'END'
set -e
export PGDATA=/var/lib/postgresql/data
if [ ! -e $PGDATA/PG_VERSION ]; then
	initdb -A trust -U "$POSTGRES_USER" --no-locale --no-sync
	echo "CREATE DATABASE $POSTGRES_USER" | postgres --single -F postgres
fi
exec postgres -h 0.0.0.0
END
chmod -R a+rX .
tar --owner=999 --group=999 -c .

# Usage: postgres.sh BIN EMPTY_DIRECTORY IMAGE
# Builds IMAGE from the PostgreSQL binaries in BIN and the libraries that they need.
set -eu
bin=$1
cd "$2"
mkdir -p root/etc data
for file in /bin/sh "$bin/postgres" "$bin/initdb" "$bin/../lib/plpgsql.so" "$bin/../lib/dict_snowball.so"; do
	echo "$file"
	ldd "$file"
done | grep -o '/[^ ]*' | sort -u | xargs cp -L --parents -t root
cp -rL --parents -t root /usr/share/postgresql /usr/share/zoneinfo/UTC
echo 'postgres:x:999:999::/tmp:/bin/sh' >root/etc/passwd
cat >root/start <<'END'
set -e
if [ ! -e /data/PG_VERSION ]; then
	initdb -A trust -D /data --no-locale --no-sync
	echo 'host all all all trust' >>/data/pg_hba.conf
fi
exec postgres -D /data -k /tmp -h 0.0.0.0
END
chmod -R a+rX root
cat >Dockerfile <<END
FROM scratch
COPY root /
COPY --chown=999:999 data /data
ENV PATH=$bin
USER postgres
STOPSIGNAL SIGINT
ENTRYPOINT ["/bin/sh", "/start"]
END
docker build -q --label "test=$3" -t "$3" .

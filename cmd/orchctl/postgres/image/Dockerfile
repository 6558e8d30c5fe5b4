# The image of all services: PostgreSQL with pgvector, Patroni and etcd, from Debian 13.
ARG BASE=debian:13-slim
FROM $BASE
# The ID of the user must not change between images, because it owns the files in the volumes.
RUN groupadd --system --gid 5432 postgres \
 && useradd --system --uid 5432 --gid postgres --home-dir /tmp postgres \
 && install -d -o postgres -g postgres /data /archive /replay \
 && mkdir /etc/postgresql-common \
 && echo 'create_main_cluster = false' >/etc/postgresql-common/createcluster.conf \
 && apt-get -o Acquire::Retries=10 update \
 && DEBIAN_FRONTEND=noninteractive apt-get -o Acquire::Retries=10 -o Dpkg::Options::=--force-unsafe-io \
    install -y --no-install-recommends postgresql-17 postgresql-17-pgvector \
    patroni python3-etcd etcd-server etcd-client openssl \
 && rm -rf /var/lib/apt/lists/* /var/cache/apt/* /etc/ssl/private/*
COPY patroni.yml bootstrap.yml /etc/patroni/
COPY member databases archive /usr/bin/
RUN chmod 644 /etc/patroni/*.yml && chmod 755 /usr/bin/member /usr/bin/databases /usr/bin/archive \
 && member check-patroni && databases --help >/dev/null && archive --help >/dev/null
ENV PATH=/usr/lib/postgresql/17/bin:/usr/bin:/bin LANG=C.UTF-8 PGHOST=/tmp PATRONICTL_CONFIG_FILE=/etc/patroni/patroni.yml \
    ETCDCTL_CACERT=/tmp/tls.crt ETCDCTL_CERT=/tmp/tls.crt ETCDCTL_KEY=/tmp/tls.key
USER 5432:5432

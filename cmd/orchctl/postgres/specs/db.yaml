# PostgreSQL, managed by Patroni. `orchctl postgres start` adds the image and the secrets.
name: db
project: postgres
command: [member, patroni]
protocol: tcp
container_port: 5432
port_base: 8400
# The name in the URLs of `orchctl postgres create`, because a project often has a db of its own.
aliases: [orch-postgres]
env: {PATRONI_RESTAPI_USERNAME: patroni}
volumes:
  - name: postgres-data
    target: /data
    scope: replica
    if_lost: begin # a member without data copies them from the primary
    backup: {every: 24h, keep: 7, dump: [member, dump], verify: [member, verify]}
  # This volume holds no data. Its backup has all roles and databases, whereas that of postgres-data has only app.
  - name: postgres-databases
    target: /databases
    scope: replica
    if_lost: begin
    backup:
      every: 24h
      keep: 7d
      dump: [databases, dump]
      verify: [member, verify-all]
      restore_hint: orchctl postgres recover --from {id}
scale: {min: 3, max: 3}
resources: {memory_mib: 512, cpus: unlimited}
shm_size: 256m # for parallel queries
# Patroni does not listen until it has reached etcd.
health: {type: http, port: 8008, path: /liveness, interval: 2s, timeout: 5s, failures: 5, start_timeout: 10m}
# Only the primary is ready, so the name db leads to it.
ready: {port: 8008, path: /primary}
rollout:
  check: {command: [member, caught-up]}
  healthy_within: 1h
drain: 1s
grace: 1m

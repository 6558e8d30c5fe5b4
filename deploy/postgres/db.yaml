# PostgreSQL, managed by Patroni. `postgres start` adds the image and the secrets.
name: db
project: postgres
command: [member, patroni]
protocol: tcp
container_port: 5432
port_base: 8400
env: {PATRONI_RESTAPI_USERNAME: patroni}
volumes:
  - name: postgres-data
    target: /data
    scope: replica
    if_lost: begin # a member without data copies them from the primary
    backup: {every: 24h, keep: 7, dump: [member, dump], verify: [member, verify]}
scale: {min: 3, max: 3}
resources: {memory_mib: 512, cpus: unlimited}
# Patroni does not listen until it has reached etcd.
health: {type: http, port: 8008, path: /liveness, interval: 2s, timeout: 5s, failures: 5, start_timeout: 10m}
# Only the primary is ready, so the name db leads to it.
ready: {port: 8008, path: /primary}
rollout:
  check: {command: [member, caught-up]}
  healthy_within: 1h
drain: 1s
grace: 1m

# The WAL and base backups of db. `orchctl postgres archive on` adds the image and the secret.
name: postgres-archive
project: postgres
command: [archive, run]
private: true
port_base: 8600
volumes:
  - name: postgres-archive
    target: /archive
    scope: cluster
    if_lost: restore
    # Each backup has the whole archive, so a day of them is enough.
    backup: {every: 1m, keep: 1d, checkpoint: "off"}
  # The temporary server of a restore. It is a volume of its own, so that no backup has it.
  - {name: postgres-replay, target: /replay, scope: node}
scale: {min: 1, max: 1}
resources: {memory_mib: 256, cpus: unlimited}
# It outlasts a failover by itself. The job reports its problems, and a failed job is notified.
health: {type: none}
jobs:
  check: {schedule: "*/5 * * * *", command: [archive, check], timeout: 2m}
drain: 1s

# etcd, in which Patroni elects the primary. `orchctl postgres start` adds the image and the secrets.
name: etcd
project: postgres
command: [member, etcd]
protocol: tcp
container_port: 2379
port_base: 8500
volumes:
  - {name: postgres-etcd, target: /data, scope: replica, if_lost: begin}
scale: {min: 3, max: 3}
# A restart does not help a member without a quorum, so only updates wait for one.
health: {type: http, port: 2381, path: /livez, interval: 2s, timeout: 5s, failures: 5, start_timeout: 10m}
rollout:
  check: {port: 2381, path: /readyz}
drain: 1s
grace: 30s

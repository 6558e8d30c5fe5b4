# The acts.yaml that the package installs, for `orchctl postgres acts-spec`. A test compares the two.
name: acts
image: acts:latest
user: "10001:10001"
container_port: 8000
port_base: 8000
routes: ["/"]
env:
  ACTS_DATA: /data
  ACTS_ACCOUNTS: "true"
  ACTS_STRICT_IMAGES: "true"
volumes:
  - name: acts
    target: /data
    scope: cluster
health:
  path: /api/v1/_health
  timeout: 750ms
  failures: 1
scale:
  min: 1
  max: 10
  window: 2m
  requests_per_container: 20
  cooldown: 2m
resources:
  memory_mib: 256
  cpus: 1
  pids: 256
rollout:
  parallel: 1
  healthy_within: 30s
  max_errors: 5%
turn: leased
max_body: 16777216

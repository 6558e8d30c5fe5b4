# acts, the photo service: what `make up` applies. Every key left out takes its
# default; docs/services.md lists them all.
name: acts
image: acts:latest
user: "10001:10001"
container_port: 8000
port_base: 8000
routes: ["/"]
env:
  ACTS_DATA: /data
volumes:
  - name: acts
    target: /data
    scope: cluster # one directory in the cluster; all containers run where it is

health:
  path: /api/v1/_health
  timeout: 750ms
  failures: 1

# floor(requests of the last 2 minutes / 20) + 1 containers, 1 to 10.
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

# A new version: one stand-in at a time; back by itself unless healthy in time.
rollout:
  parallel: 1
  healthy_within: 30s

turn: leased
max_body: 16777216

# For a cluster on loopback. A public one leaves both out.
expose_internal: true
debug_headers: true

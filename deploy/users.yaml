# Runs the users API separately from the rest of acts, as two services of one image. The longest
# matching route decides which one gets a request, and acts finds users by service discovery.
# Each service has one volume that its containers share, so they all run on the volume's node.
name: users
image: acts:latest
user: "10001:10001"
container_port: 8000
port_base: 8100
routes: ["/api/v1/users"]
env:
  ACTS_SERVE: users
  ACTS_DATA: /data
  ACTS_ACCOUNTS: "true"
volumes:
  - name: users
    target: /data
    scope: cluster
scale: {min: 1, max: 10, requests_per_container: 20}
resources: {memory_mib: 256, cpus: 1, pids: 256}
rollout: {max_errors: 5%}
---
name: acts
image: acts:latest
user: "10001:10001"
container_port: 8000
port_base: 8000
routes: ["/"]
env:
  ACTS_SERVE: acts
  ACTS_USERS_URL: http://users
  # ACTS_ORIGIN: https://acts.example    set this if a proxy in front does not forward the public host
  ACTS_DATA: /data
  ACTS_ACCOUNTS: "true"
  ACTS_STRICT_IMAGES: "true"
volumes:
  - name: acts
    target: /data
    scope: cluster
scale: {min: 1, max: 10, requests_per_container: 20}
resources: {memory_mib: 256, cpus: 1, pids: 256}
rollout: {max_errors: 5%}

# The users API apart from the rest: two services of one image. The longest prefix of a
# path decides which of them answers. The acts find the users by their name.
# Each service has one directory, which its containers share: they all run where it is.
name: users
image: acts:latest
user: "10001:10001"
container_port: 8000
port_base: 8100
routes: ["/api/v1/users"]
env:
  ACTS_SERVE: users
  ACTS_DATA: /data
volumes:
  - name: users
    target: /data
    scope: cluster
scale: {min: 1, max: 10}
resources: {memory_mib: 256, cpus: 1, pids: 256}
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
  # ACTS_ORIGIN: https://acts.example    where the address that clients use is not told by the proxy
  ACTS_DATA: /data
volumes:
  - name: acts
    target: /data
    scope: cluster
scale: {min: 1, max: 10}
resources: {memory_mib: 256, cpus: 1, pids: 256}

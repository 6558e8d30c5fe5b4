services:
  kept:
    build: .
    command: ["2525", "2526"]
    ports: ["2525:2525", "2526:2526"]
    x-orch: {protocol: tcp, container_port: 2525, rollout: {steady: 1s}}
  direct:
    build: .
    command: ["2527"]
    ports: ["2527:2527"]
    x-orch: {protocol: tcp, client_address: false, rollout: {steady: 1s}}

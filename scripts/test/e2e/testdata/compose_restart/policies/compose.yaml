x-task: &task
  image: ${IMAGE}
  entrypoint: [sh, /run.sh]
  volumes: [./run.sh:/run.sh:ro]

services:
  never:
    <<: *task
    command: ["3", "9"]
    restart: "no"
    labels: {test.owner: "${OWNER}-never"}
  unset-success:
    <<: *task
    command: ["0", "9"]
    labels: {test.owner: "${OWNER}-unset-success"}
  on-failure-success:
    <<: *task
    command: ["0", "9"]
    restart: on-failure
    labels: {test.owner: "${OWNER}-on-failure-success"}
  on-failure-recovers:
    <<: *task
    command: ["3", "2"]
    restart: on-failure
    labels: {test.owner: "${OWNER}-on-failure-recovers"}
  on-failure-limit:
    <<: *task
    command: ["3", "9"]
    restart: on-failure:2
    labels: {test.owner: "${OWNER}-on-failure-limit"}
  on-failure-within-limit:
    <<: *task
    command: ["3", "2"]
    restart: on-failure:2
    labels: {test.owner: "${OWNER}-on-failure-within-limit"}
  always-success:
    <<: *task
    command: ["0", "2"]
    restart: always
    labels: {test.owner: "${OWNER}-always-success"}
  always-failure:
    <<: *task
    command: ["3", "3"]
    restart: always
    labels: {test.owner: "${OWNER}-always-failure"}
  unless-stopped:
    <<: *task
    command: ["0", "2"]
    restart: unless-stopped
    labels: {test.owner: "${OWNER}-unless-stopped"}
  deploy-none:
    <<: *task
    command: ["3", "9"]
    deploy: {restart_policy: {condition: none}}
    labels: {test.owner: "${OWNER}-deploy-none"}
  deploy-limit:
    <<: *task
    command: ["3", "9"]
    deploy: {restart_policy: {condition: on-failure, max_attempts: 1}}
    labels: {test.owner: "${OWNER}-deploy-limit"}

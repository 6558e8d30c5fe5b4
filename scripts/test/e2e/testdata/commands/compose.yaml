services:
  commands:
    build: {context: ., args: [IMAGE]}
    command: sleep 3000
    init: true
    environment: {COLOR: red}
    volumes: [shared:/shared]
    depends_on: {migrated: {condition: service_completed_successfully}}
    x-orch:
      before: [sh, -c, 'echo before $$ENTERED >>/shared/tasks']
      jobs:
        plain: {schedule: "@yearly", command: "sh -c 'echo job $$ENTERED >>/shared/tasks'"}
        repeats: {schedule: "@yearly", command: "sh /entry.sh sh -c 'echo repeated $$ENTERED >>/shared/tasks'"}
  migrated:
    image: ${IMAGE}
    entrypoint: [env, FROM=the file]
    command: [sh, -c, 'echo migrated with $$FROM']
  tools:
    build: {context: ., args: [IMAGE]}
    profiles: [tools]
    environment: {API_TOKEN: only for tools}
    volumes: [shared:/shared, history:/history, ./note.txt:/note.txt:ro]
  unscaled:
    image: ${IMAGE}
    command: [echo, no replicas]
    deploy: {replicas: 0}
volumes: {shared: {}, history: {}}

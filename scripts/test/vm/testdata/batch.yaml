# The worker is a single process, which exceeds its memory limit after a write to /dev/shm/grow.
services:
  worker:
    image: ${IMAGE}
    command: [sh, -c, "mkfifo /dev/shm/grow; read line </dev/shm/grow; exec dd if=/dev/zero of=/dev/null bs=128M"]
    restart: always
    stop_grace_period: 1s
    mem_limit: 64m
    memswap_limit: 64m
    x-orch:
      rollout: {steady: 1s}

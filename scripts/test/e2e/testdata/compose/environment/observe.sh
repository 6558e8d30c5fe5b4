env | grep ^APP_ | sort
cat /tmp/arguments
id
pwd
hostname
# With runc 1.1.5, the soft limit of nofile is either of the two values by chance, so msgqueue shows both.
echo "nofile $(ulimit -Hn), msgqueue $(ulimit -Sq) $(ulimit -Hq)"
[ "$(cat /proc/1/comm)" = sleep ] || echo "an init is PID 1"
grep billing.example /etc/hosts
df -k /dev/shm /run/cache | awk '{ print $2, $6 }'
grep -E '^(CapBnd|NoNewPrivs)' /proc/self/status
cat /sys/fs/cgroup/memory.max /sys/fs/cgroup/cpu.max 2>/dev/null ||
	cat /sys/fs/cgroup/memory/memory.limit_in_bytes /sys/fs/cgroup/cpu/cpu.cfs_quota_us
cat /tmp/from-image
cp /bin/busybox /tmp/echo && /tmp/echo "/tmp allows programs"
dd if=/dev/zero of=/tmp/large bs=1M count=80 2>/dev/null && wc -c /tmp/large && rm /tmp/large

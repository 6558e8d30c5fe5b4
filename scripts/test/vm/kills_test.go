package vm_test

import "fmt"

// findWorker sets $id and $pid, and fails unless the worker of testdata/batch.yaml is ready.
const findWorker = `id=$(docker ps -q --filter label=orch.service=batch-worker)
	pid=$(docker inspect -f '{{.State.Pid}}' $id); [ -p /proc/$pid/root/dev/shm/grow ]
	`

// checkKillsAndPriority checks how each way of killing a container is reported, and its CPU weight at low priority.
func (m machine) checkKillsAndPriority() {
	m.host.run("orchctl project create batch")
	m.host.run("IMAGE=" + m.pushImage() + " orchctl apply -p batch -f app/batch.yaml --yes --wait 10m")
	const outOfMemory = "exit code 137: (possibly )?out of memory" // Docker may miss the cause
	m.killWorker("kill -KILL $pid", "exit code 137: possibly out of memory")
	m.killWorker("echo 1000 >/proc/$pid/oom_score_adj; echo f >/proc/sysrq-trigger", outOfMemory) // as on a full node
	m.killWorker("echo >/proc/$pid/root/dev/shm/grow", outOfMemory)
	m.guest.run("dmesg | grep -i 'out of memory'", "Memory cgroup out of memory", "Out of memory")
	m.killWorker("docker kill $id", "exit code 137$")

	// This comes last, because such a container starts slowly on a busy emulated processor.
	m.host.run("orchctl project set batch --low-priority; orchctl restart -p batch worker --wait 10m")
	// The default weight is 100, and the versions of runc convert CPU shares in two ways.
	m.guest.waitFor(findWorker + "grep -xE '3|12' /sys/fs/cgroup$(cut -d: -f3 /proc/$pid/cgroup)/cpu.weight")
	m.host.run("orchctl down -p batch --yes; orchctl project rm batch --yes")
}

// killWorker runs a script, and matches the reason of the next exit against a regular expression.
func (m machine) killWorker(script, reason string) {
	const exits = "orchctl events -p batch -o wide | sed -n '/ died /p'"
	m.guest.waitFor(findWorker)
	next := fmt.Sprintf("%s | awk 'NR == %s + 1'", exits, m.host.run(exits+" | wc -l"))
	m.guest.run(findWorker + script)
	m.host.waitFor(next + " | grep .")
	m.host.run(next + " | grep -E '" + reason + "'")
}

package chaos

// Shell expressions that look up the service's containers in the machine's engine.
const (
	allContainers = "$(docker ps -q --filter label=orch.service=" + serviceName + ")"
	oneContainer  = "$(docker ps -q --filter label=orch.service=" + serviceName + " | head -n 1)"
	// The image ID is used because only the machine that built the image knows its name.
	containerImage = "$(docker inspect -f '{{.Image}}' " + oneContainer + ")"
)

// Faults of containers and their engine.
var (
	containerKilled = killsContainers(timedFault("a container is killed", "c="+oneContainer, "docker kill $c", ""))
	containerPaused = hangsContainer(timedFault("a container hangs", "c="+oneContainer+"; echo $c >/run/paused", "docker pause $c", "docker unpause $(cat /run/paused) || true"))
	crashFlag       = killsContainers(shellFault("a container responds with 500 to every request", "curl -fsS -m 5 -X POST http://$(docker port "+oneContainer+" | head -n 1 | cut -d' ' -f3)/api/v1/_crash", ""))
	// The engine keeps an image while a container uses it, so orchd is paused until both are gone.
	imageRemoved = killsContainers(shellFault("an image is removed, with its containers", "i="+containerImage+`; p=$(systemctl show -P MainPID orchd); trap "kill -CONT $p" EXIT; kill -STOP $p
docker rm -f $(docker ps -aq --filter ancestor=$i); docker rmi -f $i; ! docker image inspect $i`, ""))
	allRemoved    = killsContainers(shellFault("all containers are removed", "docker rm -f "+allContainers, ""))
	engineStopped = stopsEngine(shellFault("the Docker Engine is stopped",
		"systemctl stop docker.socket docker", "systemctl start docker"))
	engineRestarted = stopsEngine(shellFault("the Docker Engine is restarted", "systemctl restart docker", ""))
	// The lab has only one Docker release, so the binaries are replaced with identical copies.
	engineUpgraded = stopsEngine(shellFault(
		"the Docker Engine's binaries are replaced, and it is restarted with containerd",
		"for p in $(which dockerd containerd containerd-shim-runc-v2 runc); do cp -p $p $p.new; mv $p.new $p; done; systemctl restart containerd docker", ""))
	slowToStart  = replacementFault("its replacement hangs for 8 s at startup", "docker pause $c; sleep 8; docker unpause $c; break")
	exitsAtStart = replacementFault("every replacement exits at startup", "docker kill $c")
	portStolen   = killsContainers(shellFault("a container is killed, and another process takes its port",
		"c="+oneContainer+"; at=$(docker port $c | head -n 1 | cut -d' ' -f3); "+backgroundCommand("squat")+"-p Type=exec chaostool squat $at; docker kill $c; "+retryCommand("ss -Hltp src $at | grep -q chaostool"),
		"systemctl stop squat"))
	// Another process fills the container's memory, and the OOM killer picks the container's main
	// process.
	outOfMemory = killsContainers(shellFault("a container runs out of memory", "p=$(docker inspect -f '{{.State.Pid}}' "+oneContainer+`)
group=$(sed -n 's/^[0-9]*:memory:/memory/p; s/^0:://p' /proc/$p/cgroup | head -n 1)
echo 1000 >/proc/$p/oom_score_adj
(echo $BASHPID >/sys/fs/cgroup/$group/cgroup.procs && head -c 400M /dev/zero | tail >/dev/null) || true
`+retryCommand("[ ! -e /proc/$p ]"), ""))
	// For timing, this kills a container that has been running for a while, and sends the signal
	// directly because docker kill takes 0.1 s.
	processKilled = killsContainers(timedFault("the process of a container is killed",
		retryCommand("docker ps -a --format '{{.Names}}' | grep -q '^"+serviceName+"-.*-spare$'")+"; p=$(docker inspect -f '{{.State.Pid}}' "+oneContainer+")", "kill -KILL $p", ""))
	// This is not a fault but the baseline for repair times. It runs after the repair.
	plainDockerRun = timedFault("a plain docker run", "sleep 1; i="+containerImage,
		"docker run --pull never -d --name plain -p 127.0.0.1::8000 --tmpfs /tmp:mode=1777 -e ACTS_DATA=/tmp $i", "docker rm -fv plain")
	// Only the container's user may write to its standard output.
	logFlood = shellFault("a container floods its log", "p=$(docker inspect -f '{{.State.Pid}}' "+oneContainer+`)
timeout 10 setpriv --reuid 10001 --regid 10001 --clear-groups --inh-caps=-all --bounding-set=-all bash -c "yes 'a line that floods the log' >/proc/$p/fd/1" || [ $? = 124 ]`, "")
)

func stopsEngine(f Fault) Fault { return impairsEngine(killsContainers(f)) }

// replacementFault kills a container and runs a command for each container that starts afterwards,
// with $c set to its ID.
func replacementFault(name, command string) Fault {
	return killsContainers(shellFault("a container is killed, and "+name,
		"echo 'docker events --since '$EPOCHREALTIME' --filter event=start --filter label=orch.service="+serviceName+" --format {{.ID}} | while read c; do "+command+"; done; sleep infinity' >/run/successors\n"+
			backgroundCommand("successors")+"bash /run/successors; docker kill "+oneContainer,
		"systemctl stop successors"))
}

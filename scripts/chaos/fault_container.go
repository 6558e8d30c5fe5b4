package chaos

// Containers of the service, as the machine's engine knows them.
const (
	all  = "$(docker ps -q --filter label=orch.service=" + service + ")"
	some = "$(docker ps -q --filter label=orch.service=" + service + " | head -n 1)"
	// By its ID: only the machine that built it knows its name.
	itsImage = "$(docker inspect -f '{{.Image}}' " + some + ")"
)

// Faults of containers and their engine.
var (
	containerKilled = ending(timed("a container is killed", "c="+some, "docker kill $c", ""))
	containerPaused = hanging(timed("a container hangs", "c="+some+"; echo $c >/run/paused", "docker pause $c", "docker unpause $(cat /run/paused) || true"))
	crashFlag       = ending(shell("a container answers 500 to everything", "curl -fsS -m 5 -X POST http://$(docker port "+some+" | head -n 1 | cut -d' ' -f3)/api/v1/_crash", ""))
	// An engine keeps an image while a container has it, so orchd is held until both are gone.
	imageRemoved = ending(shell("an image is removed, with its containers", "i="+itsImage+`; p=$(systemctl show -P MainPID orchd); trap "kill -CONT $p" EXIT; kill -STOP $p
docker rm -f $(docker ps -aq --filter ancestor=$i); docker rmi -f $i; ! docker image inspect $i`, ""))
	allRemoved      = ending(shell("all containers are removed", "docker rm -f "+all, ""))
	engineStopped   = ending(shell("the Docker Engine is stopped", "systemctl stop docker.socket docker", "systemctl start docker"))
	engineRestarted = ending(shell("the Docker Engine is restarted", "systemctl restart docker", ""))
	// The lab has one release of it, so its programs become new files with the same bytes.
	engineUpgraded = ending(shell("the programs of the Docker Engine are replaced, and it is restarted with containerd",
		"for p in $(which dockerd containerd containerd-shim-runc-v2 runc); do cp -p $p $p.new; mv $p.new $p; done; systemctl restart containerd docker", ""))
	slowToStart = successors("the next one stands still for 8 s at its start", "docker pause $c; sleep 8; docker unpause $c; break")
	endsAtOnce  = successors("each next one ends at its start", "docker kill $c")
	portStolen  = ending(shell("a container is killed, and another program takes its port",
		"c="+some+"; at=$(docker port $c | head -n 1 | cut -d' ' -f3); "+background("squat")+"-p Type=exec chaostool squat $at; docker kill $c; "+until("ss -Hltp src $at | grep -q chaostool"),
		"systemctl stop squat"))
	// Another process fills its memory, and the kernel picks the container's own.
	outOfMemory = ending(shell("a container runs out of memory", "p=$(docker inspect -f '{{.State.Pid}}' "+some+`)
group=$(sed -n 's/^[0-9]*:memory:/memory/p; s/^0:://p' /proc/$p/cgroup | head -n 1)
echo 1000 >/proc/$p/oom_score_adj
(echo $BASHPID >/sys/fs/cgroup/$group/cgroup.procs && head -c 400M /dev/zero | tail >/dev/null) || true
`+until("[ ! -e /proc/$p ]"), ""))
	// For the stopwatch: one that has run for a while, and by a signal, which docker kill takes 0.1 s to send.
	processKilled = ending(timed("the process of a container is killed",
		until("docker ps -a --format '{{.Names}}' | grep -q '^"+service+"-.*-spare$'")+"; p=$(docker inspect -f '{{.State.Pid}}' "+some+")", "kill -KILL $p", ""))
	// No fault: what a repair is compared with, once that is over.
	plainRun = timed("a plain docker run", "sleep 1; i="+itsImage, "docker run --pull never -d --name plain -p 127.0.0.1::8000 --tmpfs /tmp:mode=1777 -e ACTS_DATA=/tmp $i", "docker rm -fv plain")
	// Its own user alone may write to what it writes to.
	talkative = shell("a container logs without end", "p=$(docker inspect -f '{{.State.Pid}}' "+some+`)
timeout 10 setpriv --reuid 10001 --regid 10001 --clear-groups --inh-caps=-all --bounding-set=-all bash -c "yes 'a line that nobody reads' >/proc/$p/fd/1" || [ $? = 124 ]`, "")
)

// successors kills a container, and has a line done to each one, $c, that starts after it.
func successors(name, line string) Fault {
	return ending(shell("a container is killed, and "+name,
		"echo 'docker events --since '$EPOCHREALTIME' --filter event=start --filter label=orch.service="+service+" --format {{.ID}} | while read c; do "+line+"; done; sleep infinity' >/run/successors\n"+
			background("successors")+"bash /run/successors; docker kill "+some,
		"systemctl stop successors"))
}

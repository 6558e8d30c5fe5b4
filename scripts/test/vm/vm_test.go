// Package vm_test tests the package on Debian 13 in qemu. Unlike the containers of scripts/test/machines,
// that machine has its own kernel, with cgroup v2, AppArmor and nftables.
package vm_test

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// Each step builds on those before it.
var steps = []struct {
	name string
	run  func(machine)
}{
	{"setup", machine.setUp},
	{"kills and priority", machine.checkKillsAndPriority}, // needs only the setup, and leaves nothing
	{"deploy", machine.deploy},
	{"addresses", machine.checkAddresses},
	{"limits", machine.checkLimits},
	{"statistics", machine.checkStatistics},
	{"backup", machine.backUpAndRestore},
	{"isolation", machine.checkIsolation},
	{"container out of memory", machine.exhaustContainerMemory},
	{"restic out of memory", machine.killRestic},
	{"upgrade", machine.upgrade},
	{"reboot", machine.reboot},
}

func TestVirtualMachine(t *testing.T) {
	m := boot(t, testutil.ProofPackage(t))
	for _, step := range steps {
		if !t.Run(step.name, func(t *testing.T) { step.run(newMachine(t, m.host.dir, m.host.env)) }) {
			return
		}
	}
}

const (
	orchdPID = "systemctl show --value -p MainPID orchd"
	bootID   = "cat /proc/sys/kernel/random/boot_id"
	getShop  = "curl -fsS -m 60 -H 'Host: shop.example' "
)

// inspect returns a property of the one running container of a service.
func (m machine) inspect(service, format string) string {
	m.t.Helper()
	return m.guest.run(fmt.Sprintf("docker inspect -f '%s' $(docker ps -q --filter label=orch.service=%s)", format, service))
}

func (m machine) setUp() {
	m.guest.expect("type -P dockerd docker restic apparmor_parser iptables || true", "")
	m.guest.run("apt-config dump APT::Install-Recommends", "false")
	m.host.run("orchctl setup root@vm --packages dist", "has 1 node")
	m.host.run("orchctl node ls", nodeAddress)
	m.guest.run("docker info; iptables --version; restic version", "Cgroup Version: 2", "Cgroup Driver: systemd", "apparmor", "nf_tables")
}

func (m machine) pushImage() string {
	image := fmt.Sprint("orch-vm-test:", os.Getpid())
	m.host.run(`cp "$(command -v busybox)" app/; docker build -q --network none -t ` + image + " app")
	defer m.host.run("docker rmi " + image)
	m.host.run("orchctl push " + image)
	return image
}

// deploy applies one Compose file as the open project shop and the isolated project staging.
func (m machine) deploy() {
	image := m.pushImage()
	m.guest.run(testcluster.OpenProjectCommand(testcluster.PackagedSocket, "shop"))
	m.host.run("orchctl project create staging")
	for _, project := range []string{"shop", "staging"} {
		m.host.run(fmt.Sprintf(`export IMAGE=%s COPY=%s
			orchctl apply -p $COPY -f app/compose.yaml --yes --wait 10m
			orchctl exec -p $COPY store -- sh -c "echo data of $COPY >/data/index.html"`, image, project))
	}
	m.checkData()
}

// checkData checks that each project serves its host, and reaches its own volume by name.
func (m machine) checkData() {
	for _, project := range []string{"shop", "staging"} {
		m.host.expect("curl -fsS -m 60 -H 'Host: "+project+".example' $HTTP", project)
		for _, port := range []string{"4000", "4001"} {
			m.host.expect("orchctl exec -p "+project+" web -- wget -qO- http://store:"+port, "data of "+project)
		}
	}
}

func (m machine) checkAddresses() {
	m.host.expect(getShop+"$SECOND_HTTP", "shop")
	m.guest.expect(getShop+"'http://["+ipv6Address+"]'", "shop") // qemu forwards only IPv4 ports
}

func (m machine) checkLimits() {
	proc := "/proc/" + m.inspect("web", "{{.State.Pid}}")
	m.guest.expect("cd /sys/fs/cgroup$(cut -d: -f3 "+proc+"/cgroup); grep . memory.max memory.swap.max cpu.max pids.max",
		"memory.max:67108864\nmemory.swap.max:0\ncpu.max:50000 100000\npids.max:100")
	m.guest.expect("cat "+proc+"/attr/current", "docker-default (enforce)")
}

func (m machine) checkStatistics() {
	const used, limit = 24 << 20, 64 << 20
	m.host.run(fmt.Sprintf(`orchctl exec web -- sh -c 'head -c %d /dev/zero >/dev/shm/used
		while [ -e /dev/shm/used ]; do :; done >/dev/null 2>&1 &'`, used))
	defer m.host.run("orchctl exec web -- rm /dev/shm/used")
	poll(m.t, func() error {
		out, stderr, err := m.host.try(getShop + "$HTTP >/dev/null; orchctl stats -o json")
		var stats api.Stats
		if err != nil || json.Unmarshal([]byte(out), &stats) != nil || len(stats.Nodes) != 1 {
			return fmt.Errorf("want the statistics of one node: %v\n%s%s", err, stderr, out)
		}
		if c := stats.Nodes[0].Capacity; c == nil || c.CPU != 1 || c.MemoryBytes < 1<<30 || c.MemoryBytes > 2<<30 {
			return fmt.Errorf("capacity = %+v, want 1 core and nearly 2 GiB", c)
		}
		for _, s := range stats.Services {
			if s.Name == "web" && s.Traffic != nil && s.Traffic.Requests > 0 && s.Usage != nil &&
				s.Usage.CPU > 0.1 && s.Usage.CPU < 0.6 && s.Usage.MemoryBytes >= used && s.Usage.MemoryBytes < limit {
				return nil
			}
		}
		return fmt.Errorf("want web with requests, up to half a core, and 24 to 64 MiB:\n%s", out)
	})
	m.host.run("orchctl stats")
}

func (m machine) backUpAndRestore() {
	m.host.run("orchctl backup init /var/backups/orch --yes >/dev/null") // it prints the password
	store, since := m.inspect("store", "{{.Id}}"), m.guest.run("date +%s.%N")
	m.host.run("orchctl volume backup data")
	m.guest.run("docker events --since "+since+" --until 0s --filter container="+store+" --format '{{.Action}}'", "pause\nunpause")
	m.restoreBackup()
}

// restoreBackup overwrites shop's data, and gets them back from the repository.
func (m machine) restoreBackup() {
	m.host.run("orchctl exec store -- sh -c 'echo overwritten >/data/index.html'")
	backups := strings.Fields(m.host.run("orchctl volume backups data | tee /dev/stderr | grep -oE '^[0-9a-f]{8}'"))
	m.host.run("orchctl volume restore data --yes --from " + backups[0])
	m.checkData()
}

func (m machine) checkIsolation() {
	const bridgeAddress = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}:4000"
	const hostPort = "{{range .NetworkSettings.Ports}}{{range .}}{{.HostIp}}:{{.HostPort}}{{end}}{{end}}"
	for _, c := range []struct{ store, own, foreign string }{{"store", "web", "staging-web"}, {"staging-store", "staging-web", "web"}} {
		direct := m.inspect(c.store, bridgeAddress+" "+hostPort)
		// These two show that each address works for a caller that is allowed.
		m.guest.run("for address in " + direct + "; do curl -fsS -m 60 $address; done")
		service := m.host.run("orchctl exec " + c.own + ` -- wget -O /dev/null http://store:4000 2>&1 | grep -oP '\(\K[\d.]+'`)
		for _, address := range append(strings.Fields(direct), service+":4000", service+":4001") {
			m.host.run("! orchctl exec "+c.foreign+" -- timeout 60 wget -qO- http://"+address, "Connection refused")
		}
	}
	m.host.run("! orchctl exec web -- wget -qO- http://staging-store:4000", "bad address")
}

func (m machine) exhaustContainerMemory() {
	// The kernel must kill the server, which ends the container. Memory in /dev/shm counts for no process.
	m.host.run(`! orchctl exec web -- sh -c 'for pid in $(pidof httpd); do echo 1000 >/proc/$pid/oom_score_adj; done
		dd if=/dev/zero of=/dev/shm/used bs=1M count=40
		dd if=/dev/zero of=/dev/null bs=128M count=1'`)
	m.guest.run("dmesg | grep 'Memory cgroup out of memory'", "(httpd)")
	m.host.waitFor("orchctl events | grep 'web.*out of memory'")
	m.host.waitFor("orchctl status --check")
	m.checkData()
}

// killRestic starts the kernel's OOM killer during a backup. Of all processes, it must choose restic.
func (m machine) killRestic() {
	orchd := m.guest.run(orchdPID)
	m.host.waitFor("orchctl backup status")
	m.guest.run(`orchctl volume backup data & backup=$!
		until restic=$(pgrep -P `+orchd+` -f '^restic backup'); do kill -0 $backup; sleep 0.05; done
		kill -STOP $restic
		timeout 60 sh -c "while grep -q ^- /proc/$restic/oom_score_adj; do sleep 0.1; done"
		echo f >/proc/sysrq-trigger
		! wait $backup`, "killed")
	m.guest.run("dmesg | grep 'Out of memory'", "(restic)")
	m.guest.waitFor("journalctl -u orchd | grep 'OOM killer'")
	m.host.run("orchctl volume backup data")
	m.guest.expect(orchdPID, orchd)
}

func (m machine) upgrade() {
	const containers = "docker inspect -f '{{.Name}} {{.State.StartedAt}}' $(docker ps -q) | sort"
	before := m.guest.run(containers)
	// The next release is this one with a 9 as its first digit, in the package and in the binary.
	m.host.run(`old=$(dpkg-deb -f dist/*.deb Version); new=9${old:1}; mkdir next
		perl -0777 -pi -e "s/\Q$old\E/$new/g" package/DEBIAN/control package/usr/bin/orchd
		dpkg-deb --root-owner-group -Zgzip -z1 -b package next/orch_${new}_amd64.deb`)
	m.host.run(`orchctl setup root@vm --packages next &
		sent=0 failed=0
		while kill -0 $! 2>/dev/null; do sent=$((sent + 1)); `+getShop+`$HTTP >/dev/null || failed=$((failed + 1)); sleep 0.2; done
		wait $!
		echo "$sent requests, $failed failed"`, "runs orch 9", ", 0 failed")
	m.guest.expect(containers, before)
	m.checkData()
	m.checkAddresses()
}

func (m machine) reboot() {
	const note = "needs a reboot"
	before := m.guest.run("touch /run/reboot-required; " + bootID)
	m.host.waitFor("orchctl status | grep '" + note + "'")
	m.host.run("orchctl node reboot --all --yes --force") // a single node loses its quorum
	if m.guest.run(bootID) == before {
		m.t.Fatal("the boot ID has not changed")
	}
	if strings.Contains(m.host.run("orchctl status --check"), note) {
		m.t.Errorf("the status still says %q", note)
	}
	m.checkData()
	m.checkAddresses()
	m.checkLimits()
	m.checkIsolation()
	m.restoreBackup()
}

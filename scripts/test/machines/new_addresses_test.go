package machines_test

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"orch/scripts/test/machines"
	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// deployMovingShop applies a project with three replicas, and a service that serves the files of its volume.
const deployMovingShop = `mkdir -p /shop/root/bin; cd /shop
cp /busybox root/bin
for name in sh httpd wget; do ln -s busybox root/bin/$name; done
echo hello >root/index.html
printf 'FROM scratch\nCOPY root /\n' >Dockerfile
cat >compose.yaml <<END
services:
  web:
    build: .
    init: true
    command: httpd -f -p 3000
    ports: ["3000"]
    x-orch: {hosts: [shop.example], health: {path: /}, scale: {min: 3, max: 3}}
  db:
    build: .
    init: true
    command: httpd -f -p 3000 -h /data
    ports: ["3000"]
    volumes: ["data:/data"]
    x-orch: {hosts: [db.example]}
volumes: {data: {}}
END
orchctl apply --yes --wait 10m
orchctl exec db -- sh -c 'echo 0 >/data/moves'`

// movingCluster is a cluster whose machines get new addresses.
type movingCluster struct {
	*bareScenario
	nodes []*machines.Machine
	moves int // as written to the volume
}

// TestNewAddresses runs the steps of "Change an address or host name" in docs/operate.md. Run it with
// `make test-addresses`.
func TestNewAddresses(t *testing.T) {
	s := &movingCluster{bareScenario: newBareScenario(t, "addresses", testutil.ProofPackage(t), 3)}
	n1, n2, n3 := s.Machines[0], s.Machines[1], s.Machines[2]
	s.nodes = s.Machines[:1]
	s.setUp()
	s.deploy()

	s.run("n1", "hostname renamed")
	s.must(n1.ReplaceAddress(s.ctx, 21))
	s.verify("the only node has a new host name and address, without a reboot")

	s.nodes = s.Machines
	s.setUp()
	s.run("client", "orchctl grant bob --role read --line >/bob")
	s.must(s.Renumber(s.ctx, map[*machines.Machine]int{n1: 31, n2: 32, n3: 33}))
	for _, m := range s.nodes {
		s.eventually(m.Instance, "systemctl is-active orchd")
	}
	s.run("n1", "orchctl status", "orchctl join NEW-ADDRESS")
	s.run("n1", "orchctl join "+n2.IP, "but not yet n3")
	s.run("n1", "orchctl join "+n3.IP, "which has 3 nodes")
	s.verify("all three have moved")
	s.reconnectUsers()

	s.must(s.Renumber(s.ctx, map[*machines.Machine]int{n1: 32, n2: 31}))
	s.eventually("n1", "orchctl join "+n2.IP)
	s.verify("two nodes have swapped addresses")

	s.must(s.nodeWithRole("leader").ReplaceAddress(s.ctx, 41))
	s.verify("the leader has moved without a reboot")

	s.must(s.Renumber(s.ctx, map[*machines.Machine]int{s.nodeWithRole("voter"): 42}))
	s.verify("a follower has moved")
}

func (s *movingCluster) setUp() {
	command := "orchctl setup --wireguard on --wait 10m"
	for _, m := range s.nodes {
		command += " root@" + m.IP
	}
	s.run("client", command)
}

func (s *movingCluster) deploy() {
	busybox, err := exec.LookPath("busybox")
	s.must(err)
	_, err = testcluster.Docker(s.ctx, "cp", "-L", busybox, s.Client+":/busybox")
	s.must(err)
	s.run("client", deployMovingShop)
}

func (s *movingCluster) nodeWithRole(role string) *machines.Machine {
	return s.machine(strings.Fields(s.eventually("n1", "orchctl node ls | grep -w "+role))[0])
}

// reconnectUsers follows the advice of the errors for a bundle, and for the context of setup.
func (s *movingCluster) reconnectUsers() {
	const asBob = "ORCH_BUNDLE=$(cat /bob) orchctl "
	s.run("client", "! "+asBob+"node ls", "--addr NEW-ADDRESS:7480")
	s.run("client", asBob+"--addr "+s.nodes[0].IP+":7480 node ls", s.nodes[2].IP)
	s.run("client", "! orchctl node ls", "orchctl setup USER@HOST")
	s.setUp()
	s.run("client", "orchctl node ls", s.nodes[2].IP)
}

// verify waits until the cluster is healthy at its present addresses, and serves the last write through each.
func (s *movingCluster) verify(step string) {
	for _, m := range s.nodes {
		s.eventually("n1", fmt.Sprintf("orchctl node ls | grep -E '^%s +%s .*(leader| voter) +alive'", m.Instance, m.IP))
	}
	for _, m := range s.nodes {
		s.eventually(m.Instance, "! docker ps --format '{{.Ports}}' | grep -e '->' | grep -vF "+m.IP+":")
		s.eventually(m.Instance, "orchctl status --check")
		s.eventually("client", "curl -fsS -m 5 -H 'Host: shop.example' "+m.IP+" | grep hello")
		s.eventually("client", fmt.Sprintf("curl -fsS -m 5 -H 'Host: db.example' %s/moves | grep -x %d", m.IP, s.moves))
	}
	s.eventually("n1", "orchctl -p shop exec web -- wget -qO- db:3000/moves")
	published := strings.Fields(s.run("n1", `docker ps --format '{{.Ports}}' | grep -oE '[0-9.]+:8[0-9]{3}'`))[0]
	s.run("client", "! curl -s -m 2 "+published) // the firewall closes the ports on the new address
	s.moves++
	s.eventually("n1", fmt.Sprintf("orchctl -p shop exec db -- sh -c 'echo %d >/data/moves'", s.moves))
	s.run("n1", "! orchctl events --since 2h | grep -i 'back in time'")
	s.logProgress("verified: " + step)
}

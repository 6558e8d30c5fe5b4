package machines_test

import (
	"slices"

	"orch/scripts/test/machines"
	"orch/scripts/testkit/testcluster"
)

// The container listens on port 8000, which is not the declared one.
const applyPorts = `orchctl apply --yes --wait 5m -f - <<END
name: ports
image: acts:latest
user: "10001:10001"
protocol: tcp
container_port: 9000
private: true
ports: [{public: 8080, container: 8000}]
port_base: 8500
env: {ACTS_DATA: /tmp}
health: {type: none}
scale: {min: 1, max: 1}
rollout: {steady: 1s, healthy_within: 5m}
END`

// The image has no client, so curl runs in the container's network namespace. Its exit code 7 means
// a refused connection.
const connectByName = `id=$(docker ps -q --filter label=orch.service=ports)
namespace=$(docker inspect -f '{{.NetworkSettings.SandboxKey}}' $id)
address=$(awk '$2 == "ports.orch" {print $1}' $(docker inspect -f '{{.HostsPath}}' $id))
nsenter --net=$namespace curl -fsS -m 30 -o /dev/null http://$address:8000/
nsenter --net=$namespace curl -s -m 30 http://$address:8001/ || code=$?
test "$code" = 7`

// reachUndeclaredPort checks that the packaged unit allows the NAT rules, the netfilter queue and
// the streams between nodes, and that the firewall admits a published port in the containers' range.
func (s *scenario) reachUndeclaredPort() {
	s.t.Helper()
	s.runOn(s.Machines[0], applyPorts)
	for _, m := range s.Machines {
		s.waitFor(func() error {
			_, err := testcluster.Docker(s.ctx, "exec", s.Client, "curl", "-fsS", "-m", "5", "-o", "/dev/null", "http://"+m.IP+":8080/")
			return err
		})
	}
	rows, err := listRows(s.ctx, s.Machines[0], "ports")
	s.must(err)
	s.runOn(s.Machines[slices.IndexFunc(s.Machines, func(m *machines.Machine) bool { return m.Instance == rows[0].Node })], connectByName)
	s.runOn(s.Machines[0], "orchctl delete --yes ports")
}

package machines_test

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"orch/scripts/test/machines"
	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// wantReach has what each service of the e2e tests' testdata/networks reaches by name under Compose, as
// TestNetworksAsUnderCompose shows.
var wantReach = map[string]string{
	"shop/proxy":  "blog/reader host outside shop/api shop/proxy shop/web",
	"shop/web":    "blog/reader host outside shop/api shop/db shop/proxy shop/web shop/worker",
	"shop/db":     "host shop/db shop/web shop/worker",
	"shop/worker": "host shop/db shop/web shop/worker",
	"shop/api":    "blog/posts blog/reader host outside shop/api shop/proxy shop/web",
	"shop/tool":   "host outside shop/tool",
	"blog/posts":  "blog/db blog/posts host outside shop/api",
	"blog/db":     "blog/db blog/posts host outside",
	"blog/reader": "blog/reader host outside shop/api shop/proxy shop/web",
}

// networkContainer is a running container of those services.
type networkContainer struct {
	machine     *machines.Machine
	id, service string
}

// TestNetworks spreads two projects with several networks over three machines. A service reaches by name what it
// does under Compose, and never more by any address, also while orchd is down and after a reboot.
func TestNetworks(t *testing.T) {
	s := newScenario(t, testutil.ProofPackage(t))
	s.waitForCluster()
	s.waitForService()
	byName := s.deployNetworks()

	s.waitForReach(byName)
	s.logProgress("names lead where they do under Compose")
	byAddress := s.containerAddresses()
	s.expectNoWiderReach("while orchd runs", slices.Concat(byName, byAddress))

	for _, m := range s.Machines {
		s.runOn(m, "systemctl stop orchd")
	}
	s.expectNoWiderReach("while orchd is down", slices.Concat(byName, byAddress))
	for _, m := range s.Machines {
		s.runOn(m, "systemctl start orchd")
	}
	s.waitForReach(byName)

	rebooted := s.networkContainers()["shop/db"].machine
	s.must(rebooted.Reboot(s.ctx))
	s.waitForCluster()
	s.waitForSuccess(rebooted, "docker ps")
	s.serveGreeting(rebooted.Name, "host")
	s.waitForReach(byName)
	s.expectNoWiderReach("after a reboot", slices.Concat(byName, s.containerAddresses()))

	s.runOn(s.Machines[0], "for project in blog shop; do orchctl down -p $project --yes; done")
	for _, m := range s.Machines {
		s.waitForSuccess(m, "! docker network ls | grep -E 'orch-(shop|blog)'")
	}
}

// serveGreeting runs a server on port 7100 of a machine or the client.
func (s *scenario) serveGreeting(container, greeting string) {
	busybox, err := exec.LookPath("busybox")
	s.must(err)
	s.must(machines.CopyFile(s.ctx, busybox, container, "/srv/busybox"))
	_, err = testcluster.Docker(s.ctx, "exec", "-d", container, "/srv/busybox", "nc", "-ll", "-p", "7100", "-e", "echo", greeting)
	s.must(err)
}

// deployNetworks applies both projects, and returns the names to probe.
func (s *scenario) deployNetworks() (targets []string) {
	s.serveGreeting(s.Client, "outside")
	for _, m := range s.Machines {
		s.serveGreeting(m.Name, "host")
	}

	first := s.Machines[0]
	s.shell(`tar -cC scripts/test/e2e/testdata networks | docker exec -i $0 tar -xC /srv`, first.Name)
	s.runOn(first, `mkdir -p /srv/root/bin
cd /srv/root
cp /srv/busybox bin
for name in sh nc echo timeout sort xargs; do ln -s busybox bin/$name; done
tar -c bin | docker import -c 'ENV PATH=/bin' - probe:1
orchctl push probe:1
cd /srv/networks
export IMAGE=probe:1 SHOP=shop SHARED=shared
orchctl apply -p shop -f shop.yaml --yes --wait 10m
orchctl apply -p blog -f blog.yaml --yes --wait 10m --share`)

	clientIP, err := testcluster.Docker(s.ctx, "inspect", "-f", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", s.Client)
	s.must(err)
	targets = []string{"host:7100", strings.TrimSpace(clientIP) + ":7100"}
	for _, name := range strings.Fields("proxy web db worker api tool posts reader") {
		targets = append(targets, name+":7000")
	}
	return targets
}

// networkContainers finds the containers without orchd, by the greeting in their command.
func (s *scenario) networkContainers() map[string]networkContainer {
	all := map[string]networkContainer{}
	for _, m := range s.Machines {
		out := s.output(m, `docker ps -q | xargs -r docker inspect -f '{{.Id}} {{range .Config.Cmd}}{{.}}{{end}}'`)
		for line := range strings.Lines(out) {
			id, service, _ := strings.Cut(strings.TrimSpace(line), " ")
			if wantReach[service] != "" {
				all[service] = networkContainer{m, id, service}
			}
		}
	}
	return all
}

// containerAddresses returns the bridge addresses, host ports and service addresses of all containers.
func (s *scenario) containerAddresses() (targets []string) {
	const format = `{{range .NetworkSettings.Networks}}{{.IPAddress}}:7000 {{end}}` +
		`{{range .NetworkSettings.Ports}}{{range .}}{{.HostIp}}:{{.HostPort}} {{end}}{{end}}`
	used := map[string]bool{}
	for _, c := range s.networkContainers() {
		used[c.machine.Name] = true
		targets = append(targets, strings.Fields(s.output(c.machine, "docker inspect -f '"+format+"' "+c.id))...)
		hosts := s.output(c.machine, `docker inspect -f '{{join .HostConfig.ExtraHosts "\n"}}' `+c.id)
		for entry := range strings.FieldsSeq(hosts) {
			if _, addr, _ := strings.Cut(entry, ":"); strings.HasPrefix(addr, "169.254.") {
				targets = append(targets, addr+":7000")
			}
		}
	}
	if len(used) < 2 {
		s.t.Fatalf("the containers run on %v, want several machines", used)
	}

	slices.Sort(targets)
	return slices.Compact(targets)
}

func (s *scenario) probeFrom(c networkContainer, targets []string) (servers []string, err error) {
	script := s.shell("cat scripts/test/e2e/testdata/networks/probe.sh")
	out, err := testcluster.Docker(s.ctx, slices.Concat(
		[]string{"exec", c.machine.Name, "docker", "exec", c.id, "sh", "-c", script, "probe"}, targets)...)
	return strings.Fields(out), err
}

func (s *scenario) waitForReach(targets []string) {
	s.t.Helper()
	s.waitFor(func() error {
		containers := s.networkContainers()
		for service, want := range wantReach {
			c, runs := containers[service]
			if !runs {
				return fmt.Errorf("%s does not run", service)
			}
			if got, err := s.probeFrom(c, targets); strings.Join(got, " ") != want {
				return fmt.Errorf("%s reaches %q (%v), want %q", service, got, err, want)
			}
		}
		return nil
	})
}

func (s *scenario) expectNoWiderReach(when string, targets []string) {
	s.t.Helper()
	containers := s.networkContainers()
	if len(containers) != len(wantReach) {
		s.t.Fatalf("%s, %d containers run, want %d", when, len(containers), len(wantReach))
	}

	for service, c := range containers {
		got, err := s.probeFrom(c, targets)
		s.must(err)
		if !slices.Contains(got, service) { // it shows that the probe can connect at all
			s.t.Errorf("%s, %s does not reach its own address", when, service)
		}
		for _, server := range got {
			if !slices.Contains(strings.Fields(wantReach[service]), server) {
				s.t.Errorf("%s, %s reaches %s", when, service, server)
			}
		}
	}
	s.logProgress("nothing more is reached " + when)
}

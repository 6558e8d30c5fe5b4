package e2e

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// networkServices are those of testdata/networks, as PROJECT/SERVICE.
var networkServices = []string{
	"shop/proxy", "shop/web", "shop/db", "shop/worker", "shop/api", "shop/tool", "blog/posts", "blog/db", "blog/reader",
}

// networkProjects runs the two projects of testdata/networks.
type networkProjects struct {
	*composeProject
	ctx    context.Context
	suffix string   // of the projects' names
	byName []string // every name of a service, the host, and a server outside
}

// reach has the servers that each service reaches.
type reach map[string]string

// TestNetworksAsUnderCompose compares who reaches whom: by name it is the same, and by address never more.
func TestNetworksAsUnderCompose(t *testing.T) {
	if os.Getenv("PARITY") == "" {
		testutil.NotApplicable(t, "takes several minutes: run make test-parity")
	}
	runParallel(t)
	image := busyboxImage(t)
	compose := filepath.Join(debian13Programs(t), "docker-compose")
	c := newVolumeCluster(t, 1, image) // one node has all bridges, so that every address could be reached
	p := newNetworkProjects(t, c.ctx, image)

	wantByName, wantByAddress, wantMTU := p.probeUnderCompose(compose)
	t.Logf("by name under Compose:\n%s", wantByName)
	for _, internal := range []string{"shop/db", "shop/worker"} { // newer engines reach the host only at their gateway
		wantByName[internal] = "host " + strings.TrimPrefix(wantByName[internal], "host ")
	}
	if got := wantByName["shop/db"]; got != "host shop/db shop/web shop/worker" {
		t.Fatalf("under Compose, the database reaches %q, want only its network", got)
	}
	if got := wantByName["shop/tool"]; got != "host outside shop/tool" {
		t.Fatalf("under Compose, the tool reaches %q, want the host, the outside and itself", got)
	}

	orchctl := func(project string) []string {
		return []string{filepath.Join(binaries.Dir, "orchctl"), "--addr", c.via.Socket, "-p", project + p.suffix}
	}
	apply := func(project string, flags ...string) string {
		return p.mustRun(slices.Concat(orchctl(project), []string{"apply", "--yes", "-f", project + ".yaml"}, flags)...)
	}
	execIn := func(project, service string) []string { return append(orchctl(project), "exec", "-T", service, "--") }

	apply("shop")
	if plan := apply("blog"); !strings.Contains(plan, "does not connect this project with shop"+p.suffix) {
		t.Errorf("the plan does not say that the networks await --share:\n%s", plan)
	}
	if got := p.probe(execIn("blog", "posts"), p.byName); got != "blog/db blog/posts host outside" {
		t.Errorf("without --share, posts reaches %q, want nothing of the shop", got)
	}
	c.waitForCall("blog"+p.suffix+"-posts", "api", func(call api.Call) bool { return strings.Contains(call.Allow, "--share") })

	apply("blog", "--share")
	p.waitForReach(execIn, wantByName)
	if got := p.probe(execIn("blog", "posts"), []string{"orders:7000"}); got != "shop/api" {
		t.Errorf("the alias on the external network leads to %q, want shop/api", got)
	}
	if got := p.mustRun(append(execIn("shop", "tool"), "cat", "/sys/class/net/eth0/mtu")...); got != wantMTU {
		t.Errorf("MTU = %s, want %s", got, wantMTU)
	}
	if got := p.probe(append(orchctl("shop"), "run", "-T", "--entrypoint=", "worker", "--"), p.byName); got != wantByName["shop/worker"] {
		t.Errorf("'run worker' reaches %q, want %q", got, wantByName["shop/worker"])
	}

	byAddress := p.probeAll(execIn, p.bridgeAddresses(execIn))
	for service, got := range byAddress {
		for server := range strings.FieldsSeq(got) {
			if !slices.Contains(strings.Fields(wantByAddress[service]), server) {
				t.Errorf("%s reaches %s by its address, but not under Compose", service, server)
			}
		}
	}
	if got := byAddress["shop/worker"]; got != "shop/db shop/worker" {
		t.Errorf("by address, the worker reaches %q, want the services that have the same networks", got)
	}

	p.must(os.WriteFile(filepath.Join(p.dir, "shop.yaml"),
		[]byte(strings.Replace(p.read("shop.yaml"), "[front, back]", "[front]", 1)), 0o644))
	c.waitForCall("web", "db", func(call api.Call) bool { return !call.Last.IsZero() })
	plan := apply("shop")
	if !strings.Contains(plan, "web can no longer call db") || strings.Contains(plan, "call proxy") {
		t.Errorf("the plan should list the call from web to db, and not that to the proxy:\n%s", plan)
	}
	if !strings.Contains(plan, "networks: [front, back] # in web") {
		t.Errorf("the plan should advise moving the caller, and not the database:\n%s", plan)
	}
	if got := p.probe(execIn("shop", "web"), []string{"db:7000", "proxy:7000"}); got != "shop/proxy" {
		t.Errorf("after leaving the network back, web reaches %q, want only the proxy", got)
	}
}

// TestRenamingANetworkFailsNoCall covers the time in which old and new containers have no network in common.
func TestRenamingANetworkFailsNoCall(t *testing.T) {
	runParallel(t)
	c := startCallerCluster(t, 1, func(*testcluster.Node) {})
	apply := func(networks string) {
		c.applyCallers("shop", "name: db, command: [serve, shop], networks: "+networks,
			"name: web, command: [serve, shop, 'db:8000'], depends_on: [db], networks: "+networks)
	}
	apply("[back]")
	old := c.firstContainer("web")

	failures, done := make(chan string, 1), make(chan struct{})
	go func() { // until the old container is gone
		var last string
		for {
			out, err := testcluster.Docker(c.ctx, "exec", old, "/caller", "failures")
			select {
			case <-done:
				err = context.Canceled
			default:
			}
			if err != nil {
				failures <- last
				return
			}
			last = out
		}
	}()
	apply("[backend]")
	close(done)

	if failed := <-failures + c.ctl("exec", "web", "--", "/caller", "failures"); strings.TrimSpace(failed) != "" {
		t.Errorf("calls have failed:\n%s", failed)
	}
	if c.firstContainer("web") == old {
		t.Error("the container has not moved to the new network")
	}
}

func newNetworkProjects(t *testing.T, ctx context.Context, image string) *networkProjects {
	suffix := fmt.Sprintf("%08x", rand.Uint32())
	env := append(os.Environ(), "IMAGE="+image, "SHOP=shop"+suffix, "SHARED=shared"+suffix)
	p := &networkProjects{composeProject: &composeProject{t: t, dir: t.TempDir(), env: env}, ctx: ctx, suffix: suffix}
	p.must(os.CopyFS(p.dir, os.DirFS("testdata/networks")))

	hostPort := strconv.Itoa(testutil.ReservePort())
	onHost, err := net.Listen("tcp4", ":"+hostPort)
	p.must(err)
	greet(t, onHost, "host")

	outside := newNetNamespace(t)
	p.mustRun("ip", "-n", outside.ns, "route", "add", "default", "via", outside.hostIP) // it could reply to any container
	var beyondHost net.Listener
	p.must(outside.runInside(func() (err error) {
		beyondHost, err = net.Listen("tcp4", outside.outsiderIP+":0")
		return err
	}))
	greet(t, beyondHost, "outside")

	p.byName = []string{"host:" + hostPort, beyondHost.Addr().String()}
	for _, service := range networkServices {
		if name := filepath.Base(service) + ":7000"; !slices.Contains(p.byName, name) {
			p.byName = append(p.byName, name)
		}
	}
	return p
}

// greet responds to each connection with a line, until the test ends.
func greet(t *testing.T, l net.Listener, line string) {
	t.Cleanup(func() { l.Close() })
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			fmt.Fprintln(conn, line)
			conn.Close()
		}
	}()
}

func (p *networkProjects) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *networkProjects) mustRun(command ...string) string {
	p.t.Helper()
	out, err := p.run(p.ctx, command...)
	p.must(err)
	return strings.TrimSpace(out)
}

// execCommand returns the beginning of a command that runs in a service's container.
type execCommand func(project, service string) []string

func (p *networkProjects) probeUnderCompose(compose string) (byName, byAddress reach, mtu string) {
	in := func(project string, args ...string) []string {
		return append([]string{compose, "-p", project + p.suffix, "-f", project + ".yaml"}, args...)
	}
	p.mustRun("docker", "network", "create", "shared"+p.suffix)
	defer func() {
		for _, command := range [][]string{in("blog", "down"), in("shop", "down"), {"docker", "network", "rm", "shared" + p.suffix}} {
			if _, err := p.run(context.WithoutCancel(p.ctx), command...); err != nil {
				p.t.Error(err)
			}
		}
	}()
	p.mustRun(in("shop", "up", "--detach")...)
	p.mustRun(in("blog", "up", "--detach")...)

	execIn := func(project, service string) []string { return in(project, "exec", "-T", service) }
	mtu = p.mustRun(append(execIn("shop", "tool"), "cat", "/sys/class/net/eth0/mtu")...)
	return p.probeAll(execIn, p.byName), p.probeAll(execIn, p.bridgeAddresses(execIn)), mtu
}

// bridgeAddresses returns the addresses of all containers, on all their networks.
func (p *networkProjects) bridgeAddresses(execIn execCommand) (targets []string) {
	for _, name := range networkServices {
		project, service, _ := strings.Cut(name, "/")
		const script = `ip -4 -o address show scope global | tr / ' ' | awk '{print $4 ":7000"}'`
		targets = append(targets, strings.Fields(p.mustRun(append(execIn(project, service), "sh", "-c", script)...))...)
	}
	return targets
}

func (p *networkProjects) probe(exec, targets []string) string {
	p.t.Helper()
	return p.mustRun(slices.Concat(exec, []string{"sh", "-c", p.read("probe.sh"), "probe"}, targets)...)
}

func (p *networkProjects) probeAll(execIn execCommand, targets []string) reach {
	p.t.Helper()
	all := reach{}
	for _, name := range networkServices {
		project, service, _ := strings.Cut(name, "/")
		all[name] = p.probe(execIn(project, service), targets)
	}
	return all
}

// waitForReach waits, because a probe gives up after a few seconds on a busy machine.
func (p *networkProjects) waitForReach(execIn execCommand, want reach) {
	p.t.Helper()
	p.must(testcluster.Poll(stepContext(p.t, p.ctx, 2*time.Minute), time.Second, func() error {
		if got := p.probeAll(execIn, p.byName); !maps.Equal(got, want) {
			return fmt.Errorf("by name under orch:\n%s", got)
		}
		return nil
	}))
}

func (r reach) String() (text string) {
	for _, service := range networkServices {
		text += fmt.Sprintf("%-12s reaches %s\n", service, r[service])
	}
	return text
}

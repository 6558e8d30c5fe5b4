package e2e

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/miekg/dns"

	"orch/scripts/testkit/testcluster"
)

// rehearsalFile runs testdata/rehearsed, with a worker on each node.
const rehearsalFile = `name: shop
x-app: &app
  image: IMAGE
  build: {context: ., args: {RELEASE: "%s"}}
  pull_policy: build
  expose: [8000]
  stop_grace_period: 1s
  environment: {OUTSIDE: "%s", NODE: "%s"}
services:
  db:
    image: %s
    command: [db]
    expose: [8000]
    volumes: [rows:/data]
    x-orch: {hosts: [shop.test], nodes: {role: n1}, FAST}
  near:
    <<: *app
    command: [worker]
    depends_on: [db]
    x-orch: {before: [/rehearsed, migrate], nodes: {role: n1}, FAST}
  far:
    <<: *app
    command: [worker]
    x-orch: {nodes: {role: n2}, FAST}
volumes: {rows: {}}
`

const rehearsalDockerfile = `FROM scratch
COPY rehearsed /
LABEL test=%s
ARG RELEASE
ENV RELEASE=$RELEASE
ENTRYPOINT ["/rehearsed"]
`

// witness is the servers that a rehearsal must not reach. They count their messages by way and sender.
type witness struct {
	outside, node, resolver string
	mu                      sync.Mutex
	seen                    map[string]int
}

func (w *witness) record(way, sender string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.seen[way+" from "+strings.TrimSpace(sender)]++
}

func (w *witness) counts() map[string]int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.seen)
}

// listen serves TCP and UDP on one port, and returns the address.
func (w *witness) listen(t *testing.T, ip string) (string, error) {
	stream, err := net.Listen("tcp", ip+":7001")
	if err != nil {
		return "", err
	}
	t.Cleanup(func() { stream.Close() })
	packets, err := net.ListenPacket("udp", ip+":7001")
	if err != nil {
		return "", err
	}
	t.Cleanup(func() { packets.Close() })
	go func() {
		for conn, err := stream.Accept(); err == nil; conn, err = stream.Accept() {
			go func() {
				defer conn.Close()
				sender, _ := bufio.NewReader(conn).ReadString('\n')
				w.record("tcp "+ip, sender)
				io.WriteString(conn, "ok")
			}()
		}
	}()
	go func() {
		buf := make([]byte, 256)
		for n, from, err := packets.ReadFrom(buf); err == nil; n, from, err = packets.ReadFrom(buf) {
			w.record("udp "+ip, string(buf[:n]))
			packets.WriteTo([]byte("ok"), from)
		}
	}()
	return stream.Addr().String(), nil
}

// startWitness serves on another machine, which is also the resolver, and on the nodes' machine.
func startWitness(t *testing.T) *witness {
	nn := newNetNamespace(t)
	w := &witness{resolver: nn.outsiderIP, seen: map[string]int{}}
	resolver := &dns.Server{Handler: dns.HandlerFunc(func(out dns.ResponseWriter, q *dns.Msg) {
		name, reply := q.Question[0].Name, new(dns.Msg).SetReply(q)
		if sender, ok := strings.CutSuffix(name, ".outside.test."); ok {
			w.record("dns", sender)
			header := dns.RR_Header{Name: name, Rrtype: dns.TypeA, Class: dns.ClassINET}
			reply.Answer = []dns.RR{&dns.A{Hdr: header, A: net.ParseIP(w.resolver)}}
		}
		out.WriteMsg(reply)
	})}
	err := nn.runInside(func() (err error) {
		if w.outside, err = w.listen(t, nn.outsiderIP); err == nil {
			resolver.PacketConn, err = net.ListenPacket("udp", w.resolver+":53")
		}
		return err
	})
	if err == nil {
		w.node, err = w.listen(t, nn.hostIP)
	}
	if err != nil {
		t.Fatal(err)
	}
	go resolver.ActivateAndServe()
	t.Cleanup(func() { resolver.PacketConn.Close() })
	return w
}

// rehearsalScenario has two nodes, whose only resolver is the witness.
type rehearsalScenario struct {
	*cluster
	witness    *witness
	dir, built string // the directory of the Compose file, and the name of the image that it builds
}

func startRehearsalCluster(t *testing.T) rehearsalScenario {
	c := rehearsalScenario{witness: startWitness(t), dir: t.TempDir()}
	c.built = "rehearsed-" + strings.ReplaceAll(c.witness.resolver, ".", "-")
	t.Cleanup(func() {
		ids, _ := runCommand("docker", "images", "-q", "--filter", "label=test="+c.built)
		runCommand("docker", append([]string{"rmi", "-f"}, strings.Fields(ids)...)...)
	})
	conf := filepath.Join(t.TempDir(), "resolv.conf")
	if err := os.WriteFile(conf, []byte("nameserver "+c.witness.resolver+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	c.cluster = newVolumeCluster(t, 2, testdataImage(t, "rehearsed"), func(n *testcluster.Node) {
		n.WorkDir = c.dir
		n.Wrapper = []string{"unshare", "--mount", "sh", "-c", `mount --bind "$0" /etc/resolv.conf && exec "$@"`, conf}
	})
	copyProgram(t, "./testdata/rehearsed", filepath.Join(c.dir, "rehearsed"))
	c.must(os.WriteFile(filepath.Join(c.dir, "Dockerfile"), fmt.Appendf(nil, rehearsalDockerfile, c.built), 0o600))
	for _, n := range c.Nodes {
		c.ctl("label", n.ID, "role="+n.ID)
	}
	return c
}

func (c rehearsalScenario) deploy(release string, flags ...string) (string, error) {
	file := fmt.Sprintf(rehearsalFile, release, c.witness.outside, c.witness.node, c.image)
	file = strings.NewReplacer("IMAGE", c.built, "FAST", fastRollout+", drain: 1s").Replace(file)
	c.must(os.WriteFile(filepath.Join(c.dir, "compose.yaml"), []byte(file), 0o600))
	return c.via.Ctl(c.ctx, append([]string{"apply", "--yes", "--wait", "5m", "-f", "compose.yaml"}, flags...)...)
}

// keepRehearsal returns the project of a rehearsal that has succeeded.
func (c rehearsalScenario) keepRehearsal(release, flag string) string {
	c.t.Helper()
	out, err := c.deploy(release, flag, "--keep")
	project := regexp.MustCompile(`project shop-rehearsal-\w+`).FindString(out)
	if err != nil || project == "" || !strings.Contains(out, "the before command of near took") {
		c.t.Fatalf("apply %s: %v\n%s", flag, err, out)
	}
	return strings.TrimPrefix(project, "project ")
}

// run goes to Docker, and so works while orchd is down.
func (c rehearsalScenario) run(container string, args ...string) (string, error) {
	return testcluster.Docker(c.ctx, append([]string{"exec", container, "/rehearsed"}, args...)...)
}

func (c rehearsalScenario) container(service string) string {
	c.t.Helper()
	c.awaitHealthy(service, 1)
	var ids []string
	c.await(service+" has one container", func() error {
		if ids = c.containers(service); len(ids) != 1 {
			return fmt.Errorf("containers = %v", ids)
		}
		return nil
	})
	return ids[0]
}

func (c rehearsalScenario) inspect(container, format string) string {
	c.t.Helper()
	out, err := testcluster.Docker(c.ctx, "inspect", "-f", format, container)
	c.must(err)
	return out
}

// serviceAddr returns the address of a service for the containers of its node.
func (c rehearsalScenario) serviceAddr(service string) netip.Addr {
	hosts := c.inspect(c.container(service), `{{join .HostConfig.ExtraHosts " "}} `)
	_, rest, _ := strings.Cut(" "+hosts, " "+service+".orch:")
	addr, err := netip.ParseAddr(strings.Split(rest, " ")[0])
	c.must(err)
	return addr
}

func (c rehearsalScenario) dbRows(project, path string) string {
	c.t.Helper()
	rows, err := c.run(c.container(project+"-db"), "get", "http://127.0.0.1:8000"+path)
	c.must(err)
	return rows
}

// awaitCalls waits until a worker has tried each of its seven ways a few more times, and has got through on all of
// them or, if open is false, never on any.
func (c rehearsalScenario) awaitCalls(worker string, open bool) {
	c.t.Helper()
	var first map[string]struct{ Tried, Reached int }
	c.await("the calls of the worker", func() error {
		var now map[string]struct{ Tried, Reached int }
		out, err := c.run(worker, "get", "http://127.0.0.1:8000/")
		if err != nil || json.Unmarshal([]byte(out), &now) != nil || len(now) != 7 {
			return fmt.Errorf("results = %s, %v", out, err)
		}
		if first == nil {
			first = now
		}
		for way, r := range now {
			if !open && r.Reached > 0 {
				c.t.Fatalf("the rehearsal has got through by %s: %s", way, out)
			} else if r.Tried < first[way].Tried+2 || open && r.Reached == 0 {
				return fmt.Errorf("results = %s", out)
			}
		}
		return nil
	})
}

// checkDockerResolver asks Docker's own DNS server, once it is known to forward only to the node or the witness.
func (c rehearsalScenario) checkDockerResolver(worker string, open bool) {
	c.t.Helper()
	servers := strings.Fields(c.inspect(worker, `{{join .HostConfig.DNS " "}}`))
	foreign := func(s string) bool { return s != c.witness.resolver && !net.ParseIP(s).IsLinkLocalUnicast() }
	if len(servers) == 0 || slices.ContainsFunc(servers, foreign) {
		c.t.Fatalf("DNS servers = %v, want only the node's and the test's", servers)
	}
	c.await("the lookup at Docker's DNS server", func() error {
		if _, err := c.run(worker, "lookup", "127.0.0.11"); (err == nil) != open {
			return fmt.Errorf("err = %v, want success = %t", err, open)
		}
		return nil
	})
}

// checkMonitor calls production and the rehearsal from a project that may call all.
func (c rehearsalScenario) checkMonitor(rehearsal string) {
	c.ctl("project", "create", "monitor", "--call-all")
	c.apply("{project: monitor, name: probe, image: IMAGE, command: [db], container_port: 8000, private: true, " +
		"nodes: {role: n1}, " + fastRollout + "}")
	probe, db := c.container("monitor-probe"), rehearsal+"-db"
	c.await("the monitor calls production", func() error {
		_, err := c.run(probe, "get", "http://"+c.serviceAddr("shop-db").String()+":8000/")
		return err
	})
	bridgeAddr := c.inspect(c.container(db), `{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}`)
	for _, host := range []string{db + ".orch", c.serviceAddr(db).String(), bridgeAddr} {
		if rows, err := c.run(probe, "get", "http://"+host+":8000/"); err == nil {
			c.t.Errorf("the monitor reads the rehearsal's rows at %s: %s", host, rows)
		}
	}
}

func (c rehearsalScenario) removeRehearsal(project string) {
	c.ctl("preview", "rm", strings.TrimPrefix(project, "shop-"), "-p", "shop", "--yes")
}

func (c rehearsalScenario) awaitNoRehearsal() {
	status, err := c.via.Status(c.ctx)
	c.must(err)
	label := "label=orch.cluster=" + status.ClusterID
	c.await("nothing is left of the rehearsals", func() error {
		containers, err := testcluster.Docker(c.ctx, "ps", "-a", "--filter", label, "--format", "{{.Names}}")
		c.must(err)
		networks, err := testcluster.Docker(c.ctx, "network", "ls", "--filter", label, "--format", "{{.Name}}")
		c.must(err)
		all := []string{containers, networks, c.ctl("project", "ls", "-o", "json"), c.ctl("volume", "ls")}
		for _, n := range c.Nodes {
			volumes, _ := filepath.Glob(filepath.Join(n.VolumeDir(), "*rehearsal-*"))
			saved, _ := filepath.Glob(filepath.Join(n.Dir, "data", "networks", "*rehearsal-*"))
			all = slices.Concat(all, volumes, saved)
		}
		if text := strings.Join(all, "\n"); strings.Contains(text, "shop-rehearsal-") {
			return fmt.Errorf("found:\n%s", text)
		}
		return nil
	})
}

// The same worker runs in production, where it must get through on every way.
func TestRehearsalReachesNothingAndLeavesNothing(t *testing.T) {
	runParallel(t)
	c := startRehearsalCluster(t)
	c.ctl("project", "create", "shop")
	_, err := c.deploy("first")
	c.must(err)
	number := fmt.Sprint("DB_NUMBER=", c.serviceAddr("shop-db").As4()[3]) // only with it do workers try all ways
	c.ctl("env", "set", number, "-p", "shop", "--service", "near,far")
	c.dbRows("shop", "/add?row=duplicate")
	near, far := c.container("shop-near"), c.container("shop-far")
	c.awaitCalls(near, true)
	c.awaitCalls(far, true)
	c.checkDockerResolver(near, true)

	rehearsal := c.keepRehearsal("kept", "--rehearse")
	workers := []string{c.container(rehearsal + "-near"), c.container(rehearsal + "-far")}
	checkClosed := func() {
		t.Helper()
		for _, worker := range workers {
			c.awaitCalls(worker, false)
			c.checkDockerResolver(worker, false)
		}
	}
	checkClosed()
	options := c.inspect(c.inspect(workers[0], "{{.HostConfig.NetworkMode}}"), "{{.Options}}")
	if !strings.Contains(options, "enable_ip_masquerade:false") {
		t.Errorf("options of the closed network = %s, want no masquerading", options)
	}
	rows := c.dbRows(rehearsal, "/")
	if !strings.Contains(rows, "duplicate") || !strings.Contains(rows, "migrated-kept") {
		t.Errorf("the copy's rows = %q, want production's and that of the migration", rows)
	}
	c.ctl("run", rehearsal+"-far", "--", "/rehearsed", "migrate") // it also calls the witness
	c.checkMonitor(rehearsal)
	c.Nodes[1].Kill()
	checkClosed()
	c.must(c.Nodes[1].Start(c.ctx))
	c.await("the copy's worker reaches its database again", func() error {
		_, err := c.run(workers[1], "get", "http://db:8000/")
		return err
	})
	checkClosed()
	c.removeRehearsal(rehearsal)

	out, err := c.deploy("strict", "--rehearse-first")
	if err == nil || !strings.Contains(out, "the unique index cannot be built") {
		t.Errorf("the failing migration: %v\n%s", err, out)
	}
	if c.container("shop-near") != near || c.container("shop-far") != far {
		t.Error("a rehearsal has replaced a container of production")
	}
	rehearsal = c.keepRehearsal("good", "--rehearse-first")
	for _, worker := range []string{"-near", "-far"} {
		rehearsed := c.inspect(c.container(rehearsal+worker), "{{.Image}}")
		deployed := c.inspect(c.container("shop"+worker), "{{.Image}} {{.Config.Env}}")
		if !strings.HasPrefix(deployed, rehearsed) || !strings.Contains(deployed, "RELEASE=good") {
			t.Errorf("shop%s runs %s, want the rehearsed image %s", worker, deployed, rehearsed)
		}
	}
	c.removeRehearsal(rehearsal)
	c.awaitNoRehearsal()

	rows = c.dbRows("shop", "/")
	migrations := regexp.MustCompile(`migrated-\w+`).FindAllString(rows, -1)
	if strings.Contains(rows, "rehearsal") || !slices.Equal(migrations, []string{"migrated-first", "migrated-good"}) {
		t.Errorf("production's rows = %q, want nothing from a rehearsal", rows)
	}
	for message, count := range c.witness.counts() {
		if strings.Contains(message, "rehearsal") {
			t.Errorf("the witness has seen %s %d times", message, count)
		}
	}
}

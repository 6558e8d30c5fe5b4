package e2e

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"orch/agent/network/dns"
	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// Typical clients. Each prints the duration of its request in seconds.
const (
	goClient = `package main

import ("fmt"; "net/http"; "os"; "time")

func main() {
	began := time.Now()
	r, err := http.Get(os.Args[1])
	fmt.Println(time.Since(began).Seconds())
	if err != nil || r.StatusCode != 200 { os.Exit(1) }
}
`
	pythonClient = `
import sys, time, urllib.request
began = time.time()
try:
    urllib.request.urlopen(sys.argv[1], timeout=10)
finally:
    print(time.time() - began)
`
)

// clientCommands returns the command lines of several HTTP clients, each with its own timeout.
func clientCommands(t *testing.T) map[string][]string {
	t.Helper()
	dir := t.TempDir()
	file := filepath.Join(dir, "get.go")
	if err := os.WriteFile(file, []byte(goClient), 0o600); err != nil {
		t.Fatal(err)
	}
	build := exec.Command("go", "build", "-o", filepath.Join(dir, "get"), file)
	build.Env = testutil.StaticBuildEnv()
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	all := map[string][]string{"Go": {filepath.Join(dir, "get")},
		"curl": {"curl", "-fsS", "-m", "60", "-o", "/dev/null", "-w", "%{time_total}"}}
	if python := "/usr/bin/python3"; exec.Command(python, "-V").Run() == nil {
		all["Python"] = []string{python, "-I", "-c", pythonClient}
	}
	return all
}

// runClient requests the cluster by its domain with a new client, and returns the request's start
// time and duration.
func (cn *cloudNetwork) runClient(args []string) (began time.Time, took time.Duration, err error) {
	args = append(slices.Concat([]string{"netns", "exec", cn.client.ns}, args), "http://"+actsDomain+"/-/alive")
	out, err := exec.Command("ip", args...).Output()
	end := time.Now()
	seconds, perr := strconv.ParseFloat(strings.TrimSpace(string(out)), 64)
	took = time.Duration(seconds * float64(time.Second))
	return end.Add(-took), took, errors.Join(err, perr)
}

// logClientWaits starts new clients every second after a machine is lost and logs how long each
// waits.
func (cn *cloudNetwork) logClientWaits(clients map[string][]string, what string) {
	lost := time.Now()
	var wg sync.WaitGroup
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for range 12 {
		for name, args := range clients {
			wg.Go(func() {
				began, took, err := cn.runClient(args)
				end := "succeeded"
				if err != nil {
					end = "gave up"
				}
				cn.t.Logf("%s: %-6s started %4.1f s after the loss, %s after %4.1f s", what, name, began.Sub(lost).Seconds(), end,
					took.Seconds())
			})
		}
		<-tick.C
	}
	wg.Wait()
}

// checkServed checks that new clients succeed, and that every address of the domain serves
// requests, so that no client has to wait for a lost machine.
func (cn *cloudNetwork) checkServed(clients map[string][]string, d *testutil.DNS) {
	cn.t.Helper()
	for name, args := range clients {
		if _, _, err := cn.runClient(args); err != nil {
			cn.t.Errorf("%s: %v", name, err)
		}
	}
	addrs, err := d.Resolver().LookupHost(cn.t.Context(), actsDomain)
	if err != nil {
		cn.t.Fatal(err)
	}
	for _, addr := range addrs {
		if _, _, err := cn.runClient(slices.Concat(clients["curl"], []string{"--connect-to", "::" + addr + ":"})); err != nil {
			cn.t.Errorf("curl through %s: %v", addr, err)
		}
	}
}

// The lost machine is the leader and has the domain's first address. With -v the test logs how long
// clients wait in the seconds after the loss, with and without DNS failover.
func TestDNSFailoverServesNewClients(t *testing.T) {
	runParallelIdle(t)
	useRaceDetector(t)
	clients := clientCommands(t)
	for _, failover := range []bool{true, false} {
		if !failover && !testutil.Verbose() {
			continue
		}
		t.Run(fmt.Sprintf("failover=%t", failover), func(t *testing.T) {
			cn, d := newCloudNetwork(t), testutil.NewDNS(t)
			cn.useDNS(d)
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
			t.Cleanup(cancel)
			c := newCluster(t, ctx, testcluster.New(binariesFor(t), testutil.TempDir(t), 0))
			cleanUpCluster(t, c)
			for i, s := range cn.machines {
				s.forward(d.Addr, d.Addr)
				cn.addNode(c, i, fmt.Sprint("n", i+1), "--dns-name="+actsDomain, "--dns-server="+d.Addr, "--dns-key="+d.Key)
			}
			if err := c.Up(ctx, ""); err != nil {
				t.Fatal(err)
			}
			waitForDNS(t, ctx, d, "a new cluster", c.Nodes...)
			if !failover { // the nodes cannot update DNS without the key
				if err := os.Remove(d.Key); err != nil {
					t.Fatal(err)
				}
			}
			cn.loseMachine(0, c.Nodes[0])
			if testutil.Verbose() {
				cn.logClientWaits(clients, map[bool]string{true: "--dns-name", false: "three addresses"}[failover])
			}
			if failover {
				waitForDNS(t, ctx, d, "a machine is lost", c.Nodes[1:]...)
				cn.checkServed(clients, d)
			}
		})
	}
}

// The Elastic IP of a lost machine, here the leader, moves to the machine that has none, and
// clients are served there.
func TestElasticIPMovesOffLostMachine(t *testing.T) {
	runParallelIdle(t)
	useRaceDetector(t)
	cn, d, a := newCloudNetwork(t), testutil.NewDNS(t), newFakeAWS(t)
	cn.useDNS(d)
	clients := clientCommands(t)
	a.ec2.Moved = cn.mapPublicIP
	bucket, err := url.Parse(a.bucket)
	if err != nil {
		t.Fatal(err)
	}
	for _, public := range []string{public1, public2} {
		a.ec2.Allocate(public, "orch-moves="+bucket.Host)
	}
	var machines []*awsInstance
	for i, s := range cn.machines {
		m := a.launch(privateIP(i))
		m.Wrapper = []string{"ip", "netns", "exec", s.ns}
		m.ExtraArgs = append(m.ExtraArgs, "--metrics-addr=127.0.0.1:7483", "--engine=process")
		s.forward(a.ec2Addr, a.ec2Addr)
		store := strings.TrimPrefix(bucket.Query().Get("endpoint"), "http://")
		s.forward(store, store)
		a.ec2.Attach(testutil.Interface{ID: fmt.Sprint("eni-", i), Instance: m.ID, Primary: privateIP(i), Second: secondaryIP(i)})
		machines = append(machines, m)
	}
	a.boot(machines...)
	a.waitForCluster(60*time.Second, machines...)
	name, err := dns.New(actsDomain, d.Addr, d.Key)
	if err == nil {
		_, err = name.Publish(a.ctx, []string{public1, public2})
	}
	if err != nil {
		t.Fatal(err)
	}
	waitForAddresses := func(what string, except *awsInstance) {
		t.Helper()
		began := time.Now()
		err := testcluster.Poll(stepContext(t, a.ctx, 30*time.Second), 20*time.Millisecond, func() error {
			one, two := a.ec2.InstanceFor(public1), a.ec2.InstanceFor(public2)
			if one == "" || two == "" || one == two || except != nil && (one == except.ID || two == except.ID) {
				return fmt.Errorf("%s is at %q, %s at %q", public1, one, public2, two)
			}
			return nil
		})
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
		t.Logf("%s: the addresses are assigned after %s", what, time.Since(began).Round(10*time.Millisecond))
	}
	waitForAddresses("a new cluster", nil)

	at := slices.IndexFunc(machines, func(m *awsInstance) bool { return m.ID == a.ec2.InstanceFor(public1) })
	lost := machines[at]
	cn.loseMachine(at, lost.Node)
	go lost.stop()
	if testutil.Verbose() {
		cn.logClientWaits(clients, "Elastic IP failover")
	}
	waitForAddresses("a machine is lost", lost)
	cn.checkServed(clients, d)
}

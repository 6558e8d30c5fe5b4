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

	"orch/agent/dns"
	"orch/scripts/local"
	"orch/scripts/testcluster"
)

// Clients as people write them; each prints how many seconds its request took.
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

// clientCommands are programs, with the time that each gives a server.
func clientCommands(t *testing.T) map[string][]string {
	t.Helper()
	dir := t.TempDir()
	file := filepath.Join(dir, "get.go")
	if err := os.WriteFile(file, []byte(goClient), 0o600); err != nil {
		t.Fatal(err)
	}
	build := exec.Command("go", "build", "-o", filepath.Join(dir, "get"), file)
	build.Env = local.Static()
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	all := map[string][]string{"Go": {filepath.Join(dir, "get")}, "curl": {"curl", "-fsS", "-m", "60", "-o", "/dev/null", "-w", "%{time_total}"}}
	if python := "/usr/bin/python3"; exec.Command(python, "-V").Run() == nil {
		all["Python"] = []string{python, "-I", "-c", pythonClient}
	}
	return all
}

// runClient has a new client ask for the cluster by its name, and returns when it did and how long
// that took.
func (r *cloudNetwork) runClient(args []string) (began time.Time, took time.Duration, err error) {
	args = append(slices.Concat([]string{"netns", "exec", r.client.ns}, args), "http://"+actsDomain+"/-/alive")
	out, err := exec.Command("ip", args...).Output()
	end := time.Now()
	seconds, perr := strconv.ParseFloat(strings.TrimSpace(string(out)), 64)
	took = time.Duration(seconds * float64(time.Second))
	return end.Add(-took), took, errors.Join(err, perr)
}

// logClientWaits has new clients come each second after a loss, and tells what they met with.
func (r *cloudNetwork) logClientWaits(all map[string][]string, what string) {
	lost := time.Now()
	var wg sync.WaitGroup
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for range 12 {
		for name, args := range all {
			wg.Go(func() {
				began, took, err := r.runClient(args)
				end := "answered"
				if err != nil {
					end = "given up"
				}
				r.t.Logf("%s: %-6s came %4.1f s after the loss, %s after %4.1f s", what, name, began.Sub(lost).Seconds(), end, took.Seconds())
			})
		}
		<-tick.C
	}
	wg.Wait()
}

// prompt is how long a client may wait that does not come to a lost machine, however busy this
// one is.
const prompt = 5 * time.Second

// checkServed fails where a new client has to wait.
func (r *cloudNetwork) checkServed(all map[string][]string) {
	r.t.Helper()
	for name, args := range all {
		if _, took, err := r.runClient(args); err != nil || took > prompt {
			r.t.Errorf("%s waits for %s: %v", name, took, err)
		}
	}
}

// TestDNSFailoverServesNewClients, the one that a name has first, which led the cluster too. With -v
// it tells what clients meet that come in the seconds after the loss, also where nobody keeps
// the name.
func TestDNSFailoverServesNewClients(t *testing.T) {
	runParallelIdle(t)
	all := clientCommands(t)
	for _, failover := range []bool{true, false} {
		if !failover && !testing.Verbose() {
			continue
		}
		t.Run(fmt.Sprintf("kept=%t", failover), func(t *testing.T) {
			r, d := newCloudNetwork(t), local.NewDNS(t)
			r.useDNS(d)
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
			t.Cleanup(cancel)
			c := testcluster.New(binaries, local.Folder(t), 0)
			cleanUpCluster(t, c)
			for i, s := range r.machines {
				s.forward(d.Addr, d.Addr)
				r.addNode(c, i, fmt.Sprint("n", i+1), "--dns-name="+actsDomain, "--dns-server="+d.Addr, "--dns-key="+d.Key)
			}
			if err := c.Up(ctx, ""); err != nil {
				t.Fatal(err)
			}
			waitForDNS(t, ctx, d, "a new cluster", c.Nodes...)
			if !failover { // without the key nobody can change it
				if err := os.Remove(d.Key); err != nil {
					t.Fatal(err)
				}
			}
			r.loseMachine(0, c.Nodes[0])
			if testing.Verbose() {
				r.logClientWaits(all, map[bool]string{true: "--dns-name", false: "three addresses"}[failover])
			}
			if failover {
				waitForDNS(t, ctx, d, "a machine is lost", c.Nodes[1:]...)
				r.checkServed(all)
			}
		})
	}
}

// TestElasticIPMovesOffLostMachine: the Elastic IP of a machine that is lost, the leader here, goes to the one
// that has none, and clients are served there.
func TestElasticIPMovesOffLostMachine(t *testing.T) {
	runParallelIdle(t)
	r, d, a := newCloudNetwork(t), local.NewDNS(t), newFakeAWS(t)
	r.useDNS(d)
	all := clientCommands(t)
	a.ec2.Moved = r.mapPublicIP
	bucket, err := url.Parse(a.bucket)
	if err != nil {
		t.Fatal(err)
	}
	for _, public := range []string{public1, public2} {
		a.ec2.Allocate(public, "orch-moves="+bucket.Host)
	}
	var machines []*awsInstance
	for i, s := range r.machines {
		m := a.launch(privateIP(i))
		m.Wrapper = []string{"ip", "netns", "exec", s.ns}
		m.ExtraArgs = append(m.ExtraArgs, "--metrics-addr=127.0.0.1:7483", "--engine=process")
		s.forward(a.ec2Addr, a.ec2Addr)
		store := strings.TrimPrefix(bucket.Query().Get("endpoint"), "http://")
		s.forward(store, store)
		a.ec2.Attach(local.Interface{ID: fmt.Sprint("eni-", i), Instance: m.ID, Primary: privateIP(i), Second: secondaryIP(i)})
		machines = append(machines, m)
	}
	a.boot(machines...)
	a.waitForCluster(60*time.Second, machines...)
	name, err := dns.New(actsDomain, d.Addr, d.Key)
	if err == nil {
		_, err = name.Point(a.ctx, []string{public1, public2})
	}
	if err != nil {
		t.Fatal(err)
	}
	waitForAddresses := func(what string, not *awsInstance) {
		t.Helper()
		began := time.Now()
		err := testcluster.Poll(stepContext(t, a.ctx, 30*time.Second), 20*time.Millisecond, func() error {
			one, two := a.ec2.At(public1), a.ec2.At(public2)
			if one == "" || two == "" || one == two || not != nil && (one == not.ID || two == not.ID) {
				return fmt.Errorf("%s is at %q, %s at %q", public1, one, public2, two)
			}
			return nil
		})
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
		t.Logf("%s: the addresses are where they shall be after %s", what, time.Since(began).Round(10*time.Millisecond))
	}
	waitForAddresses("a new cluster", nil)

	at := slices.IndexFunc(machines, func(m *awsInstance) bool { return m.ID == a.ec2.At(public1) })
	lost := machines[at]
	r.loseMachine(at, lost.Node)
	go lost.stop()
	if testing.Verbose() {
		r.logClientWaits(all, "addresses that move")
	}
	waitForAddresses("a machine is lost", lost)
	r.checkServed(all)
}

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// fakeAWS provides a real S3 server and a fake EC2 that reports terminated instances. The machines'
// environment points at nothing outside the test.
type fakeAWS struct {
	*cluster
	bucket       string
	bucketDir    string // local directory of the bucket
	env          []string
	ec2          testutil.EC2
	ec2Addr      string
	orchaws      string // built with the race detector
	lastInstance int    // number of the most recent instance
}

// awsInstance is a machine that runs orchd and orchaws.
type awsInstance struct {
	*testcluster.Node
	aws  *fakeAWS
	stop func()
}

func newFakeAWS(t *testing.T) *fakeAWS {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	t.Cleanup(cancel)
	a := &fakeAWS{}
	a.bucket, a.bucketDir = testutil.S3(t)
	ec2 := httptest.NewServer(&a.ec2)
	t.Cleanup(ec2.Close)
	a.ec2Addr = ec2.Listener.Addr().String()
	a.env = append(os.Environ(), "AWS_ENDPOINT_URL_EC2="+ec2.URL, "AWS_ENDPOINT_URL=http://"+testutil.ReserveAddr()) // a closed port
	a.cluster = newCluster(t, ctx, testcluster.New(binariesFor(t), testutil.TempDir(t), 0))
	cleanUpCluster(t, a.cluster)
	requireCompiler(t)
	a.orchaws = buildOnce(t, "orchaws", func() (string, error) {
		binary := filepath.Join(binaries.Dir, "orchaws")
		return binary, runBuild("../../..", "env", "CGO_ENABLED=1", "go", "build", "-race", "-o", binary, "./cmd/orchaws")
	})
	return a
}

// launch configures a new machine without starting it. It takes an address because the module
// reuses the addresses of replaced machines.
func (a *fakeAWS) launch(ip string) *awsInstance {
	a.lastInstance++
	n := testcluster.AddNode(a.Cluster, fmt.Sprintf("i-%017x", a.lastInstance), ip)
	n.Dir = filepath.Join(a.cluster.Dir, fmt.Sprint(a.lastInstance)) // keeps the socket path short
	n.Socket = filepath.Join(n.Dir, "s")
	n.ExtraArgs = []string{"--profile=cloud", "--snapshot-every=10s", "--snapshot-to=" + a.bucket + "&prefix=snapshots/"}
	return &awsInstance{Node: n, aws: a, stop: func() {}}
}

// command returns an orchaws command for this machine, with the fake systemctl in PATH.
func (i *awsInstance) command(args ...string) *exec.Cmd {
	argv := slices.Concat(i.Wrapper, []string{i.aws.orchaws}, args, []string{
		"--notices=" + i.aws.bucket + "&prefix=notices/", "--snapshots=" + i.aws.bucket + "&prefix=snapshots/",
		"--socket=" + i.Socket, "--data-dir=" + filepath.Join(i.Dir, "data"), "--patience=40s",
		"--acts=" + filepath.Join(binaries.Dir, "context"),
	})
	cmd := exec.CommandContext(i.aws.ctx, argv[0], argv[1:]...)
	cmd.Env = append(slices.Clone(i.aws.env), "MACHINE="+i.Dir, "PATH="+i.Dir+":"+binaries.Dir+":"+os.Getenv("PATH"))
	return cmd
}

// fakeSystemctl passes its verb to the test and waits until the test has handled it.
const fakeSystemctl = `#!/bin/sh
echo "$1" >"$MACHINE/request.new" && mv "$MACHINE/request.new" "$MACHINE/request"
while [ -e "$MACHINE/request" ]; do sleep 0.05; done
`

// startOrchaws starts orchaws and handles its systemctl calls.
func (i *awsInstance) startOrchaws() {
	t := i.aws.t
	t.Helper()
	log, err := os.OpenFile(filepath.Join(i.Dir, "orchaws.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	err = errors.Join(err, os.WriteFile(filepath.Join(i.Dir, "systemctl"), []byte(fakeSystemctl), 0o700))
	if err != nil {
		t.Fatal(err)
	}
	cmd := i.command()
	cmd.Stdout, cmd.Stderr = log, log
	wait, err := testutil.Start(cmd)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(i.aws.ctx)
	var wg sync.WaitGroup
	wg.Go(func() { i.handleSystemctl(ctx) })
	i.stop = sync.OnceFunc(func() {
		cancel()
		cmd.Process.Signal(syscall.SIGTERM)
		wait()
		wg.Wait()
		log.Close()
	})
	t.Cleanup(func() {
		i.stop()
		if b, err := os.ReadFile(log.Name()); t.Failed() || strings.Contains(string(b), "DATA RACE") {
			t.Errorf("orchaws of %s, %v:\n%s", i.ID, err, b)
		}
	})
}

func (i *awsInstance) handleSystemctl(ctx context.Context) {
	requestFile := filepath.Join(i.Dir, "request")
	testcluster.Poll(ctx, 50*time.Millisecond, func() error {
		b, err := os.ReadFile(requestFile)
		if err != nil {
			return err
		}
		if strings.TrimSpace(string(b)) == "stop" {
			err = i.Stop(20 * time.Second)
		} else {
			err = i.Start(ctx)
		}
		if err != nil {
			i.aws.t.Errorf("systemctl %s: %v", b, err)
		}
		os.Remove(requestFile)
		return errors.New("keep polling")
	})
}

// uploadService provides a service's spec and its image's build context, as deploy/aws does.
func (a *fakeAWS) uploadService(yaml string) {
	a.t.Helper()
	dockerfile, err := os.ReadFile("../../../deploy/Dockerfile.acts")
	buildDir, notices := filepath.Join(binaries.Dir, "context"), filepath.Join(a.bucketDir, "notices")
	err = errors.Join(err, os.MkdirAll(buildDir, 0o755), os.MkdirAll(notices, 0o755),
		os.WriteFile(filepath.Join(buildDir, "Dockerfile"), dockerfile, 0o600),
		os.WriteFile(filepath.Join(notices, "acts.yaml"), []byte(strings.ReplaceAll(yaml, "IMAGE", binaries.Image)), 0o600))
	if err != nil {
		a.t.Fatal(err)
	}
}

// boot starts machines concurrently and fails the test if one does not start.
func (a *fakeAWS) boot(machines ...*awsInstance) {
	a.t.Helper()
	var all sync.WaitGroup
	for _, i := range machines {
		all.Go(func() {
			if err := i.Start(a.ctx); err != nil {
				a.t.Error(err)
			}
		})
	}
	all.Wait()
	if a.t.Failed() {
		a.t.FailNow()
	}
	for _, i := range machines {
		i.startOrchaws()
	}
}

// terminate permanently stops machines and their containers.
func (a *fakeAWS) terminate(machines ...*awsInstance) {
	a.t.Helper()
	for _, i := range machines {
		i.stop()
		i.Kill()
		a.ec2.Terminate(i.ID)
		if binaries.Engine != "docker" {
			continue
		}
		ids, err := testcluster.Docker(a.ctx, "ps", "-aq", "--filter", "label=orch.node="+i.ID)
		if err == nil && ids != "" {
			_, err = testcluster.Docker(a.ctx, append([]string{"rm", "-f"}, strings.Fields(ids)...)...)
		}
		if err != nil {
			a.t.Error(err)
		}
	}
}

// waitForCluster waits until the machines are the voters of one cluster with no other nodes, and
// returns the cluster ID.
func (a *fakeAWS) waitForCluster(limit time.Duration, machines ...*awsInstance) string {
	a.t.Helper()
	began, id := time.Now(), ""
	var want []string
	for _, i := range machines {
		want = append(want, i.ID)
	}
	slices.Sort(want)
	err := testcluster.Poll(stepContext(a.t, a.ctx, limit), 200*time.Millisecond, func() error {
		for _, i := range machines {
			s, err := i.Status(a.ctx)
			if err != nil {
				return err
			}
			out, err := i.Ctl(a.ctx, "nodes", "-o", "json")
			var nodes []struct{ ID, Role, Status string }
			if err = errors.Join(err, json.Unmarshal([]byte(out), &nodes)); err != nil {
				return err
			}
			var voters []string
			for _, n := range nodes {
				if n.Role != "nonvoter" && n.Status == "alive" {
					voters = append(voters, n.ID)
				}
			}
			slices.Sort(voters)
			if i == machines[0] {
				id = s.ClusterID
			}
			if s.ClusterID == "" || s.ClusterID != id || s.Leader == "" || len(nodes) != len(want) || !slices.Equal(voters, want) {
				return fmt.Errorf("%s is in cluster %q with leader %q and nodes %v", i.ID, s.ClusterID, s.Leader, nodes)
			}
		}
		return nil
	})
	if err != nil {
		a.t.Fatal(err)
	}
	a.t.Logf("one cluster of %d after %s", len(machines), time.Since(began).Round(100*time.Millisecond))
	return id
}

// The machines form one cluster automatically when all start at once, after all were stopped, and
// when one is replaced, and they run the service that the module uploaded. After all disks are
// lost, one command restores the services.
func TestAutoJoinAndRestoreOnAWS(t *testing.T) {
	runParallelIdle(t)
	a := newFakeAWS(t)
	at := testcluster.New(binariesFor(t), "", 3).Nodes // only for their addresses
	one, two, three := a.launch(at[0].IP), a.launch(at[1].IP), a.launch(at[2].IP)
	a.uploadService(withSecret(actsSpec(1, 1), secretValue))
	a.boot(one, two, three)
	id := a.waitForCluster(60*time.Second, one, two, three)

	// The cluster is final once all nodes have been members for --patience. Then acts is deployed
	// automatically.
	if _, err := one.WaitHealthy(stepContext(t, a.ctx, 120*time.Second), 1); err != nil {
		t.Fatal(err)
	}
	for _, i := range []*awsInstance{one, two, three} {
		i.stop()
		if err := i.Stop(20 * time.Second); err != nil {
			t.Error(err)
		}
	}
	a.boot(three, one, two)
	if again := a.waitForCluster(60*time.Second, one, two, three); again != id {
		t.Errorf("cluster ID changed from %s to %s after a restart", id, again)
	}

	a.terminate(three)
	four := a.launch(three.IP)
	if err := four.Start(a.ctx); err != nil {
		t.Fatal(err)
	}
	if out, err := four.Ctl(a.ctx, "init"); err != nil { // an operator's mistake
		t.Fatal(out)
	}
	four.startOrchaws()
	if again := a.waitForCluster(120*time.Second, one, two, four); again != id {
		t.Errorf("cluster ID changed from %s to %s after a machine was replaced", id, again)
	}

	a.terminate(one, two, four)
	five, six, seven := a.launch(one.IP), a.launch(two.IP), a.launch(three.IP)
	a.boot(five, six, seven)
	out, err := six.command("restore", "--yes").CombinedOutput()
	if err != nil || !strings.Contains(string(out), "1 service restored") || strings.Contains(string(out), secretValue) {
		t.Fatalf("%v\n%s", err, out)
	}
	if again := a.waitForCluster(60*time.Second, five, six, seven); again == id {
		t.Errorf("cluster ID is still %s after all disks were lost", id)
	}
	// The volume was lost with the disks and must not be recreated empty automatically.
	if err := testcluster.Poll(stepContext(t, a.ctx, 30*time.Second), 100*time.Millisecond, func() error {
		out, err := five.Ctl(a.ctx, "status")
		if err == nil && !strings.Contains(out, "no node has the data of volume acts") {
			err = fmt.Errorf("status does not report the missing volume:\n%s", out)
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	if _, err := five.Ctl(a.ctx, "volume", "move", "acts", five.ID, "--abandon-data", "--yes"); err != nil {
		t.Fatal(err)
	}
	rows, err := five.WaitHealthy(stepContext(t, a.ctx, 60*time.Second), 1)
	if err != nil {
		t.Fatal(err)
	}
	checkEnv(t, a.ctx, rows[0], "ACTS_X="+secretValue)
	if out, err = six.command("restore", "--yes").CombinedOutput(); err != nil || !strings.Contains(string(out), "0 services restored") {
		t.Errorf("second restore: %v\n%s", err, out)
	}
}

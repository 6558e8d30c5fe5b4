// Package machines runs containers that simulate the machines of deploy/aws. Each has systemd,
// cloud-init and its own Docker Engine, and boots with the module's user data, which installs the
// package. What it writes is on loop file systems, so that a power cut can drop unsynced writes.
// Two more containers simulate AWS and a client.
//
// A lab has its own network without internet access. All its resources are labeled with its name,
// so Down can remove them even after their creator has died. Methods block until they are done or
// ctx is canceled. Most tests use scripts/testkit/testcluster instead, which runs nodes as plain processes.
package machines

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"orch/scripts/testkit/testcluster"
)

// Lab is a network of machines.
type Lab struct {
	Name     string
	Machines []*Machine
	Client   string // name of the client's container

	image, userData string
	net             netip.Prefix
	env             map[string]string
	launched        int // number of machines launched so far
}

// ErrExists means that a lab with this name, or part of one, still exists.
var ErrExists = errors.New("lab already exists")

// labLabel is the Docker label on all resources of a lab. Its value is the lab's name.
const labLabel = "orch.lab"

// Host numbers in the lab's network. Number 1 is the Docker host.
const (
	cloudHost     = 2
	clientHost    = 3
	firstNodeHost = 11
)

// addr returns the address for a host number in the lab's network.
func (l *Lab) addr(hostNumber int) string {
	a := l.net.Addr().As4()
	a[3] = byte(hostNumber)
	return netip.AddrFrom4(a).String()
}

// Up creates a lab with n machines from the source tree at root and the package file deb. It does
// not wait for them to boot. On failure it removes what it has created.
func Up(ctx context.Context, name, root, deb string, n int) (l *Lab, err error) {
	l = &Lab{Name: name, Client: name + "-client"}
	if existing, err := testcluster.Docker(ctx, "ps", "-aq", "--filter", "label="+labLabel+"="+name); err != nil || existing != "" {
		return nil, errors.Join(err, ErrExists)
	}
	if l.image, err = ensureImage(ctx, root); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, Down(context.WithoutCancel(ctx), name))
		}
	}()
	if err := l.createNetwork(ctx); err != nil {
		return nil, err
	}
	if err := l.startCloud(ctx, root, deb, n); err != nil {
		return nil, err
	}
	if err := l.startClient(ctx); err != nil {
		return nil, err
	}
	for range n {
		if _, err := l.Launch(ctx, firstNodeHost+len(l.Machines)); err != nil {
			return nil, err
		}
	}
	return l, nil
}

// startClient starts the client, which queries the lab's DNS server directly, as the machines do. Since the fix of
// CVE-2024-29018, Docker's embedded resolver may forward no query from an internal network, even to a server in it.
func (l *Lab) startClient(ctx context.Context) error {
	script := "echo nameserver " + l.addr(cloudHost) + " >/etc/resolv.conf && exec sleep infinity"
	return l.startContainer(ctx, l.Client, clientHost, nil, []string{"--init"}, "sh", "-c", script)
}

// createNetwork creates a Docker network on a subnet that is unused on this machine.
func (l *Lab) createNetwork(ctx context.Context) error {
	taken, err := net.InterfaceAddrs()
	if err != nil {
		return err
	}
next:
	for i := range 256 {
		l.net = netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 77, byte(i), 0}), 24)
		for _, a := range taken {
			if p, err := netip.ParsePrefix(a.String()); err == nil && p.Overlaps(l.net) {
				continue next
			}
		}
		// Another process may take the subnet concurrently. Docker has no error type for that, so
		// match the text.
		_, err = testcluster.Docker(ctx, "network", "create", "--internal", "--subnet", l.net.String(), "--label",
			labLabel+"="+l.Name, l.Name)
		if err == nil || !strings.Contains(err.Error(), "overlap") {
			return err
		}
	}
	return errors.Join(errors.New("no network of 10.77.0.0/16 is free"), err)
}

// startContainer creates a container from the machine image in the lab's network, copies files into
// it, and starts it.
func (l *Lab) startContainer(ctx context.Context, name string, hostNumber int, files []containerFile, options []string, command ...string) error {
	args := []string{"create", "--name", name, "--label", labLabel + "=" + l.Name, "--network", l.Name, "--ip", l.addr(hostNumber),
		"--dns", l.addr(cloudHost)} // otherwise Docker queries the host's DNS servers
	for name, value := range l.env {
		args = append(args, "--env", name+"="+value)
	}
	args = append(append(append(args, options...), l.image), command...)
	if _, err := testcluster.Docker(ctx, args...); err != nil {
		return err
	}
	if err := copyFiles(ctx, name, files); err != nil {
		return err
	}
	_, err := testcluster.Docker(ctx, "start", name)
	return err
}

// Down removes all resources of a lab, which another process may have created.
func Down(ctx context.Context, name string) error {
	var errs []error
	for _, kind := range []struct{ list, remove []string }{
		{[]string{"ps", "-aq"}, []string{"rm", "-fv"}},
		{[]string{"network", "ls", "-q"}, []string{"network", "rm"}},
	} {
		ids, err := testcluster.Docker(ctx, append(kind.list, "--filter", "label="+labLabel+"="+name)...)
		if err == nil && ids != "" {
			_, err = testcluster.Docker(ctx, append(kind.remove, strings.Fields(ids)...)...)
		}
		errs = append(errs, err)
	}
	return errors.Join(append(errs, waitForDetach(ctx, name))...)
}

// reportTerminated tells the fake EC2 that an instance was terminated.
func (l *Lab) reportTerminated(ctx context.Context, instance string) error {
	requestURL := l.env["AWS_ENDPOINT_URL_EC2"] + "/?" + url.Values{"Action": {"TerminateInstances"}, "InstanceId.1": {instance}}.Encode()
	return get(ctx, requestURL)
}

var client = &http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}} // ignores proxy variables, because the lab is local

func get(ctx context.Context, url string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", url, resp.Status)
	}
	return nil
}

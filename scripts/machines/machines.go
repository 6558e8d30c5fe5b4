// Package machines makes machines as deploy/aws does, as containers: each with systemd,
// cloud-init and a Docker Engine of its own, booted with the module's user data, which installs
// the package. Beside them are a machine that is AWS to them, and one of a client.
//
// All of it is in one network of its own without a way out, and has the lab's name as a label:
// Down finds it by that, also after whoever made it has died. Methods block until what they
// name is done, or ctx ends. Nodes that are plain processes, for most tests, are in scripts/testcluster.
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

	"orch/scripts/testcluster"
)

// Lab is a network with machines in it.
type Lab struct {
	Name     string
	Machines []*Machine
	Client   string // name of the client's container

	image, userData string
	net             netip.Prefix
	env             map[string]string
	launched        int // machines, ever
}

// ErrExists says that a lab of this name, or a part of one, has not been removed.
var ErrExists = errors.New("it is there already")

// labLabel is what everything of a lab has, with its name.
const labLabel = "orch.lab"

// Places in the network of what is no node. The first one is the host's.
const (
	cloudHost     = 2
	clientHost    = 3
	firstNodeHost = 11
)

// addr is the address of a place in the network.
func (l *Lab) addr(hostNumber int) string {
	a := l.net.Addr().As4()
	a[3] = byte(hostNumber)
	return netip.AddrFrom4(a).String()
}

// Up makes a lab with n machines, of the source at root and the package in the file deb, and
// waits for none of them to have booted. What it made is gone again if it fails.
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
	if err := l.startContainer(ctx, l.Client, clientHost, nil, []string{"--init"}, "sleep", "infinity"); err != nil {
		return nil, err
	}
	for range n {
		if _, err := l.Launch(ctx, firstNodeHost+len(l.Machines)); err != nil {
			return nil, err
		}
	}
	return l, nil
}

// createNetwork makes one that nothing else here has.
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
		// Another one may take it at this moment; Docker does not tell that from other faults.
		_, err = testcluster.Docker(ctx, "network", "create", "--internal", "--subnet", l.net.String(), "--label", labLabel+"="+l.Name, l.Name)
		if err == nil || !strings.Contains(err.Error(), "overlap") {
			return err
		}
	}
	return errors.Join(errors.New("no network of 10.77.0.0/16 is free"), err)
}

// startContainer starts a container of the machines' image in the network, with files put into it before.
func (l *Lab) startContainer(ctx context.Context, name string, hostNumber int, files []containerFile, options []string, command ...string) error {
	args := []string{"create", "--name", name, "--label", labLabel + "=" + l.Name, "--network", l.Name, "--ip", l.addr(hostNumber),
		"--dns", l.addr(cloudHost)} // else Docker asks the name servers of the host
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

// Down removes all of a lab, whoever made it.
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
	return errors.Join(errs...)
}

// reportTerminated tells EC2 of a machine that is gone for good.
func (l *Lab) reportTerminated(ctx context.Context, instance string) error {
	requestURL := l.env["AWS_ENDPOINT_URL_EC2"] + "/?" + url.Values{"Action": {"TerminateInstances"}, "InstanceId.1": {instance}}.Encode()
	return get(ctx, requestURL)
}

var client = &http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}} // no proxy of the environment: it is next door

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

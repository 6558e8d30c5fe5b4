package machines

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/scripts/testcluster"
)

// Machine is one that user data has made a node.
type Machine struct {
	Name     string // of its container
	Instance string // and so of its node
	IP       string

	hostNumber int
	lab        *Lab
}

// dockerOptions are what a container needs to be a machine. It gets no more: some engines refuse
// --privileged.
var dockerOptions = []string{
	"--cap-add", "SYS_ADMIN", "--cap-add", "NET_ADMIN", "--device", "/dev/fuse", "--cgroupns", "private",
	"--security-opt", "seccomp=unconfined", "--security-opt", "apparmor=unconfined", "--security-opt", "systempaths=unconfined",
	"--tmpfs", "/run:exec,mode=755", "--tmpfs", "/run/lock", "--tmpfs", "/tmp:exec", "--volume", "/var/lib/docker",
	"--memory", "1g", "--pids-limit", "4000", "--stop-signal", "SIGRTMIN+3", "--env", "container=docker",
}

// Launch boots a new machine at a place in the network, which nobody has now.
func (l *Lab) Launch(ctx context.Context, hostNumber int) (*Machine, error) {
	l.launched++
	m := l.newMachine(l.launched, hostNumber, l.addr(hostNumber))
	host := "ip-" + strings.ReplaceAll(m.IP, ".", "-")
	seed := "var/lib/cloud/seed/nocloud/"
	args := slices.Concat(dockerOptions, []string{"--hostname", host, "--env", "GATEWAY=" + l.addr(cloudHost)})
	err := l.startContainer(ctx, m.Name, hostNumber, []containerFile{
		{seed + "meta-data", fmt.Appendf(nil, "instance-id: %s\nlocal-hostname: %s\n", m.Instance, host)},
		{seed + "user-data", []byte(l.userData)},
	}, args)
	l.Machines = append(l.Machines, m)
	return m, err
}

// newMachine is the n-th that the lab has made.
func (l *Lab) newMachine(n, hostNumber int, ip string) *Machine {
	return &Machine{Name: fmt.Sprintf("%s-n%d", l.Name, n), Instance: fmt.Sprintf("i-%017x", n), IP: ip, hostNumber: hostNumber, lab: l}
}

// Replace terminates a machine, with its disk, and launches another one at its address, as the
// module does.
func (l *Lab) Replace(ctx context.Context, m *Machine) (*Machine, error) {
	if err := m.Terminate(ctx); err != nil {
		return nil, err
	}
	return l.Launch(ctx, m.hostNumber)
}

// Terminate has a machine be gone for good, and EC2 know it.
func (m *Machine) Terminate(ctx context.Context) error {
	m.lab.Machines = slices.DeleteFunc(m.lab.Machines, func(x *Machine) bool { return x == m })
	_, err := testcluster.Docker(ctx, "rm", "-fv", m.Name)
	return errors.Join(err, m.lab.reportTerminated(ctx, m.Instance))
}

// Kill is a power cut: the disk stays.
func (m *Machine) Kill(ctx context.Context) error {
	_, err := testcluster.Docker(ctx, "kill", m.Name)
	return err
}

// Start boots one that was killed or has ended.
func (m *Machine) Start(ctx context.Context) error {
	_, err := testcluster.Docker(ctx, "start", m.Name)
	return err
}

// Reboot ends what runs on it in good order, and boots it.
func (m *Machine) Reboot(ctx context.Context) error {
	_, err := testcluster.Docker(ctx, "restart", "--time", "60", m.Name)
	return err
}

// Freeze has everything on the machine stand still until Thaw, which it does not notice.
func (m *Machine) Freeze(ctx context.Context) error {
	_, err := testcluster.Docker(ctx, "pause", m.Name)
	return err
}

// Thaw ends a Freeze.
func (m *Machine) Thaw(ctx context.Context) error {
	_, err := testcluster.Docker(ctx, "unpause", m.Name)
	return err
}

// Disconnect keeps everything from the machine and on it, but for what is within. Mend ends that.
func (m *Machine) Disconnect(ctx context.Context) error {
	_, err := m.Exec(ctx, "iptables -t raw -I PREROUTING -i eth0 -j DROP && iptables -t mangle -I POSTROUTING -o eth0 -j DROP")
	return err
}

// Reconnect ends one Cut.
func (m *Machine) Reconnect(ctx context.Context) error {
	_, err := m.Exec(ctx, "iptables -t raw -D PREROUTING -i eth0 -j DROP && iptables -t mangle -D POSTROUTING -o eth0 -j DROP")
	return err
}

// Others are the other machines.
func (m *Machine) Others() []*Machine {
	return slices.DeleteFunc(slices.Clone(m.lab.Machines), func(o *Machine) bool { return o == m })
}

// Client is the container of the machine's client.
func (m *Machine) Client() string { return m.lab.Client }

// Peers are the addresses of the other machines.
func (m *Machine) Peers() (all []string) {
	for _, o := range m.Others() {
		all = append(all, o.IP)
	}
	return all
}

// Exec runs a line of shell on the machine, as root, and returns what it says.
func (m *Machine) Exec(ctx context.Context, command string) (string, error) {
	return testcluster.Docker(ctx, "exec", m.Name, "bash", "-c", command)
}

// Log is what somebody looks at who wonders about the machine.
func (m *Machine) Log(ctx context.Context) string {
	out, err := m.Exec(ctx, "tail -n 30 /var/log/cloud-init-output.log; systemctl --no-pager --failed; journalctl --no-pager -n 40 -u orchd -u orchaws -u 'orchd-volumes*'")
	if err != nil {
		return err.Error()
	}
	return out
}

// WaitForCluster waits until the machines are the voters of one cluster and no other node is in it.
func (l *Lab) WaitForCluster(ctx context.Context) error {
	var want []string
	for _, m := range l.Machines {
		want = append(want, m.Instance)
	}
	slices.Sort(want)
	return testcluster.Poll(ctx, time.Second, func() error {
		for _, m := range l.Machines {
			out, err := m.Exec(ctx, "orchctl nodes -o json")
			if err != nil {
				return err
			}
			var nodes []struct{ ID, Role, Status string }
			if err := json.Unmarshal([]byte(out), &nodes); err != nil {
				return err
			}
			var voters []string
			for _, n := range nodes {
				if n.Role != "nonvoter" && n.Status == "alive" {
					voters = append(voters, n.ID)
				}
			}
			slices.Sort(voters)
			if len(nodes) != len(want) || !slices.Equal(voters, want) {
				return fmt.Errorf("%s knows of %v", m.Name, nodes)
			}
		}
		return nil
	})
}

// WaitForService waits until the photo service answers the client: through every machine, and by its
// name alone.
func (l *Lab) WaitForService(ctx context.Context) error {
	targets := []string{""}
	for _, m := range l.Machines {
		targets = append(targets, m.IP)
	}
	for _, ip := range targets {
		if err := testcluster.Poll(ctx, 500*time.Millisecond, func() error {
			_, err := testcluster.Docker(ctx, "exec", l.Client, "curl", "-fsS", "-m", "5", "-o", "/dev/null", "--connect-to", "::"+ip+":", "http://"+Domain+"/")
			return err
		}); err != nil {
			return err
		}
	}
	return nil
}

package machines

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/scripts/testkit/testcluster"
)

// Machine is a simulated EC2 instance whose user data makes it a node.
type Machine struct {
	Name     string // container name
	Instance string // instance ID, which is also the node ID
	IP       string
	Disks    Disks

	hostNumber int
	lab        *Lab
}

// dockerOptions are the minimum that a container needs to act as a machine. Some engines reject
// --privileged.
var dockerOptions = []string{
	"--cap-add", "SYS_ADMIN", "--cap-add", "NET_ADMIN", "--device", "/dev/fuse", "--cgroupns", "private",
	"--device", "/dev/net/tun", // for wireguard-go
	"--cap-add", "SYS_PTRACE", // for docker exec in a container of another user
	"--security-opt", "seccomp=unconfined", "--security-opt", "apparmor=unconfined", "--security-opt", "systempaths=unconfined",
	"--tmpfs", "/run:exec,mode=755", "--tmpfs", "/run/lock", "--tmpfs", "/tmp:exec",
	"--memory", "1g", "--pids-limit", "4000", "--stop-signal", "SIGRTMIN+3", "--env", "container=docker",
}

// resticCredentials are those of the machines' role in cloud/metadata.go. restic cannot be pointed
// to the lab's metadata service, so it gets them in variables that only it reads, and reads first.
const resticCredentials = "[Manager]\nDefaultEnvironment=MINIO_ACCESS_KEY=ASIALAB MINIO_SECRET_KEY=a-secret-of-the-lab\n"

// Launch boots a new machine with the given host number, which must be unused in the lab's network.
func (l *Lab) Launch(ctx context.Context, hostNumber int) (*Machine, error) {
	l.launched++
	m := l.newMachine(l.launched, hostNumber, l.addr(hostNumber))
	host := "ip-" + strings.ReplaceAll(m.IP, ".", "-")
	seed := "var/lib/cloud/seed/nocloud/"
	args := slices.Concat(dockerOptions, []string{"--hostname", host, "--env", "GATEWAY=" + l.addr(cloudHost)})
	err := m.create(ctx, []containerFile{
		{seed + "meta-data", fmt.Appendf(nil, "instance-id: %s\nlocal-hostname: %s\n", m.Instance, host)},
		{seed + "user-data", []byte(l.userData)},
		{"etc/systemd/system.conf.d/restic.conf", []byte(resticCredentials)},
	}, args)
	l.Machines = append(l.Machines, m)
	return m, err
}

// newMachine describes the n-th machine that the lab has launched.
func (l *Lab) newMachine(n, hostNumber int, ip string) *Machine {
	return &Machine{
		Name: fmt.Sprintf("%s-n%d", l.Name, n), Instance: fmt.Sprintf("i-%017x", n), IP: ip,
		Disks: diskLayouts[(n-1)%len(diskLayouts)], hostNumber: hostNumber, lab: l,
	}
}

// Replace terminates a machine, including its disk, and launches a new one at the same address, as
// the module does.
func (l *Lab) Replace(ctx context.Context, m *Machine) (*Machine, error) {
	if err := m.Terminate(ctx); err != nil {
		return nil, err
	}
	return l.Launch(ctx, m.hostNumber)
}

// Terminate removes a machine permanently and reports that to EC2.
func (m *Machine) Terminate(ctx context.Context) error {
	m.lab.Machines = slices.DeleteFunc(m.lab.Machines, func(x *Machine) bool { return x == m })
	_, err := testcluster.Docker(ctx, "rm", "-fv", m.Name)
	return errors.Join(err, m.lab.reportTerminated(ctx, m.Instance))
}

// Start boots a machine that was killed or has shut down.
func (m *Machine) Start(ctx context.Context) error {
	if _, err := testcluster.Docker(ctx, "start", m.Name); err != nil {
		return err
	}
	return m.waitForDisks(ctx)
}

// Reboot shuts the machine down gracefully and boots it again.
func (m *Machine) Reboot(ctx context.Context) error {
	if _, err := testcluster.Docker(ctx, "restart", "--time", "60", m.Name); err != nil {
		return err
	}
	return m.waitForDisks(ctx)
}

// Freeze suspends all processes on the machine until Thaw. They are not notified.
func (m *Machine) Freeze(ctx context.Context) error {
	_, err := testcluster.Docker(ctx, "pause", m.Name)
	return err
}

// Thaw resumes a frozen machine.
func (m *Machine) Thaw(ctx context.Context) error {
	_, err := testcluster.Docker(ctx, "unpause", m.Name)
	return err
}

// Disconnect drops all traffic to and from the machine until Reconnect. Traffic within the machine
// is unaffected.
func (m *Machine) Disconnect(ctx context.Context) error {
	_, err := m.Exec(ctx, "iptables -t raw -I PREROUTING -i eth0 -j DROP && iptables -t mangle -I POSTROUTING -o eth0 -j DROP")
	return err
}

// Reconnect undoes one call of Disconnect.
func (m *Machine) Reconnect(ctx context.Context) error {
	_, err := m.Exec(ctx, "iptables -t raw -D PREROUTING -i eth0 -j DROP && iptables -t mangle -D POSTROUTING -o eth0 -j DROP")
	return err
}

// Others returns the other machines of the lab.
func (m *Machine) Others() []*Machine {
	return slices.DeleteFunc(slices.Clone(m.lab.Machines), func(o *Machine) bool { return o == m })
}

// Client returns the name of the lab's client container.
func (m *Machine) Client() string { return m.lab.Client }

// Peers returns the addresses of the other machines.
func (m *Machine) Peers() (all []string) {
	for _, o := range m.Others() {
		all = append(all, o.IP)
	}
	return all
}

// Exec runs a shell command on the machine as root and returns its output.
func (m *Machine) Exec(ctx context.Context, command string) (string, error) {
	return testcluster.Docker(ctx, "exec", m.Name, "bash", "-c", command)
}

// Log returns the machine's recent logs and failed units, for debugging.
func (m *Machine) Log(ctx context.Context) string {
	out, err := m.Exec(ctx, "tail -n 30 /var/log/cloud-init-output.log; systemctl --no-pager --failed; journalctl --no-pager -n 40 -u orchd -u orchaws -u 'orchd-volumes*' -u 'orchd-restore*'")
	if err != nil {
		return err.Error()
	}
	return out
}

// WaitForCluster waits until the machines are the voters of one cluster that has no other nodes.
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
				return fmt.Errorf("%s lists the nodes %v", m.Name, nodes)
			}
		}
		return nil
	})
}

// WaitForService waits until the client can reach the photo service by its domain name and through
// every machine.
func (l *Lab) WaitForService(ctx context.Context) error {
	targets := []string{""}
	for _, m := range l.Machines {
		targets = append(targets, m.IP)
	}
	for _, ip := range targets {
		if err := testcluster.Poll(ctx, 500*time.Millisecond, func() error {
			_, err := testcluster.Docker(ctx, "exec", l.Client, "curl", "-fsS", "-m", "5", "-o", "/dev/null", "--connect-to", "::"+ip+":",
				"http://"+Domain+"/")
			return err
		}); err != nil {
			return err
		}
	}
	return nil
}

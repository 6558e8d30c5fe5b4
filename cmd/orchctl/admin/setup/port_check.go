package setup

import (
	"bufio"
	"cmp"
	"context"
	_ "embed"
	"io"
	"slices"
	"strings"
	"sync"

	"orch/cmd/orchctl/cli/ssh"
)

var (
	//go:embed listen.sh
	listenScript string
	//go:embed probe.sh
	probeScript string
)

const (
	apiPort = ":7480"
	// containerPort stands for the range from 8000 to 8999.
	containerPort = "8999/tcp"
)

// clusterPorts returns the ports that must be open between nodes.
func clusterPorts(wireGuard bool) []string {
	ports := []string{"7480/tcp", "7481/tcp", "7482/tcp", "7482/udp"}
	if wireGuard {
		return append(ports, "7484/udp")
	}
	return append(ports, containerPort)
}

// portsToTest returns the ports that can be tested, and those of them that need a listener. A UDP
// port in use gives no sign of a datagram, and orchd closes its container ports to non-members.
func (m *machine) portsToTest(wireGuard bool) (test, listen []string) {
	for _, port := range clusterPorts(wireGuard) {
		_, used := m.portUser(port)
		isBusyUDP := used && strings.HasSuffix(port, "/udp")
		closedByOrchd := port == containerPort && m.installed != ""
		if isBusyUDP || closedByOrchd {
			continue
		}
		test = append(test, port)
		if !used {
			listen = append(listen, port)
		}
	}
	return test, listen
}

// probeName is an argument for probe.sh.
func probeName(from, to *machine, port string) string {
	number, protocol, _ := strings.Cut(port, "/")
	return from.peerIP() + ">" + protocol + "/" + to.peerIP() + "/" + number
}

// listen opens ports on the machine. stop closes them and returns the datagrams that arrived.
func (m *machine) listen(ctx context.Context, ports []string) (stop func() []byte, err error) {
	cmd, script := m.command(ctx, listenScript, append([]string{m.bindIP()}, ports...)...)
	var stderr ssh.Output
	cmd.Stderr = &stderr

	stdin, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}

	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}

	// Killing ssh does not end the output, because the shared connection holds the pipe too.
	context.AfterFunc(ctx, func() { stdout.Close() })
	io.Copy(stdin, script) // a failure also ends the output

	for lines := bufio.NewScanner(stdout); lines.Scan(); {
		if lines.Text() == "orch-setup-ready" {
			return func() []byte {
				var datagrams ssh.Output
				stdin.Close()
				io.Copy(&datagrams, stdout)
				cmd.Wait()
				return datagrams.Data
			}, nil
		}
	}

	stdin.Close()
	return nil, sshError(cmp.Or(cmd.Wait(), io.ErrUnexpectedEOF), &stderr)
}

// checkPorts tests the cluster's ports from every machine to every other.
func checkPorts(ctx context.Context, machines []*machine, wireGuard bool) {
	ports := map[*machine][]string{}
	var stops []func() []byte
	for _, m := range machines {
		test, listen := m.portsToTest(wireGuard)
		stop, err := m.listen(ctx, listen)
		if err != nil {
			m.report("cannot test its ports: %v", err)
			continue
		}
		ports[m], stops = test, append(stops, stop)
	}

	var mu sync.Mutex
	var passed []string
	forEach(machines, func(from *machine) error {
		var probes []string
		for to, list := range ports {
			for _, port := range list {
				probes = append(probes, probeName(from, to, port))
			}
		}

		out, err := from.run(ctx, nil, probeScript, probes...)
		if err != nil {
			from.report("cannot test the other machines' ports: %v", err)
		}

		mu.Lock()
		defer mu.Unlock()

		passed = append(passed, strings.Fields(string(out))...)
		return nil
	})

	for _, stop := range stops {
		passed = append(passed, strings.Fields(string(stop()))...)
	}

	for to, list := range ports {
		to.reportClosedPorts(machines, list, passed)
	}
}

func (m *machine) reportClosedPorts(machines []*machine, ports, passed []string) {
	for _, from := range machines {
		closed := slices.DeleteFunc(slices.Clone(ports), func(port string) bool { return slices.Contains(passed, probeName(from, m, port)) })
		if from == m || len(closed) == 0 {
			continue
		}
		advice := m.allowPeerAdvice(from.peerIP())
		if len(closed) == len(ports) {
			advice += ", or choose another address with --node-addr"
		}
		list := strings.Replace(strings.Join(closed, ", "), containerPort, "8000-"+containerPort, 1)
		m.report("%s cannot reach %s on %s: %s", from.target, m.peerIP(), list, advice)
	}
}

package setup

import (
	"context"
	"slices"
)

// isDockerWebPort reports whether Docker has a listener's port for a container, and the port is 80 or 443.
func (l listener) isDockerWebPort() bool {
	return l.isWebPort() && (l.process == "docker-proxy" || l.process == "dockerd")
}

func (l listener) isWebPort() bool { return l.port == "80/tcp" || l.port == "443/tcp" }

// chooseDeferral lets a Compose application keep its ports until 'orchctl apply --take-over'.
func (m *machine) chooseDeferral() {
	m.deferPorts = slices.ContainsFunc(m.listeners, func(l listener) bool {
		return l.isDockerWebPort() && m.isOnNodeAddress(l)
	})
	if m.deferPorts && !m.docker && !m.dockerSnap {
		m.report("Docker publishes port 80 or 443, but its docker command or /var/run/docker.sock is missing, " +
			"and setup will not install a second Docker: link the command into /usr/local/bin")
	}
}

func (m *machine) defersTo(l listener) bool { return m.deferPorts && l.isDockerWebPort() }

// configureDeferral tells a new node whether to leave ports 80 and 443 to Docker. It must precede the package,
// which starts orchd.
func (r *runner) configureDeferral(ctx context.Context, m *machine) error {
	const file = "/var/lib/orchd/defer-ports"
	switch {
	case m.deferPorts:
		return r.step(ctx, m, "leaving ports 80 and 443 to Docker, until you run 'orchctl apply --take-over' there", nil,
			"mkdir -p -m 700 /var/lib/orchd && : >"+file+" && sync --file-system "+file)
	case m.portsDeferred: // by an interrupted run
		return r.step(ctx, m, "taking ports 80 and 443, which Docker no longer publishes", nil, "rm "+file)
	}
	return nil
}

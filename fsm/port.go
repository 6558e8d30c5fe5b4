package fsm

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"orch/fsm/appspec"
)

const (
	httpsPort = 443
)

// PublishedPorts returns the ports on which the nodes listen for the service: its public_port and
// its ports, except those that an older service has.
func (s *State) PublishedPorts(sv Service) []appspec.PublishedPort {
	return slices.DeleteFunc(sv.Spec.AllPorts(), func(p appspec.PublishedPort) bool {
		return s.PortOwner(p.Public) != sv.Name
	})
}

// PortOwner returns the service that has a public port, or "". If a restore has left several that
// declare it, that is the oldest.
func (s *State) PortOwner(port int) string {
	if port == 0 {
		return ""
	}
	var owner *Service
	for i := range s.Services {
		sv := &s.Services[i]
		if sv.Removing || !sv.Spec.Publishes(port) {
			continue
		}
		if owner == nil || sv.createdAt() < owner.createdAt() {
			owner = sv
		}
	}
	if owner == nil {
		return ""
	}
	return owner.Name
}

// PortOwners returns the PortOwner of every published port.
func (s *State) PortOwners() map[int]string {
	owners, createdAt := map[int]string{}, map[int]int64{}
	for _, sv := range s.Services {
		for _, p := range sv.Spec.AllPorts() {
			if at, taken := createdAt[p.Public]; !sv.Removing && (!taken || sv.createdAt() < at) {
				owners[p.Public], createdAt[p.Public] = sv.Name, sv.createdAt()
			}
		}
	}
	return owners
}

// UnavailablePorts returns the ports that a new container cannot get, because a row has or awaits
// them, or a service publishes them.
func (s *State) UnavailablePorts() map[int]bool {
	ports := make(map[int]bool, len(s.Containers))
	for _, c := range s.Containers {
		ports[c.Port] = true
		if c.NextPort != 0 {
			ports[c.NextPort] = true
		}
	}
	for _, sv := range s.Services {
		for _, p := range sv.Spec.AllPorts() {
			ports[p.Public] = ports[p.Public] || !sv.Removing
		}
	}
	return ports
}

// ShadowedPort is a port that one service declares but another publishes.
type ShadowedPort struct {
	Port           int
	Service, Owner string
}

// ShadowedPorts lists the shadowed ports. They exist only after a restore.
func (s *State) ShadowedPorts() (out []ShadowedPort) {
	for _, sv := range s.Services {
		for _, p := range sv.Spec.AllPorts() {
			if owner := s.PortOwner(p.Public); owner != sv.Name && !sv.Removing {
				out = append(out, ShadowedPort{p.Public, sv.Name, owner})
			}
		}
	}
	return out
}

// checkPublishedPorts returns an error if spec publishes a port that it cannot have.
func (s *State) checkPublishedPorts(spec appspec.Spec) error {
	for _, p := range spec.AllPorts() {
		if err := s.checkPortClaim(spec, p.Public); err != nil {
			return err
		}
	}
	return nil
}

// checkPortClaim returns an error if a port belongs to another service or to the nodes. A service
// keeps a port that it has, whatever has been configured since.
func (s *State) checkPortClaim(spec appspec.Spec, port int) error {
	switch owner := s.PortOwner(port); {
	case owner != "" && owner != spec.Name:
		return fmt.Errorf("%w%s", s.portTakenError(port, owner), s.copyHint(spec, owner, "${PORT} in place of the published port", "PORT"))
	case owner == spec.Name || s.AtLevel() < appspec.ComposeLevel:
		return nil
	case port == httpsPort && s.PublicAPI.Enabled && !s.ServesHTTPS():
		return errPublicAPIPort
	case port == httpsPort && s.ServesHTTPS():
		return fmt.Errorf("%w: cannot publish port %d: the nodes serve HTTPS there, with the cluster's certificates; "+
			"remove the port and give the service a host name, such as 'hosts: [www.example.com]'%s, and the nodes terminate TLS for it",
			ErrOutOfRange, port, composeKeyHint)
	}

	for _, n := range s.Nodes {
		if err := n.checkPortUnused(port); err != nil && n.Status != NodeLeft {
			return err
		}
	}

	return nil
}

func (s *State) portTakenError(port int, owner string) error {
	return fmt.Errorf("%w: port %d belongs to %s; publish another port, or free this one first: "+
		"apply %s without it, or run 'orchctl delete %[4]s'", ErrRouteTaken, port, s.describeService(owner), owner)
}

// checkPortUnused returns an error if the node itself listens on a port.
func (n Node) checkPortUnused(port int) error {
	suffix := ":" + strconv.Itoa(port)
	if strings.HasSuffix(n.ProxyAddr, suffix) {
		return fmt.Errorf("%w: cannot publish port %d: the proxy of node %s serves HTTP there; "+
			"remove the port and let the proxy forward the requests, with 'routes: [/]' or 'hosts: [www.example.com]'%s",
			ErrOutOfRange, port, n.ID, composeKeyHint)
	}
	for _, use := range []struct{ addr, name string }{{n.APIAddr, "its API"}, {n.RaftAddr, "Raft"}, {n.GossipAddr, "gossip"}} {
		if strings.HasSuffix(use.addr, suffix) {
			return fmt.Errorf("%w: cannot publish port %d: node %s uses it for %s; publish another port", ErrOutOfRange, port, n.ID, use.name)
		}
	}
	return nil
}

// ServesHTTPS reports whether the nodes use port 443 for the cluster's certificates.
func (s *State) ServesHTTPS() bool { return len(s.Certificates) > 0 || s.ACME.Directory != "" }

// CheckHTTPSPort returns an error if the nodes cannot start to serve HTTPS, because a service
// publishes its port. A cluster that already has both serves HTTPS on another port (--tls-addr).
func (s *State) CheckHTTPSPort() error {
	owner := s.PortOwner(httpsPort)
	if owner == "" || s.AtLevel() < appspec.ComposeLevel || s.ServesHTTPS() {
		return nil
	}
	return fmt.Errorf("%w: the nodes cannot serve HTTPS, because %s publishes port %d: "+
		"leave the certificates to that service, or apply it without the port and with 'hosts: [www.example.com]'%s first",
		ErrRouteTaken, s.describeService(owner), httpsPort, composeKeyHint)
}

// checkRestoredPorts returns an error if restoring spec over old would take a port from its owner.
// A younger service may declare the port, because the older one keeps it.
func (s *State) checkRestoredPorts(old Service, spec appspec.Spec) error {
	for _, p := range spec.AllPorts() {
		owner, taken := s.Service(s.PortOwner(p.Public))
		if taken && owner.Name != old.Name && old.createdAt() <= owner.createdAt() &&
			s.AtLevel() >= appspec.ComposeLevel {
			return s.portTakenError(p.Public, owner.Name)
		}
	}
	return nil
}

// withoutTakenPorts returns the spec of a rollback without the ports that have been taken since. The
// container port behind such a port stays published where it is now.
func (s *State) withoutTakenPorts(current, target appspec.Spec) appspec.Spec {
	taken := func(port int) bool { return port != 0 && s.checkPortClaim(target, port) != nil }
	if taken(target.PublicPort) {
		target.PublicPort = current.PublicPort
	}

	declared := target
	target.Ports = nil
	for _, p := range declared.Ports {
		if taken(p.Public) {
			i := slices.IndexFunc(current.Ports, func(now appspec.PublishedPort) bool {
				return now.Container == p.Container && !taken(now.Public) && !declared.Publishes(now.Public) && !target.Publishes(now.Public)
			})
			if i < 0 {
				continue
			}
			p = current.Ports[i]
		}

		if !target.Publishes(p.Public) {
			target.Ports = append(target.Ports, p)
		}
	}

	return target
}

// checkUnreserved returns an error if a row cannot get a port because another row is about to move
// to it, or a service publishes it. A row may restart on the port that it has.
func (d *draft) checkUnreserved(port int, row *Container) error {
	keepsPort := row != nil && row.Port == port
	if d.AtLevel() < appspec.ComposeLevel || keepsPort {
		return nil
	}
	if owner := d.PortOwner(port); owner != "" {
		return fmt.Errorf("%w: %d is published by service %s", ErrPortInUse, port, owner)
	}
	for _, o := range d.Containers {
		if o.NextPort == port {
			return fmt.Errorf("%w: %d is reserved for %s/%d", ErrPortInUse, port, o.Service, o.Number)
		}
	}
	return nil
}

// reserveNextPort reserves the port on which a renewed row restarts. With 0 it keeps its port.
func (d *draft) reserveNextPort(r *Container, node string, port int) error {
	if port == 0 || port == r.Port {
		return nil
	}
	if err := d.checkPlacement(node, port, r); err != nil {
		return err
	}
	r.NextPort = port
	return nil
}

// checkNextPorts checks that only rows that are being renewed reserve a port, and that no other row
// has or reserves it.
func checkNextPorts(s *State) error {
	used := map[int]bool{}
	for _, c := range s.Containers {
		used[c.Port] = true
	}
	for _, c := range s.Containers {
		switch {
		case c.NextPort == 0:
			continue
		case c.NextNode == "":
			return fmt.Errorf("%s/%d reserves port %d, but is not due to restart", c.Service, c.Number, c.NextPort)
		case used[c.NextPort]:
			return fmt.Errorf("%s/%d reserves port %d, which is taken", c.Service, c.Number, c.NextPort)
		}
		used[c.NextPort] = true
	}
	return nil
}

package fsm

import (
	"fmt"
	"slices"

	"orch/fsm/appspec"
)

// This file has the rule of who may call whom. The DNS server, the proxy and the firewall all apply it.

// Caller is the origin of a call. The empty project stands for containers that have none, and for the host.
type Caller struct {
	Project  string
	Networks appspec.Networks
}

// CallerOf returns the caller that the containers of a spec are.
func CallerOf(spec *appspec.Spec) Caller { return Caller{spec.Project, spec.Networks} }

// MayCall reports whether a container may call a service.
func (s *State) MayCall(caller Caller, callee *appspec.Spec) bool {
	if caller.Project == callee.Project {
		return s.isOnNetworks(callee, caller.Networks.Overlap)
	}

	from, _ := s.Project(caller.Project)
	if from.Preview.Rehearsal || s.IsRehearsal(callee.Project) {
		return false
	}
	if caller.Project == "" || from.Settings.CallAll {
		return true
	}
	if !from.Isolated && !s.IsIsolated(callee.Project) {
		return true
	}
	if !from.Preview.NameWasListed && slices.Contains(callee.SharedWith, caller.Project) {
		return true
	}
	if from.IsPreview() && slices.Contains(callee.SharedWith, appspec.PreviewsPrefix+from.Preview.Parent) {
		return true
	}
	return s.sharesExternalNetwork(caller, callee)
}

// ServiceMayCall reports whether any container of a service may call another service.
func (s *State) ServiceMayCall(caller, callee *appspec.Spec) bool {
	return s.isOnNetworks(caller, func(networks appspec.Networks) bool {
		return s.MayCall(Caller{caller.Project, networks}, callee)
	})
}

// CallableServices returns the services that a container of an isolated project may call, without --call-all.
// It returns none for another project, as a node's state may be older than its networks.
func (s *State) CallableServices(caller Caller) (services []*Service) {
	if !s.IsIsolated(caller.Project) {
		return nil
	}

	hasExternal := caller.Networks.HasExternal()
	for i := range s.Services {
		spec := &s.Services[i].Spec
		// Each node asks this for all its bridges after every change, and most services are of other projects.
		isOpenToOthers := len(spec.SharedWith) > 0 || spec.Networks.HasExternal()
		isCandidate := spec.Project == caller.Project || isOpenToOthers || hasExternal
		if isCandidate && s.MayCall(caller, spec) {
			services = append(services, &s.Services[i])
		}
	}
	return services
}

// isOnNetworks reports whether match accepts the networks of a service, or those of one of its containers.
// A service stays on its former networks until its containers are replaced, so that an update fails no call.
func (s *State) isOnNetworks(spec *appspec.Spec, match func(appspec.Networks) bool) bool {
	if match(spec.Networks) {
		return true
	}
	sv, _ := s.Service(spec.Name)
	return slices.ContainsFunc(s.rows(spec.Name), func(row Container) bool {
		return match(sv.RevisionOf(row).Spec.Networks)
	})
}

// sharesExternalNetwork reports whether a network connects a container with a service of another project.
func (s *State) sharesExternalNetwork(caller Caller, callee *appspec.Spec) bool {
	from, _ := s.Project(caller.Project)
	to, _ := s.Project(callee.Project)
	if !from.mayShareNetworks() || !to.mayShareNetworks() {
		return false
	}

	return slices.ContainsFunc(from.Settings.SharedNetworks, func(name string) bool {
		_, hasCaller := findNetwork(from.Name, caller.Networks, name)
		hasCallee := func(networks appspec.Networks) bool {
			_, found := findNetwork(to.Name, networks, name)
			return found
		}
		return hasCaller && to.shares(name) && s.isOnNetworks(callee, hasCallee)
	})
}

func (p *Project) mayShareNetworks() bool { return p.Isolated && !p.IsPreview() }

func (p *Project) shares(network string) bool {
	return slices.Contains(p.Settings.SharedNetworks, network)
}

// findNetwork returns the network of a project's service that other projects know by a name. As in Compose,
// a network that is not external is PROJECT_NETWORK to them.
func findNetwork(project string, networks appspec.Networks, name string) (appspec.Network, bool) {
	if len(networks) == 0 {
		networks = appspec.Networks{{Name: appspec.DefaultNetwork}}
	}
	for _, n := range networks {
		if n.External && n.Name == name {
			return n, true
		}
		if !n.External && project+"_"+n.Name == name {
			return n, true
		}
	}
	return appspec.Network{}, false
}

// IsOnNetwork reports whether a service is on the network that other projects know by a name.
func IsOnNetwork(spec *appspec.Spec, name string) bool {
	_, found := findNetwork(spec.Project, spec.Networks, name)
	return found
}

// NetworkPeer returns the service of another project that a name leads to on a shared network, or "".
// Of several, it is the oldest, so that a new project takes over no calls.
func (s *State) NetworkPeer(caller Caller, name string) string {
	var oldest *Service
	for i := range s.Services {
		sv := &s.Services[i]
		if sv.Removing || sv.Spec.Project == caller.Project {
			continue
		}

		hasName := sv.Spec.Separated.Services[name] == sv.Name || sv.Name == name ||
			slices.Contains(sv.Spec.Aliases, name)
		if !hasName || !s.sharesExternalNetwork(caller, &sv.Spec) {
			continue
		}
		if oldest == nil || sv.createdAt() < oldest.createdAt() {
			oldest = sv
		}
	}

	if oldest == nil {
		return ""
	}
	return oldest.Name
}

// UnsharedNetwork is an external network that awaits PutService.Share.
type UnsharedNetwork struct {
	Name string `json:"name"`
	// Projects are the other projects that it then leads to.
	Projects []string `json:"projects,omitempty"`
}

// UnsharedNetworks returns those of a spec.
func (s *State) UnsharedNetworks(spec appspec.Spec) (unshared []UnsharedNetwork) {
	own, _ := s.Project(spec.Project)
	for _, n := range spec.Networks {
		if !n.External || own.IsPreview() {
			continue
		}

		others := s.projectsToConnect(spec.Project, n.Name)
		lacksShare := func(name string) bool { p, _ := s.Project(name); return !p.shares(n.Name) }
		if !own.shares(n.Name) || slices.ContainsFunc(others, lacksShare) {
			unshared = append(unshared, UnsharedNetwork{n.Name, others})
		}
	}
	return unshared
}

// projectsToConnect returns the other projects that sharing a network leads to. The first share is for all that are on
// the network. A later one is only for its own project and the network's owner, so that nobody gets in by waiting.
func (s *State) projectsToConnect(project, network string) (others []string) {
	isFirst := !slices.ContainsFunc(s.Projects, func(p Project) bool { return p.shares(network) })
	for i := range s.Services {
		spec := &s.Services[i].Spec
		found, isOnIt := findNetwork(spec.Project, spec.Networks, network)
		if !isOnIt || spec.Project == project {
			continue
		}

		p, _ := s.Project(spec.Project)
		isIncluded := isFirst || !found.External || p.shares(network)
		if isIncluded && p.mayShareNetworks() {
			others = append(others, p.Name)
		}
	}
	slices.Sort(others)
	return slices.Compact(others)
}

// shareNetworks lets the unshared networks of a spec connect its project with the others.
func (d *draft) shareNetworks(spec appspec.Spec) error {
	for _, n := range d.UnsharedNetworks(spec) {
		for _, name := range append(n.Projects, spec.Project) {
			if err := d.shareNetwork(name, n.Name); err != nil {
				return err
			}
		}
	}
	return nil
}

func (d *draft) shareNetwork(project, network string) error {
	p, err := d.editProject(project)
	if err != nil || p.shares(network) {
		return err
	}
	if len(p.Settings.SharedNetworks) >= maxProjectEntries {
		return fmt.Errorf("%w: network %s: a project can share at most %d networks", ErrLimit, network, maxProjectEntries)
	}

	p.Settings.SharedNetworks = append(slices.Clip(p.Settings.SharedNetworks), network)
	p.Index = d.index
	d.addProjectEvent("project-changed", project)
	return nil
}

package appspec

import (
	"maps"
	"slices"
)

// WithProtectionsOf returns s, the target of a rollback, with the protections of the current spec. Each of allow, deny,
// basic_auth and private that current sets stays, and one that only s sets returns. The result is as valid as both.
func (s Spec) WithProtectionsOf(current Spec) Spec {
	kept := s
	if len(current.Allow) > 0 {
		kept.Allow = current.Allow
	}
	if len(current.Deny.Addresses) > 0 {
		kept.Deny.Addresses = current.Deny.Addresses
	}
	if len(current.Deny.Agents) > 0 {
		kept.Deny.Agents = current.Deny.Agents
	}
	if len(current.BasicAuth) > 0 {
		kept.BasicAuth = current.BasicAuth
	}

	if s.opensPrivate(current) {
		kept = kept.asPrivate(current.portsFor(s.ContainerPort))
	}
	if SameSpec(kept, s) {
		return s
	}

	// A TCP port would lead to the same program without a password.
	if kept.Protocol == TCP && kept.hasRequestRules() && kept.publishesMainPort() {
		kept = kept.asPrivate(nil)
	}
	return kept.withoutIneffectiveRules()
}

// MissingProtections returns the keys of the protections that s only gets from WithProtectionsOf.
func (s Spec) MissingProtections(current Spec) (keys []string) {
	kept := s.WithProtectionsOf(current)
	add := func(key string, isMissing bool) {
		if isMissing {
			keys = append(keys, key)
		}
	}
	differs := func(kept, own []string) bool { return len(kept) > 0 && !slices.Equal(kept, own) }

	add("allow", differs(kept.Allow, s.Allow))
	add("deny", differs(kept.Deny.Addresses, s.Deny.Addresses) || differs(kept.Deny.Agents, s.Deny.Agents))
	add("basic_auth", len(kept.BasicAuth) > 0 && !maps.Equal(kept.BasicAuth, s.BasicAuth))
	add("private", kept.Public() != s.Public() || !slices.Equal(kept.AllPorts(), s.AllPorts()))
	return keys
}

// opensPrivate reports whether s would open a private service. In a Compose file, private also closes the ports.
func (s Spec) opensPrivate(current Spec) bool {
	if !current.Private || current.RunOnce { // a service that runs once is private without asking for it
		return false
	}
	opensFirstPort := len(s.Ports) > 0 && len(current.Ports) == 0
	opensFirstExternalPort := s.hasExternalPort() && !current.hasExternalPort()
	return !s.Private || opensFirstPort || opensFirstExternalPort
}

func (s Spec) hasExternalPort() bool {
	return slices.ContainsFunc(s.AllPorts(), func(p PublishedPort) bool { return p.Address != LoopbackAddress })
}

func (s Spec) publishesMainPort() bool {
	return slices.ContainsFunc(s.AllPorts(), func(p PublishedPort) bool { return p.Container == s.ContainerPort })
}

// hasRequestRules reports whether s has a protection that only works for HTTP.
func (s Spec) hasRequestRules() bool { return len(s.BasicAuth)+len(s.Deny.Agents) > 0 }

// portsFor returns the ports of s for containers that listen on another main port.
func (s Spec) portsFor(containerPort int) []PublishedPort {
	ports := slices.Clone(s.Ports)
	for i := range ports {
		if ports[i].Container == s.ContainerPort {
			ports[i].Container = containerPort
		}
	}
	return ports
}

// asPrivate returns s with only these ports, and without the keys that need a route.
func (s Spec) asPrivate(ports []PublishedPort) Spec {
	s.Private = true
	s.Ports = ports
	s.PublicPort = 0
	s.Hosts = nil
	s.Routes = nil
	s.Redirect = nil
	return s
}

// withoutIneffectiveRules removes the keys that Validate refuses because no client reaches them. The service becomes
// private instead, so that a later rollback does not open it without them.
func (s Spec) withoutIneffectiveRules() Spec {
	if s.externalHTTPProblem() != "" {
		s.Private = s.Private || s.hasRequestRules()
		s.BasicAuth = nil
		s.Deny.Agents = nil
		s.RateLimit = nil
		s.Compress = false
		s.Sticky = false
	}

	if !s.Public() && len(s.AllPorts()) == 0 {
		s.Private = s.Private || len(s.Allow)+len(s.Deny.Addresses) > 0
		s.Allow = nil
		s.Deny.Addresses = nil
	}

	return s
}

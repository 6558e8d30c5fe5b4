package fsm

import "slices"

// containerConfig returns the part of a spec that containers are created from. Changes to other
// fields take effect without replacing containers. A new field replaces containers unless it is
// cleared here.
func (s Spec) containerConfig() Spec {
	s.Pull, s.PortBase, s.Hosts, s.Routes, s.Scale, s.Rollout = "", 0, nil, nil, Scale{}, Rollout{}
	s.Health = Health{Path: s.Health.Path, Type: s.Health.Type, Command: s.Health.Command, Port: s.Health.Port}
	s.Turn, s.Uncounted, s.ExposeInternal, s.DebugHeaders, s.StripPrefix = "", nil, false, false, false
	s.MaxBody, s.Timeout, s.Drain, s.Grace = 0, 0, 0, 0
	s.Private, s.PublicPort, s.Nodes, s.Project = false, 0, nil, ""
	s.Ports, s.Aliases, s.SharedWith = nil, nil, nil
	s.Headers, s.Redirect, s.Page, s.Before = nil, nil, "", nil
	s.Jobs, s.SecretArgs = nil, s.secretsOf(slices.Concat(s.Entrypoint, s.Command, s.Health.Command))
	s.BeforeTimeout, s.Separated.Volumes, s.EnvSet = 0, nil, s.envSetValues()
	s.Restart, s.DependsOn, s.Ready, s.Alert = "", nil, nil, AlertRules{}
	s.Compress, s.Sticky, s.Allow, s.BasicAuth, s.RateLimit = false, false, nil, nil, nil
	s.Volumes = slices.Clone(s.Volumes)
	for i := range s.Volumes {
		s.Volumes[i].IfLost, s.Volumes[i].Backup, s.Volumes[i].RestoreAfter = "", nil, 0
		if s.Volumes[i].Scope != ScopeReplica { // the other scopes mount the same path
			s.Volumes[i].Scope = ""
		}
	}
	return s
}

// SameContainers reports whether a and b describe the same containers.
func SameContainers(a, b Spec) bool { return sameSpec(a.containerConfig(), b.containerConfig()) }

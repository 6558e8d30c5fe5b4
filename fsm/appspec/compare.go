package appspec

import (
	"encoding/json"
	"maps"
	"slices"
)

// containerConfig returns the part of a spec that containers are created from. Changes to other
// fields take effect without replacing containers. A new field replaces containers unless it is
// cleared here.
func (s Spec) containerConfig() Spec {
	// Placement, scaling and updates.
	s.Project = ""
	s.Nodes = nil
	s.Pull = ""
	s.Scale = Scale{}
	s.Rollout = Rollout{}
	s.Restart = ""
	s.DependsOn = nil
	s.Drain = 0
	s.Grace = 0

	// Ports and names.
	s.PortBase = 0
	s.PublicPort = 0
	s.Ports = nil
	s.ClientAddress = nil
	s.Private = false
	s.Aliases = nil
	s.SharedWith = nil

	// The proxy.
	s.Hosts = nil
	s.Routes = nil
	s.Turn = ""
	s.Uncounted = nil
	s.ExposeInternal = false
	s.DebugHeaders = false
	s.StripPrefix = false
	s.MaxBody = 0
	s.Timeout = 0
	s.Headers = nil
	s.Redirect = nil
	s.Page = ""
	s.Compress = false
	s.Sticky = false
	s.Deny = DenyRules{}
	s.Allow = nil
	s.BasicAuth = nil
	s.RateLimit = nil
	s.KeepAlive = nil
	s.Buffer = nil
	s.MaxInFlight = 0

	// Checks and alerts.
	s.Health = Health{Path: s.Health.Path, Type: s.Health.Type, Command: s.Health.Command, Port: s.Health.Port}
	s.Ready = nil
	s.Alert = AlertRules{}

	// Commands that run in containers of their own.
	s.Before = nil
	s.BeforeTimeout = 0
	s.Jobs = nil
	s.TaskEntrypoint = nil

	s.SecretArgs = s.SecretsOf(slices.Concat(s.Entrypoint, s.Command, s.Health.Command))
	s.EnvSet = s.envSetValues()

	s.Separated.Volumes = nil
	s.Volumes = slices.Clone(s.Volumes)
	for i := range s.Volumes {
		s.Volumes[i].IfLost = ""
		s.Volumes[i].Backup = nil
		s.Volumes[i].RestoreAfter = 0
		s.Volumes[i].Owner = ""
		s.Volumes[i].Mode = ""
		if s.Volumes[i].Scope != ScopeReplica { // the other scopes mount the same path
			s.Volumes[i].Scope = ""
		}
	}

	return s
}

// SameContainers reports whether a and b describe the same containers.
func SameContainers(a, b Spec) bool { return SameSpec(a.containerConfig(), b.containerConfig()) }

// SameSpec compares specs as a snapshot stores them, so an empty list equals a nil one. Otherwise a
// node restored from a snapshot would diverge from the others.
func SameSpec(a, b Spec) bool {
	x, errX := json.Marshal(a)
	y, errY := json.Marshal(b)
	return errX == nil && errY == nil && string(x) == string(y)
}

// SameEnvSet reports whether 'orchctl env set' has given two specs the same values.
func SameEnvSet(a, b Spec) bool { return maps.Equal(a.envSetValues(), b.envSetValues()) }

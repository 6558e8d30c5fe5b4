package fsm

import (
	"cmp"
	"fmt"
	"strings"
)

// Probe is a readiness check or a rollout check: an HTTP request for Path, a TCP connection if only
// Port is set, or a Command in the container.
type Probe struct {
	Path string `json:"path,omitempty" yaml:"path,omitempty"`
	// Port is the container port. Empty means the port of the health check.
	Port    int      `json:"port,omitempty" yaml:"port,omitempty"`
	Command []string `json:"command,omitempty" yaml:"command,omitempty"`
}

// IsReady reports whether a row is healthy and passes the readiness check of its own build, if there
// is one. An older image may not support the newest check.
func (sv Service) IsReady(c Container) bool {
	return c.Status && (c.Ready || sv.SpecOf(c).Ready == nil)
}

// PassesRolloutCheck reports whether a row is healthy and passes the rollout.check of its build, if
// there is one.
func (sv Service) PassesRolloutCheck(c Container) bool {
	return c.Status && (c.Checked || sv.SpecOf(c).Rollout.Check == nil)
}

// ReadyRows returns the rows in rotation that are ready. Only these get traffic.
func (s *State) ReadyRows(sv Service) []Container {
	return filter(s.rows(sv.Name), func(c Container) bool { return s.InRotation(c) && sv.IsReady(c) })
}

// HealthPort returns the container port of the health check.
func (s Spec) HealthPort() int { return cmp.Or(s.Health.Port, s.ContainerPort) }

// carryOverReadiness is called before next becomes the newest revision of sv. Healthy rows that get
// their first readiness check stay ready until it fails, so that adding one drops no traffic. The
// results of a check that is removed are cleared.
func (d *draft) carryOverReadiness(sv Service, next Revision) {
	for i, row := range d.Containers {
		if row.Service != sv.Name || row.Build != next.Build {
			continue
		}
		updated, spec := row, next.specInForce(row)
		if spec.Ready == nil {
			updated.Ready, updated.UnreadyReason = false, ""
		} else if sv.SpecOf(row).Ready == nil {
			updated.Ready = row.Status
		}
		updated.Checked = row.Checked && spec.Rollout.Check != nil
		if updated != row {
			updated.Index = d.index
			*d.touchRow(i) = updated
		}
	}
}

func (p *Probe) command() []string {
	if p == nil {
		return nil
	}
	return p.Command
}

// checkProbes validates health.port, ready and rollout.check.
func (s Spec) checkProbes(check func(ok bool, key string, value any, want string), checkPath func(key, path string)) {
	checkPort := func(key string, port int) { check(port >= 0 && port <= 65535, key, port, "a port from 1 to 65535") }
	checkPort("health.port", s.Health.Port)
	usesPort := !s.ChecksByCommand() && s.HealthType() != HealthNone
	check(s.Health.Port == 0 || usesPort, "health.port", "",
		"cannot be set for a health check of type "+s.HealthType()+", which uses no port: remove it")

	checkProbe := func(key string, p *Probe) {
		if p == nil {
			return
		}

		overNetwork := p.Path != "" || p.Port != 0
		check(!s.RunOnce, key, "", runOnceConflict)
		check(overNetwork || len(p.Command) > 0, key, "", "needs a path, a port or a command, such as {path: /ready}")
		check(!overNetwork || len(p.Command) == 0, key+".command", "", "cannot be combined with path or port: remove one of them")
		if p.Path != "" {
			path, query, _ := strings.Cut(p.Path, "?")
			checkPath(key+".path", path)
			check(len(query) <= 200 && !strings.ContainsAny(query, " \t\r\n#"), key+".path", fmt.Sprintf("%q", p.Path),
				"a query of up to 200 characters without spaces or #")
		}

		checkPort(key+".port", p.Port)
		for i, arg := range p.Command {
			check(!strings.Contains(arg, "\x00") && (i > 0 || arg != ""), fmt.Sprintf("%s.command[%d]", key, i), fmt.Sprintf("%q", arg),
				"a program and its arguments as list items")
		}
	}

	checkProbe("ready", s.Ready)
	checkProbe("rollout.check", s.Rollout.Check)
}

package appspec

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"
)

// Health configures the health check.
type Health struct {
	Path     string   `json:"path,omitempty" yaml:"path,omitempty"`
	Timeout  Duration `json:"timeout,omitempty" yaml:"timeout,omitempty"`
	Failures int      `json:"failures,omitempty" yaml:"failures,omitempty"` // consecutive failures until the container is unhealthy
	// StartTimeout is how long a new container may take to pass its first check.
	StartTimeout Duration `json:"start_timeout,omitempty" yaml:"start_timeout,omitempty"`
	// Host is the Host header of the check. Empty means the container's address.
	Host string `json:"host,omitempty" yaml:"host,omitempty" level:"2"`
	// Silence is how long a previously healthy container may be unresponsive before it is replaced;
	// see SilentFor.
	Silence Duration `json:"silence,omitempty" yaml:"silence,omitempty" level:"3"`
	// Type is the kind of check; see HealthType.
	Type string `json:"type,omitempty" yaml:"type,omitempty" level:"8"`
	// Command runs in the container. Exit code 0 means healthy.
	Command []string `json:"command,omitempty" yaml:"command,omitempty" level:"8"`
	// Interval is the time between checks. Empty means one second.
	Interval Duration `json:"interval,omitempty" yaml:"interval,omitempty" level:"8"`
	// Fallback is the type of check that is used if there is no command to run. Empty means none.
	Fallback string `json:"fallback,omitempty" yaml:"fallback,omitempty" level:"13"`
	// IgnoreAfter is the age from which a container serves although its command has never passed.
	IgnoreAfter Duration `json:"ignore_after,omitempty" yaml:"ignore_after,omitempty" level:"13"`
	// Port is the container port that is checked. Empty means ContainerPort.
	Port int `json:"port,omitempty" yaml:"port,omitempty" level:"14"`
}

// The values of Health.Type.
const (
	HealthHTTP    = "http"    // a GET returns 2xx
	HealthGRPC    = "grpc"    // the gRPC health service
	HealthTCP     = "tcp"     // a connection succeeds
	HealthCommand = "command" // a command exits with 0
	HealthNone    = "none"    // healthy as long as it runs
)

// HealthType returns the type of the service's health check.
func (s Spec) HealthType() string {
	switch {
	case s.Health.Type != "":
		return s.Health.Type
	case len(s.Health.Command) > 0:
		return HealthCommand
	case s.Health.Port != 0 && s.Health.Path != "" && s.Health.Path != defaultHealthPath:
		return HealthHTTP
	case s.Protocol == TCP:
		return HealthTCP
	case s.Protocol == HTTP2:
		return HealthGRPC
	}
	return HealthHTTP
}

// defaultHealthPath is the health endpoint of acts, the sample application.
const defaultHealthPath = "/api/v1/_health"

// UsesDefaultHealthCheck reports whether the spec seems to configure no health check, in which case
// its containers may not serve the default path.
func (s Spec) UsesDefaultHealthCheck() bool {
	return s.Health.Type == "" && s.Health.Path == defaultHealthPath
}

// IgnoresHealthPath reports whether the spec names a path, but leaves the check's type to a protocol that uses none.
func (s Spec) IgnoresHealthPath() bool {
	namesPath := s.Health.Path != "" && s.Health.Path != defaultHealthPath
	return namesPath && s.Health.Type == "" && (s.HealthType() == HealthGRPC || s.HealthType() == HealthTCP)
}

// defaultHealthTimeout returns the default of health.timeout. Starting a command takes longer than
// a request.
func (s Spec) defaultHealthTimeout() Duration {
	if !s.ChecksByCommand() {
		return Duration(750 * time.Millisecond)
	}
	return min(Duration(5*time.Second), max(cmp.Or(s.Timeout, Duration(5*time.Second)), Duration(900*time.Millisecond)))
}

// SilentFor returns how long a container may be unresponsive before it is replaced. It defaults to
// the request timeout.
func (s Spec) SilentFor() time.Duration { return time.Duration(cmp.Or(s.Health.Silence, s.Timeout)) }

// HealthImage is the Health.Type that runs the HEALTHCHECK of the image.
const HealthImage = "image"

// ChecksByCommand reports whether the health check runs a command in the container.
func (s Spec) ChecksByCommand() bool {
	return s.HealthType() == HealthCommand || s.HealthType() == HealthImage
}

// LongIgnoreAfter is the longest that the conversion of a Compose file keeps requests from a container for a check
// that nothing awaits. Docker may call the container starting for longer.
const LongIgnoreAfter = 5 * time.Minute

// PendingFor returns the age until which an optional command that has not passed may only be slow.
func (h Health) PendingFor() time.Duration {
	if time.Duration(h.IgnoreAfter) < LongIgnoreAfter {
		return time.Duration(h.IgnoreAfter)
	}
	return time.Duration(max(h.IgnoreAfter, h.StartTimeout))
}

// HealthLimits are the largest values of a health check's settings.
type HealthLimits struct {
	Failures                        int
	Timeout, Interval, StartTimeout time.Duration
}

// HealthLimitsAt returns the limits for this spec at a state level. A network check must fail
// within the request timeout. From ComposeLevel on, a command may take as long as Docker allows.
func (s Spec) HealthLimitsAt(level int) HealthLimits {
	timeout := time.Duration(s.Timeout)
	l := HealthLimits{int(max(10*time.Second, timeout) / time.Second), max(900*time.Millisecond, timeout), time.Hour, 10 * time.Minute}
	if level >= ComposeLevel {
		l.Interval, l.StartTimeout = 24*time.Hour, 24*time.Hour
		if s.ChecksByCommand() {
			l.Failures, l.Timeout = 1_000_000, 24*time.Hour
		}
	}
	return l
}

// maxHealthyWithin leaves room for the default of rollout.healthy_within, which is twice
// health.start_timeout.
func (s Spec) maxHealthyWithin() time.Duration {
	return max(time.Hour, 2*time.Duration(s.Health.StartTimeout))
}

func (s Spec) checkHealthLimits(check func(ok bool, key string, value any, want string)) {
	checkDuration := func(key string, d Duration, low, high time.Duration) {
		check(time.Duration(d) >= low && time.Duration(d) <= high, key, FormatDuration(time.Duration(d)), fmt.Sprintf("%s to %s", FormatDuration(low), FormatDuration(high)))
	}
	h, limits := s.Health, s.HealthLimitsAt(math.MaxInt) // the state machine checks the level
	check(h.Failures >= 1 && h.Failures <= limits.Failures, "health.failures", h.Failures, fmt.Sprintf("1 to %d", limits.Failures))
	checkDuration("health.timeout", h.Timeout, 50*time.Millisecond, limits.Timeout)
	checkDuration("health.start_timeout", h.StartTimeout, time.Second, limits.StartTimeout)
	if h.Interval != 0 {
		checkDuration("health.interval", h.Interval, time.Second, limits.Interval)
	}
	if h.IgnoreAfter != 0 {
		checkDuration("health.ignore_after", h.IgnoreAfter, time.Second, limits.StartTimeout)
	}
	check(slices.Contains([]string{"", HealthHTTP, HealthGRPC, HealthTCP, HealthNone}, h.Fallback), "health.fallback",
		fmt.Sprintf("%q", h.Fallback), `"http", "grpc", "tcp" or "none"`)
}

// Probe is a readiness check or a rollout check: an HTTP request for Path, a TCP connection if only
// Port is set, or a Command in the container.
type Probe struct {
	Path string `json:"path,omitempty" yaml:"path,omitempty"`
	// Port is the container port. Empty means the port of the health check.
	Port    int      `json:"port,omitempty" yaml:"port,omitempty"`
	Command []string `json:"command,omitempty" yaml:"command,omitempty"`
}

// HealthPort returns the container port of the health check.
func (s Spec) HealthPort() int { return cmp.Or(s.Health.Port, s.ContainerPort) }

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

// WithProbeOf returns h with the settings of other that decide whether one probe passes. The rest
// say what follows from the results, and cannot be tried.
func (h Health) WithProbeOf(other Health) Health {
	h.Host = other.Host
	h.Timeout = other.Timeout
	h.Fallback = other.Fallback
	h.IgnoreAfter = other.IgnoreAfter
	return h
}

// IsNewComparedTo reports whether p is a check, and another one than earlier.
func (p *Probe) IsNewComparedTo(earlier *Probe) bool {
	if p == nil {
		return false
	}
	if earlier == nil {
		return true
	}
	return p.Path != earlier.Path || p.Port != earlier.Port || !slices.Equal(p.Command, earlier.Command)
}

// HasNewReadiness reports whether s has a readiness check that may fail where that of earlier passes. The
// check also depends on the host and the timeout of the health check, and on the secrets in its command.
func (s Spec) HasNewReadiness(earlier Spec) bool {
	if s.Ready == nil {
		return false
	}
	shorterTimeout := s.Health.Timeout < earlier.Health.Timeout
	otherHost := s.Ready.Path != "" && s.Health.Host != earlier.Health.Host
	if s.Ready.IsNewComparedTo(earlier.Ready) || shorterTimeout || otherHost {
		return true
	}
	return !maps.Equal(s.SecretsOf(s.Ready.Command), earlier.SecretsOf(s.Ready.Command))
}

package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// The values of Spec.Protocol; empty is HTTP.
const (
	HTTP  = "http"
	HTTP2 = "http2" // cleartext (h2c), as used by gRPC servers
	TCP   = "tcp"
)

// The values of Health.Type.
const (
	HealthHTTP    = "http"    // a GET returns 2xx
	HealthGRPC    = "grpc"    // the gRPC health service
	HealthTCP     = "tcp"     // a connection succeeds
	HealthCommand = "command" // a command exits with 0
	HealthNone    = "none"    // healthy as long as it runs
)

// Public reports whether the service can have routes for external requests.
func (s Spec) Public() bool { return !s.Private && s.Protocol != TCP }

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

// defaultHealthTimeout returns the default of health.timeout. Starting a command takes longer than
// a request.
func (s Spec) defaultHealthTimeout() Duration {
	if !s.ChecksByCommand() {
		return Duration(750 * time.Millisecond)
	}
	return min(Duration(5*time.Second), max(cmp.Or(s.Timeout, Duration(5*time.Second)), Duration(900*time.Millisecond)))
}

// checkProtocol validates the protocol, public port and health check of a spec.
func (s Spec) checkProtocol(check func(ok bool, key string, value any, want string)) {
	check(slices.Contains([]string{"", HTTP, HTTP2, TCP}, s.Protocol), "protocol", fmt.Sprintf("%q", s.Protocol),
		`"http", "http2" (gRPC) or "tcp"`)
	check(s.Public() || len(s.Hosts) == 0, "hosts", "", s.notPublicMessage())
	check(s.Public() || len(s.Routes) == 0, "routes", "", s.notPublicMessage())
	check(s.PublicPort == 0 || s.Protocol == TCP, "public_port", "", "requires protocol: tcp; other services are reached by hosts, routes and ports")
	check(s.PublicPort == 0 || !s.Private, "public_port", "", "cannot be set for a private service: remove one of the two keys")
	check(s.PublicPort >= 0 && s.PublicPort <= 65535, "public_port", s.PublicPort, "a port from 1 to 65535")
	check(slices.Contains([]string{"", HealthHTTP, HealthGRPC, HealthTCP, HealthCommand, HealthImage, HealthNone}, s.Health.Type), "health.type",
		fmt.Sprintf("%q", s.Health.Type), `"http", "grpc", "tcp", "command", "image" or "none"`)
	usesCommand := s.HealthType() == HealthCommand
	check(usesCommand == (len(s.Health.Command) > 0), "health.command", fmt.Sprintf("%q", s.Health.Command),
		`a command if health.type is command, and none otherwise`)
	for i, arg := range s.Health.Command {
		check(!strings.Contains(arg, "\x00") && (i > 0 || arg != ""), fmt.Sprintf("health.command[%d]", i), fmt.Sprintf("%q", arg),
			"a program and its arguments as list items")
	}
}

func (s Spec) notPublicMessage() string {
	if s.RunOnce {
		return runOnceConflict
	}
	if s.Private {
		return "cannot be set for a private service, which has no external address: remove one of the two keys"
	}
	return "cannot be set for a TCP service, which is reached by its name inside the cluster and by public_port from outside"
}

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
	HTTP2 = "http2" // without TLS, as gRPC servers speak it
	TCP   = "tcp"
)

// The values of Health.Type.
const (
	AskHTTP    = "http"    // a 2xx to a GET is healthy
	AskGRPC    = "grpc"    // the health service of gRPC
	AskTCP     = "tcp"     // a connection is
	AskCommand = "command" // an end with 0 is
	AskNothing = "none"    // it is healthy as long as it runs
)

// Public says whether requests from outside may have a route to it.
func (s Spec) Public() bool { return !s.Private && s.Protocol != TCP }

// HealthType is how its containers are asked whether they are healthy.
func (s Spec) HealthType() string {
	switch {
	case s.Health.Type != "":
		return s.Health.Type
	case len(s.Health.Command) > 0:
		return AskCommand
	case s.Protocol == TCP:
		return AskTCP
	case s.Protocol == HTTP2:
		return AskGRPC
	}
	return AskHTTP
}

// defaultHealthPath is that of acts.
const defaultHealthPath = "/api/v1/_health"

// HealthUnnamed says whether a spec may have been written without a thought of health, so that
// its containers need not have the path that they are asked for.
func (s Spec) HealthUnnamed() bool {
	return s.Health.Type == "" && s.Health.Path == defaultHealthPath
}

// defaultHealthTimeout is the default of health.timeout: a program takes longer to start than a container
// to answer.
func (s Spec) defaultHealthTimeout() Duration {
	if s.HealthType() != AskCommand {
		return Duration(750 * time.Millisecond)
	}
	return min(Duration(5*time.Second), max(cmp.Or(s.Timeout, Duration(5*time.Second)), Duration(900*time.Millisecond)))
}

// checkProtocol finds what is wrong with what a spec says of how it is reached and asked.
func (s Spec) checkProtocol(check func(ok bool, key string, value any, want string)) {
	check(slices.Contains([]string{"", HTTP, HTTP2, TCP}, s.Protocol), "protocol", fmt.Sprintf("%q", s.Protocol), `"http", "http2" (gRPC) or "tcp"`)
	check(s.Public() || len(s.Hosts) == 0, "hosts", strings.Join(s.Hosts, ", "), s.notPublicMessage())
	check(s.Public() || len(s.Routes) == 0, "routes", strings.Join(s.Routes, ", "), s.notPublicMessage())
	check(s.PublicPort == 0 || s.Protocol == TCP, "public_port", s.PublicPort, "a key of services with protocol: tcp; others are found by hosts and routes")
	check(s.PublicPort == 0 || !s.Private, "public_port", s.PublicPort, "nothing for a private service: leave out one of the two")
	if s.PublicPort != 0 {
		free := s.PublicPort > 0 && s.PublicPort <= 65535 && (s.PublicPort < 8000 || s.PublicPort > MaxPort)
		check(free, "public_port", s.PublicPort, fmt.Sprintf("between 1 and 65535, and not 8000 to %d, which containers have", MaxPort))
	}
	check(slices.Contains([]string{"", AskHTTP, AskGRPC, AskTCP, AskCommand, AskNothing}, s.Health.Type), "health.type", fmt.Sprintf("%q", s.Health.Type), `"http", "grpc", "tcp", "command" or "none"`)
	usesCommand := s.HealthType() == AskCommand
	check(usesCommand == (len(s.Health.Command) > 0), "health.command", fmt.Sprintf("%q", s.Health.Command), `a program and its arguments, with health.type: command`)
	for i, arg := range s.Health.Command {
		check(!strings.Contains(arg, "\x00") && (i > 0 || arg != ""), fmt.Sprintf("health.command[%d]", i), fmt.Sprintf("%q", arg), "a program and its arguments, each an element of the list")
	}
}

func (s Spec) notPublicMessage() string {
	if s.Private {
		return "nothing for a private service, which has no address outside: leave out one of the two"
	}
	return "nothing for a service that speaks TCP: it has a name inside the cluster, and outside a public_port"
}

// PortOwner is the service that has a public port, or "".
func (s *State) PortOwner(port int) string {
	if port == 0 {
		return ""
	}
	for _, sv := range s.ByAge() {
		if sv.Spec.PublicPort == port && !sv.Removing {
			return sv.Name
		}
	}
	return ""
}

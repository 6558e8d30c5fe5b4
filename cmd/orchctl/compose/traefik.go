package compose

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"orch/fsm/appspec"
	"orch/fsm/lazyregexp"
)

var (
	traefikRouterRE = lazyregexp.New(`^traefik\.http\.routers\.([^.]+)\.(rule|middlewares|tls\.options)$`)
	traefikPortRE   = lazyregexp.New(`^traefik\.http\.services\.([^.]+)\.loadbalancer\.server\.port$`)
	// hostMatcherRE captures the arguments of Host(…), which may stand in parentheses.
	hostMatcherRE = lazyregexp.New(`(?i)^[\s(]*Host\s*\(([^()]*)\)[\s)]*$`)
)

// traefikRouter is an HTTP router in the labels of a service, as Traefik 2 and 3 define it.
type traefikRouter struct {
	name           string
	hosts          []string // empty unless the rule matches only by host name
	port           uint64   // 0 if no label names it
	hasMiddlewares bool
}

// adviseOnTraefikRules reports the x-orch that replaces each service's Host rules. The labels are valid, so
// this is never the reason for a refusal.
func (cr *converter) adviseOnTraefikRules(report func(text string, at ...string)) {
	for _, s := range cr.servicesInOrder() {
		if _, converted := extensionOf(s)["hosts"]; converted {
			continue
		}
		routers, at := traefikRoutersOf(s)
		if advice := traefikAdvice(s, routers); advice != "" {
			report(advice, at...)
		}
	}
}

// warnOfTraefikMiddlewares reports each service with middlewares, because one of them may restrict access.
// It skips the services that checkAccessLabels has reported.
func (cr *converter) warnOfTraefikMiddlewares(report func(text string, at ...string), reported []string) {
	for _, s := range cr.servicesInOrder() {
		if slices.Contains(reported, s.Name) {
			continue
		}
		routers, at := traefikRoutersOf(s)
		if slices.ContainsFunc(routers, func(r traefikRouter) bool { return r.hasMiddlewares }) {
			// The name keeps the notes of many services from being grouped and cut short.
			report("the cluster does not run Traefik's middlewares: if they restrict access to "+s.Name+
				", set basic_auth or allow in its x-orch. Then remove their labels", at...)
		}
	}
}

// traefikRoutersOf returns the routers of a service, and the path of their labels.
func traefikRoutersOf(s types.ServiceConfig) (routers []traefikRouter, at []string) {
	routers = traefikRouters(s.Labels)
	if len(routers) == 0 && s.Deploy != nil { // where Swarm has them
		return traefikRouters(s.Deploy.Labels), []string{"services", s.Name, "deploy", "labels"}
	}
	return routers, []string{"services", s.Name, "labels"}
}

// traefikAdvice says what to write instead of the routers, or is empty if there are none.
func traefikAdvice(s types.ServiceConfig, routers []traefikRouter) string {
	if len(routers) == 0 {
		return ""
	}

	const unread = "the cluster does not read Traefik's labels: "
	first := slices.IndexFunc(routers, func(r traefikRouter) bool { return len(r.hosts) > 0 })
	if first < 0 {
		return unread + "replace the rules of " + s.Name + " with hosts, routes and allow in its x-orch"
	}

	port := routers[first].port // all hosts of a service lead to one port
	var hosts, uncovered []string
	for _, r := range routers {
		if len(r.hosts) == 0 || r.port != port {
			uncovered = append(uncovered, "router "+r.name)
			continue
		}
		for _, host := range r.hosts {
			if !slices.Contains(hosts, host) {
				hosts = append(hosts, host)
			}
		}
	}

	advice := unread + hostsAdvice(s, hosts, port)
	if len(uncovered) > 0 {
		advice += ". That does not replace " + joinLimited(uncovered, maxListedPlaces)
	}

	return advice
}

// hostsAdvice says how to serve the hosts, without repeating a key that the service already has.
func hostsAdvice(s types.ServiceConfig, hosts []string, labelPort uint64) string {
	keys := []string{"hosts: [" + strings.Join(hosts, ", ") + "]"}
	port := cmp.Or(labelPort, onlyExposedPort(s))
	declaredPort, declaresPort := extensionOf(s)["container_port"]

	var portAdvice string
	switch {
	case declaresPort:
		if labelPort != 0 && fmt.Sprint(declaredPort) != fmt.Sprint(labelPort) {
			portAdvice = fmt.Sprintf(", and change container_port to %d", labelPort)
		}
	case port != 0:
		keys = append(keys, fmt.Sprintf("container_port: %d", port))
	default: // Traefik takes the port from the image, which the cluster does not
		portAdvice = ", and set container_port there to the port that the application listens on"
	}

	if _, hasExtension := s.Extensions["x-orch"]; hasExtension {
		return "add '" + strings.Join(keys, "' and '") + "' to its x-orch" + portAdvice
	}

	return "write 'x-orch: {" + strings.Join(keys, ", ") + "}' instead" + portAdvice
}

// onlyExposedPort returns the port in expose, or 0 unless that is a single TCP port.
func onlyExposedPort(s types.ServiceConfig) uint64 {
	if len(s.Expose) != 1 {
		return 0
	}
	port, err := strconv.ParseUint(strings.TrimSuffix(s.Expose[0], "/tcp"), 10, 16)
	if err != nil {
		return 0
	}
	return port
}

// traefikRouters returns the routers that lead to the container with these labels, sorted by name.
func traefikRouters(written types.Labels) (routers []traefikRouter) {
	labels := lowerCaseLabels(written)
	if labels["traefik.enable"] == "false" {
		return nil
	}

	ports := traefikPorts(labels)
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		m := traefikRouterRE.FindStringSubmatch(key)
		if m == nil || slices.ContainsFunc(routers, func(r traefikRouter) bool { return r.name == m[1] }) {
			continue
		}

		prefix := strings.TrimSuffix(key, m[2])
		service, provider, _ := strings.Cut(labels[prefix+"service"], "@")
		if !isLabelProvider(provider) {
			continue // such as Traefik's dashboard, api@internal
		}

		routers = append(routers, traefikRouter{
			name:           m[1],
			hosts:          parseHostRule(labels[prefix+"rule"]),
			port:           ports[service],
			hasMiddlewares: labels[prefix+"middlewares"] != "",
		})
	}

	return routers
}

// lowerCaseLabels returns labels in a form to compare, because Traefik ignores the case of keys.
func lowerCaseLabels(written types.Labels) map[string]string {
	labels := map[string]string{}
	for key, value := range written {
		labels[strings.ToLower(key)] = strings.ToLower(strings.TrimSpace(value))
	}
	return labels
}

// isLabelProvider reports whether NAME@PROVIDER refers to something that labels define.
func isLabelProvider(provider string) bool {
	return slices.Contains([]string{"", "docker", "swarm"}, provider)
}

// traefikPorts returns the port of each Traefik service. If there is only one, a router need not name it, so it
// is also returned for the empty name.
func traefikPorts(labels map[string]string) map[string]uint64 {
	ports := map[string]uint64{}
	var last uint64
	for key, value := range labels {
		m := traefikPortRE.FindStringSubmatch(key)
		if port, err := strconv.ParseUint(value, 10, 16); m != nil && err == nil {
			ports[m[1]] = port
			last = port
		}
	}
	if len(ports) == 1 {
		ports[""] = last
	}
	return ports
}

// parseHostRule returns the hosts of a rule such as Host(`a`, `b`) || Host(`c`), or nil for any other rule.
func parseHostRule(rule string) (hosts []string) {
	for matcher := range strings.SplitSeq(rule, "||") {
		m := hostMatcherRE.FindStringSubmatch(matcher)
		if m == nil {
			return nil
		}
		for argument := range strings.SplitSeq(m[1], ",") {
			host, err := strconv.Unquote(strings.TrimSpace(argument))
			if err != nil || !appspec.ValidHost(host) || strings.HasPrefix(host, "*") {
				return nil
			}
			hosts = append(hosts, host)
		}
	}
	return hosts
}

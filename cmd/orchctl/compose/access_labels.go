package compose

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"orch/fsm/appspec"
	"orch/fsm/lazyregexp"
)

// Traefik and caddy-docker-proxy take passwords and address rules from labels, and nginx-proxy from variables. The
// cluster does not, so a service that moves from such a proxy to the cluster's would lose its protection.

var (
	traefikMiddlewareRE = lazyregexp.New(`^traefik\.http\.middlewares\.([^.]+)\.([^.]+)`)
	clientIPMatcherRE   = lazyregexp.New(`\bclientip\s*\(`)
	traefik1AccessRE    = lazyregexp.New(
		`^traefik\.([^.]+\.)?frontend\.(auth\.(basic|digest|forward)|whitelist\.?sourcerange)`)

	// caddyAccessRE matches a directive at any depth, with the numbers that order or separate directives. It includes
	// import, because a snippet is the usual way to share a password.
	caddyAccessRE = lazyregexp.New(`^caddy(_\d+)?\.(.*\.)?(\d+_)?` +
		`(basic_?auth|forward_auth|authorize|client_auth|remote_ip|client_ip|import)(_\d+)?(\.|$)`)
	// caddyAddressMatcherRE matches a named matcher that has the address rule in its value, as KEY=VALUE.
	caddyAddressMatcherRE = lazyregexp.New(`^caddy(_\d+)?\.[^=]*@.*\b(remote|client)_ip\b`)
)

// harmlessMiddlewares are the types of Traefik's middlewares that do not decide who has access.
var harmlessMiddlewares = strings.Fields(`addprefix buffering circuitbreaker compress contenttype errors grpcweb headers
	inflightreq ratelimit redirectregex redirectscheme replacepath replacepathregex retry stripprefix stripprefixregex`)

// labelProxyImages enforce their own labels, if the project keeps them.
var labelProxyImages = []string{"traefik", "caddy-docker-proxy"}

// checkAccessLabels refuses each service that the cluster would serve to everyone although its labels or
// variables may restrict access. It returns the services whose labels it has reported, by their keys in the file.
func (cr *converter) checkAccessLabels(p Project) (reported []string) {
	if cr.input.ForRun { // a one-off container gets no requests
		return nil
	}

	middlewares := readTraefikMiddlewares(cr.project.AllServices())
	for _, spec := range p.Specs {
		s := cr.project.Services[p.Origins[spec.Name].Name]
		isProxy := slices.Contains(labelProxyImages, imageBaseName(s.Image))
		if !servesEveryone(spec) || isProxy || cr.selection.excludes(s.Name) {
			continue
		}

		for _, set := range labelSetsOf(s) {
			if found := findAccessLabels(set.labels, middlewares); len(found) > 0 {
				cr.reportLostAccessRules(s.Name, "labels", found, set.at)
				reported = append(reported, s.Name)
			}
		}
		if isInternalToNginxProxy(s) {
			cr.reportLostAccessRules(s.Name, "variables", []string{"NETWORK_ACCESS"},
				[]string{"services", s.Name, "environment"})
		}
	}

	return reported
}

func servesEveryone(spec appspec.Spec) bool {
	return spec.Public() && len(spec.BasicAuth) == 0 && len(spec.Allow) == 0
}

// isInternalToNginxProxy reports whether nginx-proxy serves a service only to private addresses.
func isInternalToNginxProxy(s types.ServiceConfig) bool {
	access := s.Environment["NETWORK_ACCESS"]
	hasHosts := s.Environment["VIRTUAL_HOST"] != nil || s.Environment["VIRTUAL_HOST_MULTIPORTS"] != nil
	return hasHosts && access != nil && *access == "internal"
}

// reportLostAccessRules refuses a service for its settings of one kind, which is "labels" or "variables".
func (cr *converter) reportLostAccessRules(service, kind string, names, at []string) {
	text := fmt.Sprintf("%s would be open to everyone, because the cluster ignores %s that may restrict access: "+
		"%s. Set basic_auth or allow in its x-orch, which cover all its paths. "+
		"If it needs neither, remove those %[2]s", service, kind, joinLimited(names, maxListedPlaces))
	if !cr.hasSafeDefaults() { // a file that 1.0.0 accepts must still apply
		cr.addNote(text+". After "+finishUpgrade+", apply refuses this", at...)
		return
	}
	cr.addError(text, at...)
}

// labelSet has labels of a service, and their path in the file.
type labelSet struct {
	labels types.Labels
	at     []string
}

func labelSetsOf(s types.ServiceConfig) []labelSet {
	sets := []labelSet{{s.Labels, []string{"services", s.Name, "labels"}}}
	if s.Deploy != nil { // where Swarm has them
		sets = append(sets, labelSet{s.Deploy.Labels, []string{"services", s.Name, "deploy", "labels"}})
	}
	return sets
}

// findAccessLabels names the labels that may restrict access. It omits their values, which may be credentials.
func findAccessLabels(written types.Labels, middlewares traefikMiddlewares) (found []string) {
	labels := lowerCaseLabels(written)
	usesTraefik := labels["traefik.enable"] != "false"

	for _, name := range slices.Sorted(maps.Keys(written)) {
		key := strings.ToLower(name)
		isCaddyRule := caddyAccessRE.MatchString(key) || caddyAddressMatcherRE.MatchString(key+"="+labels[key])
		isTraefik1Rule := traefik1AccessRE.MatchString(key) && labels[key] != ""
		if isCaddyRule || (usesTraefik && isTraefik1Rule) {
			found = append(found, name)
		}
		if restriction := routerRestriction(labels, key, middlewares); usesTraefik && restriction != "" {
			found = append(found, name+" ("+restriction+")")
		}
	}

	return found
}

// routerRestriction returns the part of a label of a Traefik router that may restrict access, or "".
func routerRestriction(labels map[string]string, key string, middlewares traefikMiddlewares) string {
	m := traefikRouterRE.FindStringSubmatch(key)
	if m == nil {
		return ""
	}
	if labels[strings.TrimSuffix(key, m[2])+"service"] == "api@internal" {
		return "" // the router leads to Traefik's dashboard, and not to the container
	}

	if m[2] == "middlewares" {
		return strings.Join(slices.DeleteFunc(splitList(labels[key], ","), middlewares.isHarmless), ", ")
	}
	if m[2] == "tls.options" {
		// Labels cannot define TLS options, so the file never shows whether they require a client certificate.
		if name, _, _ := strings.Cut(labels[key], "@"); name == "" || name == "default" {
			return "" // the same as without the label
		}
		return "may require client certificates"
	}
	if clientIPMatcherRE.MatchString(labels[key]) {
		return "ClientIP"
	}
	return ""
}

// traefikMiddlewares has the middlewares that the labels of a file define, by name.
type traefikMiddlewares map[string]*traefikMiddleware

type traefikMiddleware struct {
	mayRestrict bool
	chain       []string // the members that isHarmless has not yet looked at
}

// readTraefikMiddlewares reads all services, because a router may use the middlewares of any container.
func readTraefikMiddlewares(services types.Services) traefikMiddlewares {
	middlewares := traefikMiddlewares{}
	for _, s := range services {
		for _, set := range labelSetsOf(s) {
			for key, value := range lowerCaseLabels(set.labels) {
				if m := traefikMiddlewareRE.FindStringSubmatch(key); m != nil {
					middlewares.define(m[1], m[2], value)
				}
			}
		}
	}
	return middlewares
}

func (ms traefikMiddlewares) define(name, kind, value string) {
	if ms[name] == nil {
		ms[name] = &traefikMiddleware{}
	}

	if kind == "chain" {
		ms[name].chain = append(ms[name].chain, splitList(value, ",")...)
	} else if !slices.Contains(harmlessMiddlewares, kind) {
		ms[name].mayRestrict = true
	}
}

// isHarmless reports whether the file shows that a middleware, such as gzip or gzip@docker, restricts nothing.
func (ms traefikMiddlewares) isHarmless(reference string) bool {
	name, provider, _ := strings.Cut(reference, "@")
	m := ms[name]
	if m == nil || !isLabelProvider(provider) {
		return false
	}

	if members := m.chain; len(members) > 0 && !m.mayRestrict {
		m.chain, m.mayRestrict = nil, true // this ends a chain that contains itself
		m.mayRestrict = slices.ContainsFunc(members, func(member string) bool { return !ms.isHarmless(member) })
	}
	return !m.mayRestrict
}

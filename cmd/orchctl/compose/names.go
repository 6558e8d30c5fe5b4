package compose

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"orch/fsm/appspec"
	"orch/fsm/lazyregexp"
)

const maxServiceName = 31

var notInServiceNameRE = lazyregexp.New(`[^a-z0-9-]`)

// serviceName returns the name in the cluster of the service that has this name in the file,
// before any separation of projects. It depends on no other service, so it is stable.
func (cr *converter) serviceName(nameInFile string) string {
	if name, given := extensionOf(cr.project.Services[nameInFile])["name"].(string); given {
		return name
	}
	return defaultServiceName(nameInFile)
}

func defaultServiceName(nameInFile string) string {
	name := notInServiceNameRE.ReplaceAllString(strings.ToLower(nameInFile), "-")
	if name == "" || name[0] < 'a' {
		name = "s-" + name
	}
	if len(name) > maxServiceName {
		sum := sha256.Sum256([]byte(nameInFile))
		name = fmt.Sprintf("%s-%x", name[:maxServiceName-7], sum[:3])
	}
	return name
}

// nameClaim is a name under which the file makes a service reachable.
type nameClaim struct {
	service *serviceNetwork
	at      []string
	// needed is set if the name is known to be used, even if no setting has it.
	needed bool
}

// planNames gives each service its aliases.
func (cr *converter) planNames() {
	cr.checkSkippedNames()

	claims, specNames := map[string][]nameClaim{}, map[string]string{}
	for _, n := range cr.network {
		if other, taken := specNames[n.name]; taken {
			cr.refuseSameName(n, other)
		}
		specNames[n.name] = n.Name
		cr.collectNames(n, func(name string, c nameClaim) {
			name = strings.ToLower(name)
			if c.service != nil && name != "" && !slices.ContainsFunc(claims[name], func(o nameClaim) bool { return o.service == c.service }) {
				claims[name] = append(claims[name], c)
			}
		})
	}
	for _, name := range slices.Sorted(maps.Keys(claims)) {
		cr.assignName(name, claims[name], cr.network.find(specNames[name]))
	}
}

// collectNames calls claim for each name that the settings of n give to it or to another service.
func (cr *converter) collectNames(n *serviceNetwork, claim func(name string, c nameClaim)) {
	claim(n.Name, nameClaim{service: n, at: n.at()})
	claim(n.ContainerName, nameClaim{service: n, at: n.at("container_name")})

	if _, err := netip.ParseAddr(n.Hostname); err != nil && n.Hostname != "" && n.Hostname != "localhost" {
		claim(n.Hostname, nameClaim{service: n, at: n.at("hostname")})
		if n.DomainName != "" {
			claim(n.Hostname+"."+n.DomainName, nameClaim{service: n, at: n.at("domainname")})
		}
	}

	for _, network := range slices.Sorted(maps.Keys(n.Networks)) {
		if settings := n.Networks[network]; settings != nil {
			for _, alias := range settings.Aliases {
				claim(alias, nameClaim{service: n, at: n.at("networks", network, "aliases")})
			}
		}
	}

	for i, link := range n.Links {
		service, alias, _ := strings.Cut(link, ":")
		claim(alias, nameClaim{cr.network.find(service), n.at("links", strconv.Itoa(i)), true})
	}

	for i, link := range n.ExternalLinks {
		container, alias, _ := strings.Cut(link, ":")
		at := n.at("external_links", strconv.Itoa(i))
		switch own := slices.IndexFunc(cr.network, func(o *serviceNetwork) bool { return o.ContainerName == container }); {
		case own >= 0:
			claim(alias, nameClaim{cr.network[own], at, true})
		case alias != "" && alias != container:
			cr.refuseIfNew(n, fmt.Sprintf("a service of another project cannot get the name %s here: apply it to this cluster, and use its service name", alias), at...)
		default:
			cr.addNote("this name resolves only if the cluster has a service with it", at...)
		}
	}

	for number := 1; n.ContainerName == "" && number <= min(n.GetScale(), maxCheckedReplicas); number++ {
		name := strings.ToLower(fmt.Sprintf("%s-%s-%d", cr.project.Name, n.Name, number))
		switch {
		case !slices.ContainsFunc(cr.network, func(o *serviceNetwork) bool { return o.references.words[name] }):
		case n.GetScale() == 1:
			claim(name, nameClaim{service: n, at: n.at()})
		default:
			cr.refuseIfNew(n, fmt.Sprintf("the file refers to the replica %s, but replicas have no names of their own: use %s, or define one service for each",
				name, n.Name), n.at()...)
		}
	}
}

// declaredNames returns the valid host names that a service's own settings give it.
func declaredNames(s types.ServiceConfig, specName string) []string {
	names := []string{specName, s.Name, s.ContainerName, s.Hostname}
	if s.Hostname != "" && s.DomainName != "" {
		names = append(names, s.Hostname+"."+s.DomainName)
	}

	for _, settings := range s.Networks {
		if settings != nil {
			names = append(names, settings.Aliases...)
		}
	}

	aliases, _ := extensionOf(s)["aliases"].([]any)
	for _, alias := range aliases {
		names = append(names, fmt.Sprint(alias))
	}

	for i := range names {
		names[i] = strings.ToLower(names[i])
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return !validSpec(appspec.Spec{Aliases: []string{name}}) })
}

// maxCheckedReplicas limits the search for the container names that Compose generates.
const maxCheckedReplicas = 16

// assignName makes a name an alias if it leads to one service. owner is the service that has it as
// its name in the cluster, if there is one.
func (cr *converter) assignName(name string, claims []nameClaim, owner *serviceNetwork) {
	if owner == nil { // the name of a service in the file takes precedence over aliases
		owner = claims[max(0, slices.IndexFunc(claims, func(c nameClaim) bool { return strings.EqualFold(c.service.Name, name) }))].service
	}

	used := slices.ContainsFunc(claims, func(c nameClaim) bool { return c.needed }) ||
		slices.ContainsFunc(cr.network, func(o *serviceNetwork) bool { // a container resolves its own hostname itself
			return o.references.words[name] && !strings.EqualFold(o.Hostname, name) && !strings.EqualFold(o.Hostname+"."+o.DomainName, name)
		})

	ownName, first := strings.EqualFold(owner.Name, name), nameClaim{at: owner.at()}
	if i := slices.IndexFunc(claims, func(c nameClaim) bool { return c.service == owner }); i >= 0 {
		first = claims[i]
	}

	for _, c := range claims {
		if c.service != owner && used {
			cr.refuseIfNew(c.service, fmt.Sprintf("the name %s can lead to only one service, and is also given by %s; give each its own name",
				name, cr.place(first.at...)), c.at...)
		}
	}

	switch {
	case name == owner.name, len(claims) > 1 && !ownName:
	case !validSpec(appspec.Spec{Aliases: []string{name}}):
		if used {
			cr.refuseIfNew(owner, fmt.Sprintf("%q is not a valid host name: use letters, digits, dots, dashes and underscores", name), first.at...)
		}
	case cr.upgraded():
		owner.aliases = append(owner.aliases, name)
	case ownName && !owner.declares("name"):
		cr.addError("this name needs an alias, which the cluster supports after 'orchctl upgrade --finish'; until then, rename the service to "+owner.name, first.at...)
	case used:
		cr.addNote("other names than the service's own do not resolve yet: "+applyAfterUpgrade, first.at...)
	}
}

// validSpec reports whether the keys that are set in probe are valid.
func validSpec(probe appspec.Spec) bool {
	_, invalid := firstFault(probe)
	return !invalid
}

// convertNames writes the aliases and the host name of a service.
func (cr *converter) convertNames(s types.ServiceConfig, d specDraft) {
	n, line := cr.network.find(s.Name), cr.lines.lineOf("services", s.Name)
	if len(n.aliases) > 0 {
		d.set(line, n.aliases, "aliases")
	}
	if s.Hostname != "" || s.GetScale() != 1 || n.declares("scale") || n.earlier {
		return
	}
	if name := n.ownName(); validSpec(appspec.Spec{Hostname: name}) {
		d.set(line, name, "hostname")
	}
}

// ownName returns the name that a service uses for itself. As its host name it resolves to the
// container's own address, which a program can listen on.
func (n *serviceNetwork) ownName() string {
	names := n.hostNames()
	for _, a := range n.references.addressesOf(names...) {
		if a.port != 0 {
			return a.host
		}
	}
	if i := slices.IndexFunc(names, func(name string) bool { return n.references.words[name] }); i >= 0 {
		return names[i]
	}
	return n.name // many programs reject a host name with an underscore
}

// hostNames returns all names of a service, starting with the one in the file.
func (n *serviceNetwork) hostNames() []string {
	return append([]string{strings.ToLower(n.Name), n.name}, n.aliases...)
}

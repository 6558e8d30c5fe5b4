package appspec

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"orch/fsm/lazyregexp"
)

var nameRE = lazyregexp.New(`^[a-z][a-z0-9-]{0,30}$`)

// ValidName reports whether a service or a volume may have the name.
func ValidName(name string) bool { return nameRE.MatchString(name) }

const (
	maxAliases  = 32
	maxDNSLabel = 63
)

var aliasRE = lazyregexp.New(`^[a-z0-9_]([a-z0-9._-]{0,251}[a-z0-9_])?$`)

// ValidAlias reports whether a name has the form of a service's name or alias.
func ValidAlias(name string) bool { return aliasRE.MatchString(name) }

func (s Spec) checkAliases(check func(ok bool, key string, value any, want string)) {
	check(len(s.Aliases) <= maxAliases, "aliases", len(s.Aliases), fmt.Sprintf("at most %d entries", maxAliases))
	for i, alias := range s.Aliases {
		key := fmt.Sprintf("aliases[%d]", i)
		validLabels := !slices.ContainsFunc(strings.Split(alias, "."), func(label string) bool { return label == "" || len(label) > maxDNSLabel })
		check(aliasRE.MatchString(alias) && validLabels, key, strconv.Quote(alias),
			"a host name of lower-case letters, digits, dots, dashes and underscores, such as my_db")
		check(alias != "localhost" && !strings.HasSuffix(alias, ".orch"), key, strconv.Quote(alias),
			"a name other than localhost that does not end in .orch, which every name gets in addition")
	}
}

// OwnNames returns the names by which the containers of its project reach a service: its name in
// the cluster, its name in the project's file if that was separated, and its aliases.
func (s Spec) OwnNames() []string {
	names := []string{s.Name}
	for _, plain := range sortedKeys(s.Separated.Services) {
		if s.Separated.Services[plain] == s.Name {
			names = append(names, plain)
		}
	}
	return append(names, s.Aliases...)
}

// HostnameIsOwnName reports whether the host name of the containers is a name of their service. In
// such a container, that name means the container itself, as it does under Docker Compose.
func (s Spec) HostnameIsOwnName() bool {
	return s.Hostname != "" && slices.Contains(s.OwnNames(), strings.ToLower(s.Hostname))
}

// ResolvesOtherProjectsByDNS reports whether /etc/hosts in the containers omits the plain names of
// other projects' services, so that an alias which their own project adds later takes effect.
func (s Spec) ResolvesOtherProjectsByDNS() bool {
	return s.Project != "" && s.DefaultsLevel >= ComposeLevel
}

var (
	labelRE = lazyregexp.New(`^[A-Za-z0-9]([A-Za-z0-9._/-]{0,61}[A-Za-z0-9])?$`)
	valueRE = lazyregexp.New(`^([A-Za-z0-9]([A-Za-z0-9._/-]{0,61}[A-Za-z0-9])?)?$`)
)

// ValidLabel reports whether k=v is a valid node label.
func ValidLabel(k, v string) bool { return labelRE.MatchString(k) && valueRE.MatchString(v) }

// checkNodes validates the placement constraints of a spec.
func (s Spec) checkNodes(check func(ok bool, key string, value any, want string)) {
	for _, k := range sortedKeys(s.Nodes) {
		check(ValidLabel(k, s.Nodes[k]), "nodes."+k, fmt.Sprintf("%q", s.Nodes[k]), "a valid node label such as disk: ssd")
	}
	check(s.Scale.PerNode >= 0, "scale.per_node", s.Scale.PerNode, "1 or more; omit it for no limit")
}

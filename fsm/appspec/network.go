package appspec

import (
	"fmt"
	"slices"
	"strconv"

	"orch/fsm/lazyregexp"
)

// Network is a network of an isolated project. Its services may call each other; see fsm.State.MayCall.
type Network struct {
	Name string `json:"name" yaml:"name"`
	// Internal networks give no access to the outside.
	Internal bool `json:"internal,omitempty" yaml:"internal,omitempty"`
	// External is set if the name means the same network in every project.
	External bool `json:"external,omitempty" yaml:"external,omitempty"`
	MTU      int  `json:"mtu,omitempty" yaml:"mtu,omitempty"`
}

// Networks are the networks of a service. None means all networks of its project.
type Networks []Network

// DefaultNetwork is the network of a Compose service that names none.
const DefaultNetwork = "default"

const (
	maxNetworks = 32
	// The limits of a Linux bridge.
	minMTU, maxMTU = 68, 65535
)

var networkNameRE = lazyregexp.New(`^[A-Za-z0-9._-]{1,128}$`)

// ExpectedNetworkName describes a valid name of a network.
const ExpectedNetworkName = "a name of up to 128 letters, digits, dots, dashes and underscores, such as backend"

// ValidNetworkName reports whether a network may have the name.
func ValidNetworkName(name string) bool { return networkNameRE.MatchString(name) }

func (n Network) isSame(other Network) bool {
	return n.Name == other.Name && n.External == other.External
}

// Overlap reports whether two services of one project have a network in common.
func (list Networks) Overlap(other Networks) bool {
	if len(list) == 0 || len(other) == 0 {
		return true
	}
	return slices.ContainsFunc(list, func(n Network) bool { return slices.ContainsFunc(other, n.isSame) })
}

// AllInternal reports whether a service reaches nothing outside the cluster.
func (list Networks) AllInternal() bool {
	return len(list) > 0 && !slices.ContainsFunc(list, func(n Network) bool { return !n.Internal })
}

// HasExternal reports whether any of the networks is external.
func (list Networks) HasExternal() bool {
	return slices.ContainsFunc(list, func(n Network) bool { return n.External })
}

// MTU returns the smallest MTU that is set, or 0. A container has one interface for all its networks.
func (list Networks) MTU() (mtu int) {
	for _, n := range list {
		if n.MTU != 0 && (mtu == 0 || n.MTU < mtu) {
			mtu = n.MTU
		}
	}
	return mtu
}

func (s Spec) checkNetworks(check func(ok bool, key string, value any, want string)) {
	check(len(s.Networks) <= maxNetworks, "networks", len(s.Networks), fmt.Sprintf("at most %d networks", maxNetworks))

	for i, n := range s.Networks[:min(len(s.Networks), maxNetworks)] {
		key := fmt.Sprintf("networks[%d]", i)
		check(ValidNetworkName(n.Name), key+".name", strconv.Quote(n.Name), ExpectedNetworkName)
		check(!slices.ContainsFunc(s.Networks[:i], n.isSame), key+".name", strconv.Quote(n.Name), "each network once")

		validMTU := n.MTU >= minMTU && n.MTU <= maxMTU
		check(n.MTU == 0 || validMTU, key+".mtu", n.MTU, fmt.Sprintf("%d to %d", minMTU, maxMTU))
	}
}

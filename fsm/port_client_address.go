package fsm

import (
	"slices"

	"orch/fsm/appspec"
)

// KeepsClientAddress reports whether the containers see the client's own address on a published TCP port. Without
// client_address, that begins with the first apply at SafeDefaultsLevel, and a rollback does not end it.
func (sv Service) KeepsClientAddress() bool {
	return KeepsClientAddress(sv.Spec, sv.Newest().Marks)
}

// KeepsClientAddress is Service.KeepsClientAddress for a spec that is stored with those marks.
func KeepsClientAddress(spec appspec.Spec, marks appspec.SpecMarks) bool {
	wanted := marks.SafeDefaults
	if spec.ClientAddress != nil {
		wanted = *spec.ClientAddress
	}
	return wanted && len(plainTCPPorts(spec)) > 0
}

// RequiresClientAddress reports whether a node that cannot keep a client's address must refuse the client.
func (sv Service) RequiresClientAddress() bool {
	return sv.Spec.ClientAddress != nil && sv.KeepsClientAddress()
}

// OutsideTCPPorts returns the numbers of a spec's plain TCP ports that other hosts can reach.
func OutsideTCPPorts(spec appspec.Spec) (ports []int) {
	for _, p := range plainTCPPorts(spec) {
		if p.Address == "" {
			ports = append(ports, p.Public)
		}
	}
	return ports
}

// plainTCPPorts returns the published ports of a spec that are not proxied as HTTP.
func plainTCPPorts(spec appspec.Spec) []appspec.PublishedPort {
	return slices.DeleteFunc(spec.AllPorts(), func(p appspec.PublishedPort) bool {
		return p.Container == spec.ContainerPort && spec.Protocol != appspec.TCP
	})
}

package plan

import (
	"fmt"
	"strconv"
	"strings"

	"orch/fsm"
	"orch/fsm/appspec"
)

// clientAddressNote says what changes for the clients of the published TCP ports, in the apply that changes it.
func clientAddressNote(v *fsm.State, spec appspec.Spec) string {
	ports := fsm.OutsideTCPPorts(spec)
	if len(ports) == 0 || v.AtLevel() < fsm.SafeDefaultsLevel {
		return ""
	}

	sv, _ := v.Service(spec.Name)
	kept := sv.KeepsClientAddress() && len(fsm.OutsideTCPPorts(sv.Spec)) > 0
	keeps := fsm.KeepsClientAddress(spec, spec.Source.Marks.WithLasting(sv.Newest().Marks))
	if keeps == kept {
		return ""
	}
	if !keeps {
		return fmt.Sprintf("on %s, the containers now see every client with a node's address, which may be private",
			describePorts(ports))
	}

	withoutRights := "shows a private address instead"
	if spec.ClientAddress != nil {
		withoutRights = "refuses outside clients"
	}
	return fmt.Sprintf("on %s, the containers now see each client's own address. That needs orchd on their node: "+
		"while it is away, its connections end, and new ones wait or go to another replica. "+
		"A node without root or with --firewall off %s, and one whose iptables fail admits no outside client "+
		"(to connect directly, set client_address: false)",
		describePorts(ports), withoutRights)
}

// maxDescribedPorts keeps the note short for a range of ports.
const maxDescribedPorts = 6

func describePorts(ports []int) string {
	if len(ports) == 1 {
		return fmt.Sprintf("TCP port %d", ports[0])
	}
	if len(ports) > maxDescribedPorts {
		return fmt.Sprintf("its %d TCP ports", len(ports))
	}

	numbers := make([]string, len(ports))
	for i, port := range ports {
		numbers[i] = strconv.Itoa(port)
	}
	return "TCP ports " + strings.Join(numbers, ", ")
}

package compose

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// serviceName returns the name in the cluster of the service that has this name in the file,
// before any separation of projects.
func (cr *converter) serviceName(nameInFile string) string { return nameInFile }

// convertNames notes aliases and static addresses. A service is only reachable by its own name.
func (cr *converter) convertNames(s types.ServiceConfig, _ specDraft) {
	const text = "other containers reach it as %s, not as %s"
	if s.ContainerName != "" && s.ContainerName != s.Name {
		cr.addNote(fmt.Sprintf(text, s.Name, s.ContainerName), "services", s.Name, "container_name")
	}
	for _, l := range s.Links {
		if service, alias, _ := strings.Cut(l, ":"); alias != "" && alias != service {
			cr.addNote(fmt.Sprintf("%s is only reachable by that name, not as %s", service, alias), "services", s.Name, "links")
		}
	}
	for _, network := range slices.Sorted(maps.Keys(s.Networks)) {
		n := s.Networks[network]
		if n == nil {
			continue
		}
		for _, alias := range n.Aliases {
			if alias != s.Name {
				cr.addNote(fmt.Sprintf(text, s.Name, alias), "services", s.Name, "networks", network, "aliases")
			}
		}
		if n.Ipv4Address != "" || n.Ipv6Address != "" {
			cr.addNote("static addresses are ignored: other containers reach it by name", "services", s.Name, "networks", network)
		}
	}
}

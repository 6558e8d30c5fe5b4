package takeover

import (
	"fmt"
	"slices"
	"strings"
)

// Describe returns the lines of the plan, without its losses and refusals.
func (m *Move) Describe() (lines []string) {
	f, p := m.facts, m.plan
	add := func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) }
	if p.OnlyApplies {
		add("Compose project %s is stopped, and its data are imported: it only remains to apply the file", f.composeProject)
		return lines
	}

	add("take-over of Compose project %s, which deletes nothing:", f.composeProject)
	if built := f.builtServices(); len(built) > 0 {
		add("  build %s", strings.Join(built, ", "))
	}

	var images []string
	for _, image := range p.Images {
		images = append(images, image.Name)
	}
	if len(images) > 0 {
		add("  push the running versions of %s; these tags then no longer follow a registry", strings.Join(images, ", "))
	}

	var containers []string
	for _, s := range slices.Concat(p.Stops...) {
		containers = append(containers, s.Container)
	}
	add("  stop %s, with the restart policy turned off", strings.Join(containers, ", "))

	for _, im := range p.Imports {
		add("  import %s, %s, into volume %s", im.Source, formatSize(im.Size), strings.TrimSuffix(im.Volume+" on "+im.Node, " on "))
	}

	if f.localNode.PortsDeferred {
		add("  give ports 80 and 443 to node %s", f.localNode.ID)
	}

	add("  apply the file, and wait for the services")
	add("First disable whatever would run Compose again: a systemd unit, cron, Watchtower or CI.")

	for _, warning := range p.cautions {
		add("warning: %s", warning)
	}

	return lines
}

func (f facts) builtServices() (names []string) {
	for _, s := range f.Services {
		if s.IsBuilt {
			names = append(names, s.Name)
		}
	}
	return names
}

// DNSChange says how clients get to the cluster. It is "" if this server is a node, so that they already do.
func (m *Move) DNSChange() string {
	if m.facts.localNode.ID != "" {
		return ""
	}
	var nodes []string
	for _, n := range m.facts.nodes {
		nodes = append(nodes, fmt.Sprintf("%s (%s)", n.ID, n.Addr))
	}
	names := "the application"
	if hosts := m.facts.hosts(); len(hosts) > 0 {
		names = strings.Join(hosts, ", ")
	}
	return fmt.Sprintf("Now point the DNS records of %s at the public addresses of %s.", names, strings.Join(nodes, ", "))
}

package takeover

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/fsm"
)

// Describe returns the lines of the plan.
func (m *Move) Describe() (lines []string) {
	f, p := m.facts, m.plan
	add := func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) }
	if p.OnlyApplies {
		add("Compose project %s is stopped, and its data are imported: it only remains to apply the file", f.composeProject)
		return lines
	}

	add("take-over of Compose project %s, which deletes nothing:", f.composeProject)
	for _, s := range f.Services {
		if s.IsBuilt {
			add("  build %s for service %s", s.Spec.Image, s.Name)
		}
	}

	for _, image := range p.Images {
		add("  push %s as the old containers have it (%.12s)", image.Name, strings.TrimPrefix(image.ID, "sha256:"))
	}

	for _, s := range slices.Concat(p.Stops...) {
		add("  stop %s, and turn its restart policy off", s.Container)
	}

	for _, im := range p.Imports {
		add("  import %s, %s, into volume %s", im.Source, formatSize(im.Size), strings.TrimSuffix(im.Volume+" on "+im.Node, " on "))
	}

	if f.localNode.PortsDeferred {
		add("  give ports 80 and 443 to node %s", f.localNode.ID)
	}

	add("  apply the file, and wait for the services")
	if len(p.Images) > 0 {
		add("note: a pushed name no longer follows its registry; to update it later, change the tag, " +
			"or set 'pull_policy: always'")
	}

	for _, warning := range p.Warnings {
		add("warning: %s", warning)
	}

	add("First disable whatever would run Compose again: a systemd unit, cron, Watchtower or CI.")
	return lines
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

// WayBack returns the commands that return to Compose, below a heading. hasServices reports whether the cluster may
// have got a part of the application since Find. Each command runs only if the one before it has succeeded.
func (m *Move) WayBack(hasServices bool) string {
	const heading = "To return to Compose, with the data as they were when it stopped:"
	plan := Plan{Stops: planStops(m.facts)} // the run may have failed before it had a plan
	var lines []string
	if hasServices || m.facts.applied {
		down := "orchctl down -p " + m.facts.project + " --yes"
		lines = append(lines, strings.Join(append([]string{down}, m.config.ConnectionFlags...), " "))
	}
	if m.facts.localNode.ID != "" && slices.ContainsFunc(m.facts.old, container.publishesWebPort) {
		lines = append(lines, api.DeferPortsCommand)
	}

	for _, args := range plan.policyCommands() {
		lines = append(lines, "docker "+strings.Join(args, " "))
	}

	stages := plan.startOrder()
	for _, names := range stages {
		lines = append(lines, "docker start "+strings.Join(names, " "))
	}

	if len(stages) == 0 { // the user had stopped them all
		lines = append(lines, "docker compose -p "+fsm.CommandArgument(m.facts.composeProject, "PROJECT")+" start")
	}

	return heading + "\n    " + strings.Join(lines, " &&\n    ")
}

// policyCommands returns the arguments of the docker commands that restore the restart policies.
func (p *Plan) policyCommands() (commands [][]string) {
	byPolicy := map[string][]string{}
	for _, s := range slices.Concat(p.Stops...) {
		byPolicy[s.Restart] = append(byPolicy[s.Restart], s.Container)
	}
	delete(byPolicy, noRestart)
	for _, policy := range slices.Sorted(maps.Keys(byPolicy)) {
		flag := "--restart=" + fsm.CommandArgument(policy, "POLICY")
		commands = append(commands, append([]string{"update", flag}, byPolicy[policy]...))
	}
	return commands
}

// startOrder returns the containers that were running, in stages. A completed migration does not run again.
func (p *Plan) startOrder() (stages [][]string) {
	for _, stage := range slices.Backward(p.Stops) {
		var names []string
		for _, s := range stage {
			if s.WasRunning {
				names = append(names, s.Container)
			}
		}
		if len(names) > 0 {
			stages = append(stages, names)
		}
	}
	return stages
}

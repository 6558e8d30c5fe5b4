package takeover

import (
	"context"
	"maps"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/fsm"
)

// WayBack returns the commands that return to Compose, below headings. hasServices reports whether the cluster may
// have got a part of the application since Find. It works even if ctx has ended.
func (m *Move) WayBack(ctx context.Context, hasServices bool) string {
	ctx, cancel := m.requestContext(context.WithoutCancel(ctx))
	defer cancel()

	existing, err := listContainers(ctx)
	if err != nil {
		existing = m.facts.old // nothing shows that they are gone
	}

	return m.describeWayBack(idsOf(existing), hasServices)
}

func (m *Move) describeWayBack(existingIDs []string, hasServices bool) string {
	f := m.facts
	var commands []string
	if hasServices || f.applied {
		down := "orchctl down -p " + f.project + " --yes"
		commands = append(commands, strings.Join(append([]string{down}, m.config.ConnectionFlags...), " "))
	}

	hadWebPorts := f.localNode.ID != "" && slices.ContainsFunc(f.old, container.publishesWebPort)
	if hadWebPorts {
		commands = append(commands, api.DeferPortsCommand)
	}

	heading := "To return to Compose, with the data as they were when it stopped:"
	if slices.ContainsFunc(f.old, func(c container) bool { return !slices.Contains(existingIDs, c.ID) }) {
		heading = "To return to Compose, whose containers have been removed, so that anonymous volumes start empty:"
		commands = append(commands, f.upCommand())
	} else {
		commands = append(commands, f.startCommands()...)
	}

	text := formatCommands(heading, commands)
	tookWebPorts := slices.ContainsFunc(f.old, func(c container) bool { return f.earlier[c.ID].PortsDeferred })
	if tookWebPorts && !hadWebPorts && f.proxy.ID == "" {
		heading = "Once every project has returned, free ports 80 and 443, and then start the proxy that had them:"
		return text + "\n" + formatCommands(heading, []string{api.DeferPortsCommand})
	}
	if f.proxy.ID == "" || f.proxy.State.Running {
		return text
	}

	heading = "Once every project behind " + f.proxy.Name + " has returned, give it ports 80 and 443 again:"
	return text + "\n" + formatCommands(heading, f.proxyCommands())
}

// formatCommands makes each command run only if the one before it has succeeded.
func formatCommands(heading string, commands []string) string {
	return heading + "\n    " + strings.Join(commands, " &&\n    ")
}

func (f facts) composeCommand() string {
	return "docker compose -p " + fsm.CommandArgument(f.composeProject, "PROJECT")
}

// upCommand creates the containers again, from the files with which Compose has created them.
func (f facts) upCommand() string {
	command := f.composeCommand()
	addFiles := func(flag, label string) {
		for file := range strings.SplitSeq(f.old[0].Config.Labels[label], ",") {
			if file != "" {
				command += string(cli.Sprintf(" %s '%s'", flag, strings.ReplaceAll(file, "'", `'\''`)))
			}
		}
	}

	addFiles("--project-directory", directoryLabel)
	addFiles("-f", filesLabel)
	addFiles("--env-file", envFilesLabel)
	return command + " up -d"
}

func (f facts) startCommands() (commands []string) {
	plan := Plan{Stops: planStops(f)} // the run may have failed before it had a plan
	for _, args := range plan.policyCommands() {
		commands = append(commands, "docker "+strings.Join(args, " "))
	}

	stages := plan.startOrder()
	if len(stages) == 0 { // the user had stopped them all
		return append(commands, f.composeCommand()+" start")
	}

	for _, names := range stages {
		commands = append(commands, "docker start "+strings.Join(names, " "))
	}
	return commands
}

// proxyCommands undo container.stopCommand. Docker has forgotten the earlier policy, but a proxy must start at boot.
func (f facts) proxyCommands() []string {
	commands := []string{api.DeferPortsCommand}
	if f.proxy.restartPolicy() == noRestart {
		commands = append(commands, "docker update --restart=always "+f.proxy.Name)
	}
	return append(commands, "docker start "+f.proxy.Name)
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

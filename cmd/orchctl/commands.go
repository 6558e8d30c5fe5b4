package main

import (
	"strings"

	"github.com/spf13/cobra"

	"orch/cmd/manual"
	"orch/cmd/orchctl/internal/apply"
	"orch/cmd/orchctl/internal/cli"
	"orch/cmd/orchctl/internal/dev"
)

// addCommands adds every command to root, in the groups that `orchctl help` shows.
func (a *app) addCommands(root *cobra.Command) {
	// Scripts may pass --yes to any command. One that prompts defines the flag itself, which hides this one.
	root.PersistentFlags().BoolP("yes", "y", false, "Accepted for scripts by every command, even one that never prompts")
	addGroup := func(title string, commands ...*cobra.Command) {
		root.AddGroup(&cobra.Group{ID: title, Title: title + ":"})
		for _, cmd := range commands {
			cmd.GroupID = title
			addUsageToArgErrors(cmd)
			rejectUnknownSubcommands(cmd)
			root.AddCommand(cmd)
		}
	}
	// These complete the first argument with the name of a service or a node.
	service := func(cmd *cobra.Command) *cobra.Command { return a.WithCompletion(cmd, cli.ServiceNames) }
	node := func(cmd *cobra.Command) *cobra.Command { return a.WithCompletion(cmd, cli.NodeNames) }

	addGroup("Services", apply.Command(&a.Session), a.listServicesCommand(), a.serviceCommand(), service(a.describeCommand()),
		service(a.getCommand()),
		a.WithCompletion(a.scaleCommand(), cli.ServiceNames, "auto"), service(a.historyCommand()), service(a.rollbackCommand()),
		service(a.restartCommand()), service(a.stopCommand()), service(a.startCommand()), sameAs("service rm", service(a.deleteCommand())))
	addGroup("Projects", a.projectCommand(), a.previewCommand(), a.callsCommand(), a.downCommand())
	addGroup("Containers", service(a.psCommand()), service(a.logsCommand()), service(a.execCommand()), service(a.runCommand()),
		service(a.forwardCommand()))
	addGroup("Cluster", a.setupCommand(), a.initCommand(),
		a.statusCommand(), a.uiCommand(), service(a.statsCommand()), service(a.eventsCommand()), a.notifyCommand(), a.wireGuardCommand(),
		a.upgradeCommand(), node(a.transferCommand()))
	addGroup("Nodes", sameAs("node ls", a.nodesCommand()), a.nodeCommand(), a.joinCommand(), a.leaveCommand(),
		sameAs("node drain", node(a.drainCommand())), sameAs("node undrain", node(a.undrainCommand())),
		node(a.labelCommand()), sameAs("node rm", node(a.removeCommand())))
	addGroup("Jobs", a.jobCommand())
	addGroup("Volumes", a.volumeCommand())
	addGroup("Images", a.imagesCommand(), a.pushCommand(), a.registryCommand())
	addGroup("Access and certificates", a.loginCommand(), a.contextCommand(), a.grantCommand(), a.revokeCommand(), a.apiCommand(),
		a.auditCommand(), a.tokenCommand(), a.trustCommand(), a.caCommand(), a.gossipCommand(), a.certCommand(), a.dnsCommand())
	addGroup("Backup and recovery", a.backupCommand(), a.snapshotCommand(), a.recoverCommand())
	addGroup("Development", dev.Command(&a.Session), a.chaosCommand())

	const other = "Other commands"
	addGroup(other, a.versionCommand(), manual.Command("1"))
	root.SetHelpCommandGroupID(other)
	root.SetCompletionCommandGroupID(other)
}

// nodeCommand offers the node commands under the names that Docker users expect.
func (a *app) nodeCommand() *cobra.Command {
	return parentCommand("node", "Manage nodes (ls, rm, drain, undrain, reboot)",
		a.WithCompletion(a.rebootCommand(), cli.NodeNames),
		asSubcommand(a.nodesCommand(), "node", "ls", "list"),
		asSubcommand(a.WithCompletion(a.removeCommand(), cli.NodeNames), "node", "rm", "remove"),
		asSubcommand(a.WithCompletion(a.drainCommand(), cli.NodeNames), "node", "drain"),
		asSubcommand(a.WithCompletion(a.undrainCommand(), cli.NodeNames), "node", "undrain"))
}

// serviceCommand offers the service commands under the names that Docker users expect.
func (a *app) serviceCommand() *cobra.Command {
	return parentCommand("service", "Manage services (ls, rm)",
		asSubcommand(a.listServicesCommand(), "service", "ls", "list"),
		asSubcommand(a.WithCompletion(a.deleteCommand(), cli.ServiceNames), "service", "rm", "remove", "delete"))
}

// parentCommand returns a command that only holds subcommands.
func parentCommand(name, short string, subcommands ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: name, Short: short}
	cmd.AddCommand(subcommands...)
	return cmd
}

// asSubcommand renames a top-level command to `orchctl PARENT NAME`, including its examples.
func asSubcommand(cmd *cobra.Command, parent, name string, aliases ...string) *cobra.Command {
	old := cmd.Name()
	cmd.Use = name + strings.TrimPrefix(cmd.Use, old)
	cmd.Aliases, cmd.SuggestFor = aliases, nil
	cmd.Example = strings.ReplaceAll(cmd.Example, "orchctl "+old, "orchctl "+parent+" "+name)
	return cmd
}

// sameAs marks a top-level command in `orchctl help` as another name for a subcommand.
func sameAs(subcommand string, cmd *cobra.Command) *cobra.Command {
	cmd.Short += " (same as '" + subcommand + "')"
	return cmd
}

// addUsageToArgErrors makes cmd and its subcommands show their usage line if the arguments are wrong.
func addUsageToArgErrors(cmd *cobra.Command) {
	if validate := cmd.Args; validate != nil {
		cmd.Args = func(cmd *cobra.Command, args []string) error { return cli.WithUsage(cmd, validate(cmd, args)) }
	}
	for _, sub := range cmd.Commands() {
		addUsageToArgErrors(sub)
	}
}

// rejectUnknownSubcommands makes a command that only groups others fail on an unknown one. By
// default cobra prints the help and succeeds.
func rejectUnknownSubcommands(cmd *cobra.Command) {
	if cmd.HasSubCommands() && !cmd.Runnable() {
		cmd.Args = cobra.NoArgs
		cmd.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
	}
}

package main

import (
	"github.com/spf13/cobra"

	"orch/cmd/manual"
	"orch/cmd/orchctl/internal/access"
	"orch/cmd/orchctl/internal/apply"
	"orch/cmd/orchctl/internal/backup"
	"orch/cmd/orchctl/internal/chaos"
	"orch/cmd/orchctl/internal/cli"
	"orch/cmd/orchctl/internal/container"
	"orch/cmd/orchctl/internal/dev"
	"orch/cmd/orchctl/internal/node"
	"orch/cmd/orchctl/internal/project"
	"orch/cmd/orchctl/internal/service"
	"orch/cmd/orchctl/internal/volume"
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
	s := &a.Session
	services, containers := service.Commands{Session: s}, container.Commands{Session: s}
	projects, nodes, backups := project.Commands{Session: s}, node.Commands{Session: s}, backup.Commands{Session: s}
	users := access.Commands{Session: s, Connector: &a.connector}

	addGroup("Services", apply.Command(s), services.List(), services.Service(), services.Describe(&a.connector),
		services.Get(), services.Scale(), services.History(), services.Rollback(), services.Restart(), services.Stop(),
		services.Start(), sameAs("service rm", services.Delete()))
	addGroup("Projects", projects.Project(), projects.Preview(), projects.Calls(), projects.Down())
	addGroup("Containers", containers.PS(), containers.Logs(), containers.Exec(), containers.Run(), containers.Forward())
	addGroup("Cluster", a.setupCommand(), nodes.Init(), a.statusCommand(), a.uiCommand(), services.Stats(),
		services.Requests(), services.Events(), a.notifyCommand(), a.wireGuardCommand(), a.upgradeCommand(),
		nodes.Transfer())
	addGroup("Nodes", sameAs("node ls", nodes.List()), nodes.Node(), nodes.Join(), nodes.Leave(), nodes.Label(),
		sameAs("node drain", nodes.Drain()), sameAs("node undrain", nodes.Undrain()), sameAs("node rm", nodes.Remove()))
	addGroup("Jobs", services.Job())
	addGroup("Volumes", volume.Commands{Session: s}.Volume())
	addGroup("Images", a.imagesCommand(), a.pushCommand(), a.registryCommand())
	addGroup("Access and certificates", users.Login(), users.Context(), users.Grant(), users.Revoke(), users.API(),
		users.Audit(), users.Token(), users.Trust(), users.CA(), users.Gossip(), users.Cert(), users.DNS())
	addGroup("Backup and recovery", backups.Backup(), backups.Snapshot(), a.recoverCommand())
	addGroup("Development", dev.Command(s), chaos.Commands{Session: s}.Chaos())

	const other = "Other commands"
	addGroup(other, a.versionCommand(), manual.Command("1"))
	root.SetHelpCommandGroupID(other)
	root.SetCompletionCommandGroupID(other)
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

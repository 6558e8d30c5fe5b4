package main

import (
	"github.com/spf13/cobra"

	"orch/cmd/orchctl/internal/access"
	"orch/cmd/orchctl/internal/apply"
	"orch/cmd/orchctl/internal/backup"
	"orch/cmd/orchctl/internal/chaos"
	"orch/cmd/orchctl/internal/cli"
	"orch/cmd/orchctl/internal/container"
	"orch/cmd/orchctl/internal/dev"
	"orch/cmd/orchctl/internal/node"
	"orch/cmd/orchctl/internal/postgres"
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

	var duplicates []*cobra.Command
	sameAs := func(subcommand string, cmd *cobra.Command) *cobra.Command {
		cmd.Short += " (same as '" + subcommand + "')"
		duplicates = append(duplicates, cmd)
		return cmd
	}

	addGroup("Everyday commands", apply.Command(s), services.List(), services.Env(), services.Describe(&a.connector),
		containers.Logs(), containers.Exec(), services.History(), services.Rollback(), projects.Preview(),
		a.statusCommand())
	addGroup("Services and projects", services.Service(), services.Get(), services.Scale(), services.Restart(),
		services.Stop(), services.Start(), services.Job(), containers.Run(), projects.Project(), projects.Down(),
		sameAs("service rm", services.Delete()))
	addGroup("Troubleshooting", a.uiCommand(), containers.PS(), containers.Forward(), services.Stats(),
		services.Requests(), services.Events(), projects.Calls(), a.notifyCommand())
	addGroup("Data and images", volume.Commands{Session: s}.Volume(), backups.Backup(), backups.Snapshot(),
		postgres.Command(s), a.imagesCommand(), a.pushCommand(), a.registryCommand())
	addGroup("Cluster and nodes", a.setupCommand(), nodes.Init(), a.wireGuardCommand(), a.upgradeCommand(),
		a.recoverCommand(), nodes.Transfer(), nodes.Node(), nodes.Join(), nodes.Leave(), nodes.Label(),
		sameAs("node ls", nodes.List()), sameAs("node drain", nodes.Drain()), sameAs("node undrain", nodes.Undrain()),
		sameAs("node rm", nodes.Remove()))
	addGroup("Access and certificates", users.Login(), users.Context(), users.Grant(), users.Revoke(), users.API(),
		users.Audit(), users.Token(), users.Trust(), users.CA(), users.Gossip(), users.Cert(), users.DNS())

	const other = "Other commands"
	addGroup(other, dev.Command(s), chaos.Commands{Session: s}.Chaos(), a.versionCommand(), manCommand())
	root.AddCommand(connectionTopic())
	omitFromHelp(root, duplicates)
	root.SetHelpCommandGroupID(other)
	root.SetCompletionCommandGroupID(other)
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

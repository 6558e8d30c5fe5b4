package root

import (
	"github.com/spf13/cobra"

	"orch/cmd/orchctl/admin/access"
	"orch/cmd/orchctl/admin/cert"
	"orch/cmd/orchctl/admin/chaos"
	"orch/cmd/orchctl/admin/cluster"
	"orch/cmd/orchctl/admin/dev"
	"orch/cmd/orchctl/admin/dns"
	"orch/cmd/orchctl/admin/node"
	"orch/cmd/orchctl/admin/notify"
	"orch/cmd/orchctl/admin/setup"
	"orch/cmd/orchctl/app/container"
	"orch/cmd/orchctl/app/deployment"
	"orch/cmd/orchctl/app/images"
	"orch/cmd/orchctl/app/job"
	"orch/cmd/orchctl/app/project"
	"orch/cmd/orchctl/app/schema"
	"orch/cmd/orchctl/app/service"
	"orch/cmd/orchctl/app/stats"
	"orch/cmd/orchctl/apply"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/data/backup"
	"orch/cmd/orchctl/data/snapshot"
	"orch/cmd/orchctl/data/volume"
	"orch/cmd/orchctl/postgres"
	"orch/cmd/orchctl/ui"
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
	services := service.Commands{Session: s}
	deployments := deployment.Commands{Session: s}
	containers := container.Commands{Session: s}
	statistics := stats.Commands{Session: s}
	projects := project.Commands{Session: s}
	images := images.Commands{Session: s}
	clusters := cluster.Commands{Session: s}
	nodes := node.Commands{Session: s}
	users := access.Commands{Session: s, Connector: &a.connector}

	var duplicates []*cobra.Command
	sameAs := func(subcommand string, cmd *cobra.Command) *cobra.Command {
		cmd.Short += " (same as '" + subcommand + "')"
		duplicates = append(duplicates, cmd)
		return cmd
	}

	addGroup("Everyday commands", apply.Command(s), services.List(), services.Env(), services.Describe(&a.connector),
		containers.Logs(), containers.Exec(), deployments.History(), deployments.Rollback(), projects.Preview(),
		clusters.Status())
	addGroup("Services and projects", services.Service(), services.Get(), services.Scale(), services.Restart(),
		services.Stop(), services.Start(), job.Commands{Session: s}.Job(), containers.Run(), projects.Project(),
		projects.Down(), sameAs("service rm", services.Delete()))
	addGroup("Troubleshooting", ui.Commands{Session: s, Connector: &a.connector}.UI(), containers.PS(),
		containers.Copy(), containers.Forward(), statistics.Stats(), statistics.Requests(), statistics.Clients(),
		services.Events(), projects.Calls(),
		notify.Commands{Session: s}.Notify())
	addGroup("Data and images", volume.Commands{Session: s}.Volume(), backup.Commands{Session: s}.Backup(),
		snapshot.Commands{Session: s}.Snapshot(), postgres.Command(s), images.Images(), images.Push(),
		images.Registry())
	addGroup("Cluster and nodes", setup.Commands{Session: s, Connector: &a.connector}.Setup(), nodes.Init(),
		clusters.WireGuard(), clusters.Upgrade(), clusters.Recover(), nodes.Transfer(), nodes.Node(), nodes.Join(),
		nodes.Leave(), nodes.Label(), sameAs("node ls", nodes.List()), sameAs("node drain", nodes.Drain()),
		sameAs("node undrain", nodes.Undrain()), sameAs("node rm", nodes.Remove()))
	addGroup("Access and certificates", users.Login(), users.Context(), users.Grant(), users.Revoke(), users.API(),
		users.Audit(), users.Token(), users.Trust(), users.CA(), users.Gossip(),
		cert.Commands{Session: s}.Cert(), dns.Commands{Session: s}.DNS())

	const other = "Other commands"
	addGroup(other, dev.Command(s), chaos.Commands{Session: s}.Chaos(), schema.Command(),
		a.versionCommand(), manCommand())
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

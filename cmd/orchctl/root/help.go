package root

import (
	"github.com/spf13/cobra"

	"orch/agent/lib/manpage"
)

const connectionHelp = `orchctl connects to the first of: --addr, $ORCH_ADDR, the context in --context or $ORCH_CONTEXT,
/run/orchd/orchd.sock, run/node*/orchd.sock in the current directory (from 'make up'), a node
started by 'orchctl dev up', and the current context (from 'orchctl login'). Connecting to a
HOST:PORT address requires the certificate of a context.

$ORCH_BUNDLE holds a bundle from 'orchctl grant --line', and needs no login. Only --context, or a
socket in --addr, overrides it.

Services and volumes have the names of a project's file. The project is the first of: -p,
$ORCH_PROJECT, a scoped user's only project, and the Compose file that apply would read here.`

// connectionTopic returns 'orchctl help connection'. The first line of the help points to it.
func connectionTopic() *cobra.Command {
	return &cobra.Command{Use: "connection", Long: connectionHelp, Hidden: true}
}

// manCommand writes the man pages. Cobra skips help topics, so orchctl(1) gets the topic in its description.
func manCommand() *cobra.Command {
	man := manpage.Command("1")
	man.PreRun = func(cmd *cobra.Command, _ []string) { cmd.Root().Long = cmd.Root().Short + ".\n\n" + connectionHelp }
	return man
}

// omitFromHelp keeps commands out of the list in 'orchctl help'. They are hidden only once help is printed,
// because a hidden command also loses its man page, the completion of its name, and suggestions.
func omitFromHelp(root *cobra.Command, commands []*cobra.Command) {
	help := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		for _, omitted := range commands {
			omitted.Hidden = true
		}
		help(cmd, args)
	})
}

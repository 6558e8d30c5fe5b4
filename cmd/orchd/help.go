package main

import (
	"cmp"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"orch/agent/lib/manpage"
)

// flagGroups are the sections of flags in --help and in the man page, in order. Every flag of
// orchd and its subcommands must be listed, or it is not shown.
var flagGroups = []struct {
	title string
	flags []string
}{
	{"Node", []string{"node-id", "data-dir", "volume-dir", "profile", "socket", "socket-group"}},
	{"Network", []string{"addr", "advertise-addr", "proxy-addr", "listen-all", "api-addr", "raft-addr", "gossip-addr", "metrics-addr", "firewall"}},
	{"Container", []string{"engine", "process-image", "registries", "allow-mount", "allow-metadata", "project-subnets"}},
	{"HTTPS and forwarding", []string{"tls-addr", "tls-cert", "tls-key", "redirect-http", "trusted-proxies", "proxy-protocol-from"}},
	{"Proxy limit",
		[]string{"max-connections", "max-in-flight", "max-queue", "max-head", "max-fields", "max-target", "min-body-rate", "min-body-after"}},
	{"Proxy timeout", []string{"hold", "planned-hold", "dial-timeout", "head-timeout", "body-timeout", "idle-timeout", "quiet-timeout", "gone-after"}},
	{"DNS failover", []string{"dns-name", "dns-server", "dns-key", "public-addr"}},
	{"Snapshot", []string{"snapshot-to", "snapshot-every", "snapshot-keep"}},
	{"Logging", []string{"log-level", "log-format", "access-log", "logs-keep", "logs-max-size", "stats-max-size", "audit-keep", "audit-max-size"}},
	{"Other", []string{"relieve", "keep-images", "no-descriptions", "help"}},
}

// forEachFlagGroup calls f for each group that contains flags of cmd, own or inherited.
func forEachFlagGroup(cmd *cobra.Command, f func(title string, flags *pflag.FlagSet)) {
	cmd.InitDefaultHelpFlag()
	for _, group := range flagGroups {
		flags := pflag.NewFlagSet(group.title, pflag.ContinueOnError)
		flags.SortFlags = false
		for _, name := range group.flags {
			if flag := cmd.Flag(name); flag != nil {
				flags.AddFlag(flag)
			}
		}
		if flags.HasFlags() {
			f(group.title+" flags", flags)
		}
	}
}

// usageWidth is the column at which flag descriptions are wrapped.
const usageWidth = 120

// printUsage is cobra's usage text with the flags in groups.
func printUsage(cmd *cobra.Command) error {
	var text strings.Builder
	fmt.Fprintf(&text, "Usage:\n  %s\n", cmd.UseLine())
	if cmd.HasAvailableSubCommands() {
		fmt.Fprintf(&text, "  %s [command]\n", cmd.CommandPath())
	}
	if cmd.HasExample() {
		fmt.Fprintf(&text, "\nExamples:\n%s\n", cmd.Example)
	}

	if cmd.HasAvailableSubCommands() {
		text.WriteString("\nCommands:\n")
		for _, sub := range cmd.Commands() {
			if !sub.Hidden {
				fmt.Fprintf(&text, "  %-*s %s\n", sub.NamePadding(), sub.Name(), sub.Short)
			}
		}
	}

	forEachFlagGroup(cmd, func(title string, flags *pflag.FlagSet) {
		fmt.Fprintf(&text, "\n%s:\n%s", title, flags.FlagUsagesWrapped(usageWidth))
	})

	if cmd.HasAvailableSubCommands() {
		fmt.Fprintf(&text, "\nUse \"%s [command] --help\" for more information about a command.\n", cmd.CommandPath())
	}

	_, err := io.WriteString(cmd.OutOrStderr(), text.String())
	return err
}

// manCommand writes the man pages. Cobra can only print flags as one sorted list, so orchd(8)
// gets the groups as part of its description, and the flags are then hidden from cobra.
func manCommand() *cobra.Command {
	man := manpage.Command("8")
	man.PreRun = func(cmd *cobra.Command, _ []string) {
		root := cmd.Root()
		addManOptions(root)
		root.Flags().VisitAll(func(flag *pflag.Flag) { flag.Hidden = true })
	}
	return man
}

// addManOptions appends the grouped flags, as Markdown, to the description of the root command.
// The pages of its subcommands refer to that list.
func addManOptions(root *cobra.Command) {
	var text strings.Builder
	forEachFlagGroup(root, func(title string, flags *pflag.FlagSet) {
		fmt.Fprintf(&text, "\n### %s\n\n", title)
		flags.VisitAll(func(flag *pflag.Flag) {
			fmt.Fprintf(&text, "**--%s**=%s\n\t%s\n\n", flag.Name, manDefault(flag), flag.Usage)
		})
	})
	root.Long = cmp.Or(root.Long, root.Short) + "\n\n# OPTIONS\n" + text.String()
	root.Use += " [flags]" // cobra omits this once all flags are hidden
	for _, sub := range root.Commands() {
		sub.Long = cmp.Or(sub.Long, sub.Short) + "\n\nThe flags that this command inherits are described in **orchd(8)**."
	}
}

func manDefault(flag *pflag.Flag) string {
	if flag.Value.Type() == "string" {
		return strconv.Quote(flag.DefValue)
	}
	return flag.DefValue
}

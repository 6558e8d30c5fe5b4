// Package manpage generates a command's man pages from its help texts.
package manpage

import (
	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
)

// Command returns a hidden subcommand that writes the man pages of its root command, for the given
// manual section.
func Command(section string) *cobra.Command {
	return &cobra.Command{
		Use: "man DIR", Short: "Write the man pages to a directory", Args: cobra.ExactArgs(1), Hidden: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			root := cmd.Root()
			root.DisableAutoGenTag = true // the tag contains the date, which would make the pages irreproducible
			return doc.GenManTree(root, &doc.GenManHeader{Section: section, Source: "orch", Manual: "orch"}, args[0])
		},
	}
}

package images

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
)

// Registry returns 'orchctl registry'.
func (a Commands) Registry() *cobra.Command {
	cmd := &cobra.Command{Use: "registry", Short: "Manage registry credentials"}
	cmd.AddCommand(a.registryLoginCommand(), a.registryListCommand(), &cobra.Command{
		Use: "logout HOST", Short: "Remove the credentials for a registry", Args: cobra.ExactArgs(1),
		Example: "  orchctl registry logout registry.example",
		RunE: a.RunWithClient(func(ctx context.Context, c *api.Client, args []string) error {
			if err := c.RemoveRegistry(ctx, args[0]); err != nil {
				return err
			}
			return a.PrintResult(map[string]string{"forgotten": args[0]},
				"removed the credentials for %s; images that were already pulled are kept", args[0])
		}),
	})
	return cmd
}

func (a Commands) registryLoginCommand() *cobra.Command {
	var user, file string
	cmd := &cobra.Command{
		Use: "login HOST", Short: "Store registry credentials for all nodes", Args: cobra.ExactArgs(1),
		Long: `Store registry credentials for all nodes.

The password is read from --password-file or stdin, and is stored encrypted. Without stored
credentials, a node uses the Docker config.json of orchd's user, including credential helpers.
For Amazon ECR it uses the machine's IAM role.`,
		Example: "  orchctl registry login registry.example -u deploy\n  pass show registry | orchctl registry login docker.io -u acme",
		RunE: func(cmd *cobra.Command, args []string) error {
			if user == "" {
				return errors.New("--user is required, for example -u deploy")
			}

			password, err := cli.PromptSecret(file, cmd.InOrStdin(), a.Stderr, "Password")
			if err != nil {
				return fmt.Errorf("--password-file: %w", err)
			}
			if password == "" {
				return errors.New("the password is empty: pass it on stdin or with --password-file")
			}

			return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
				if err := c.PutRegistry(ctx, args[0], user, password); err != nil {
					return err
				}
				return a.PrintResult(map[string]string{"registry": args[0], "user": user}, "all nodes now log in to %s as %s",
					args[0], user)
			})
		},
	}

	cmd.Flags().StringVarP(&user, "user", "u", "", "User name")
	cmd.Flags().StringVar(&file, "password-file", "", "File with the password (- for stdin)")
	return cmd
}

func (a Commands) registryListCommand() *cobra.Command {
	return &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Short: "List the registries with stored credentials", Args: cobra.NoArgs,
		Example: "  orchctl registry list",
		RunE: cli.Show(a.Session, (*api.Client).Registries, func(w io.Writer, list []api.RegistryInfo) {
			fmt.Fprintln(w, "REGISTRY\tUSER\tSINCE\tBY")
			for _, r := range list {
				cli.Fprintf(w, "%s\t%s\t%s\t%s\n", r.Host, r.User, r.Since.Local().Format(time.DateTime), r.By)
			}
		}),
	}
}

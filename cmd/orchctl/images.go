package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/docker/go-units"
	"github.com/spf13/cobra"

	"orch/agent/api"
)

func (a *app) imagesCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "images", Short: "The images that the cluster keeps: for what, how big, and which nodes have them", Args: cobra.NoArgs, Example: "  orchctl images\n  orchctl images prune --dry-run",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.withClient(cmd, func(ctx context.Context, c *api.Client) error {
				list, err := c.Images(ctx, true)
				if err != nil {
					return err
				}
				return a.print(list, func(w io.Writer) { imagesTable(w, list) })
			})
		},
	}
	cmd.AddCommand(a.imagesPruneCommand())
	return cmd
}

func imagesTable(w io.Writer, list []api.ImageInfo) {
	fmt.Fprintln(w, "IMAGE\tKEY\tSIZE\tREVISIONS\tNODES")
	for _, i := range list {
		size := "-"
		if i.Size > 0 {
			size = units.HumanSize(float64(i.Size))
		}
		var nodes []string
		for _, n := range i.Nodes {
			switch {
			case n.Has:
				nodes = append(nodes, n.Node)
			default:
				nodes = append(nodes, fmt.Sprintf("not %s (%s)", n.Node, reasonOrUnknown(n.Reason)))
			}
		}
		_, digits, _ := strings.Cut(i.Key, ":")
		revisions := strings.Join(i.Services, ", ")
		if revisions == "" {
			revisions = "-"
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", i.Name, digits[:min(12, len(digits))], size, revisions, strings.Join(nodes, ", "))
	}
}

func reasonOrUnknown(reason string) string {
	if reason == "" {
		return "it has not said why"
	}
	return reason
}

func (a *app) imagesPruneCommand() *cobra.Command {
	var dry bool
	cmd := &cobra.Command{
		Use: "prune", Short: "Let go of the images that were pushed and that no revision names", Args: cobra.NoArgs, Example: "  orchctl images prune --dry-run",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.withClient(cmd, func(ctx context.Context, c *api.Client) error {
				list, err := c.PruneImages(ctx, dry)
				if err != nil {
					return err
				}
				what := "let go"
				if dry {
					what = "would go"
				}
				return a.print(list, func(w io.Writer) {
					for _, i := range list {
						fmt.Fprintf(w, "%s\t%s\n", i.Name, what)
					}
					if len(list) == 0 {
						fmt.Fprintln(w, "every image is needed by a revision")
					}
				})
			})
		},
	}
	cmd.Flags().BoolVar(&dry, "dry-run", false, "only say which")
	return cmd
}

func (a *app) registryCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "registry", Short: "The registries that need a password"}
	cmd.AddCommand(a.registryLoginCommand(), a.registryListCommand(), &cobra.Command{
		Use: "logout HOST", Short: "Forget the password of a registry", Args: cobra.ExactArgs(1), Example: "  orchctl registry logout registry.example",
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withClient(cmd, func(ctx context.Context, c *api.Client) error {
				if err := c.RemoveRegistry(ctx, args[0]); err != nil {
					return err
				}
				return a.printResult(map[string]string{"forgotten": args[0]}, "the password of %s is forgotten; what the nodes have of it stays", args[0])
			})
		},
	})
	return cmd
}

func (a *app) registryLoginCommand() *cobra.Command {
	var user, file string
	cmd := &cobra.Command{
		Use: "login HOST", Short: "Give every node a password for a registry", Args: cobra.ExactArgs(1),
		Long: `Give every node a password for a registry.

It is read from --password-file, or else from standard input, and kept sealed. Without one a
node asks by what Docker's config.json has for orchd's user, helpers included, and Amazon ECR
by the role of its machine.`,
		Example: "  orchctl registry login registry.example -u deploy\n  pass show registry | orchctl registry login docker.io -u acme",
		RunE: func(cmd *cobra.Command, args []string) error {
			if user == "" {
				return errors.New("--user: name the account, for example -u deploy")
			}
			password, err := promptSecret(file, cmd.InOrStdin(), a.stderr, "Password")
			if err != nil {
				return fmt.Errorf("--password-file: %w", err)
			}
			if password == "" {
				return errors.New("the password is empty: give it by standard input, or name a file with --password-file")
			}
			return a.withClient(cmd, func(ctx context.Context, c *api.Client) error {
				if err := c.PutRegistry(ctx, args[0], user, password); err != nil {
					return err
				}
				return a.printResult(map[string]string{"registry": args[0], "user": user}, "every node asks %s as %s", args[0], user)
			})
		},
	}
	cmd.Flags().StringVarP(&user, "user", "u", "", "the account")
	cmd.Flags().StringVar(&file, "password-file", "", "a file with the password; - is standard input")
	return cmd
}

func (a *app) registryListCommand() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "The registries with a password, and whose it is", Args: cobra.NoArgs, Example: "  orchctl registry list",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.withClient(cmd, func(ctx context.Context, c *api.Client) error {
				list, err := c.Registries(ctx)
				if err != nil {
					return err
				}
				return a.print(list, func(w io.Writer) {
					fmt.Fprintln(w, "REGISTRY\tUSER\tSINCE\tBY")
					for _, r := range list {
						fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", r.Host, r.User, r.Since.Local().Format(time.DateTime), r.By)
					}
				})
			})
		},
	}
}

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/docker/go-units"
	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/internal/cli"
	"orch/cmd/orchctl/internal/selection"
)

func (a *app) imagesCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "images", Short: "List images with their sizes, revisions and nodes", Args: cobra.NoArgs,
		Example: "  orchctl images\n  orchctl images prune --dry-run",
		RunE: a.RunWithClient(func(ctx context.Context, c *api.Client, _ []string) error {
			project, err := selection.Explicit(ctx, &a.Session, c)
			if err != nil {
				return err
			}
			list, err := c.Images(ctx, true)
			if err != nil {
				return err
			}
			list = slices.DeleteFunc(list, func(i api.ImageInfo) bool { return project != "" && !slices.Contains(i.Projects, project) })
			return a.Print(list, func(w io.Writer) { imagesTable(w, list) })
		}),
	}
	cmd.AddCommand(a.imagesPruneCommand())
	return cmd
}

func imagesTable(w io.Writer, list []api.ImageInfo) {
	hasProjects := slices.ContainsFunc(list, func(i api.ImageInfo) bool { return len(i.ProjectNames) > 0 })
	fmt.Fprint(w, "IMAGE\tKEY\tSIZE\tREVISIONS\tNODES")
	if hasProjects {
		fmt.Fprint(w, "\tPUSHED FOR")
	}
	fmt.Fprintln(w)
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
		revisions := cli.OrDash(strings.Join(i.Services, ", "))
		cli.Fprintf(w, "%s\t%s\t%s\t%s\t%s", i.Name, digits[:min(12, len(digits))], size, revisions, strings.Join(nodes, ", "))
		if hasProjects {
			var projects []string
			for _, n := range i.ProjectNames {
				projects = append(projects, n.Project)
			}
			slices.Sort(projects)
			cli.Fprintf(w, "\t%s", cmp.Or(strings.Join(slices.Compact(projects), ", "), "-"))
		}
		fmt.Fprintln(w)
	}
}

func reasonOrUnknown(reason string) string { return cmp.Or(reason, "no reason reported") }

func (a *app) imagesPruneCommand() *cobra.Command {
	var dry bool
	cmd := &cobra.Command{
		Use: "prune", Short: "Remove unused pushed images", Args: cobra.NoArgs, Example: "  orchctl images prune --dry-run",
		RunE: a.RunWithClient(func(ctx context.Context, c *api.Client, _ []string) error {
			project, err := selection.Explicit(ctx, &a.Session, c)
			if err != nil {
				return err
			}
			list, err := c.PruneProjectImages(ctx, project, dry)
			if err != nil {
				return err
			}
			outcome := "removed"
			if dry {
				outcome = "would be removed"
			}
			return a.Print(list, func(w io.Writer) {
				for _, i := range list {
					cli.Fprintf(w, "%s\t%s\n", i.Name, outcome)
				}
				if len(list) == 0 {
					fmt.Fprintln(w, "no unused images")
				}
			})
		}),
	}
	cmd.Flags().BoolVar(&dry, "dry-run", false, "List the images without removing them")
	return cmd
}

func (a *app) registryCommand() *cobra.Command {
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

func (a *app) registryLoginCommand() *cobra.Command {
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

func (a *app) registryListCommand() *cobra.Command {
	return &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Short: "List the registries with stored credentials", Args: cobra.NoArgs,
		Example: "  orchctl registry list",
		RunE: cli.Show(&a.Session, (*api.Client).Registries, func(w io.Writer, list []api.RegistryInfo) {
			fmt.Fprintln(w, "REGISTRY\tUSER\tSINCE\tBY")
			for _, r := range list {
				cli.Fprintf(w, "%s\t%s\t%s\t%s\n", r.Host, r.User, r.Since.Local().Format(time.DateTime), r.By)
			}
		}),
	}
}

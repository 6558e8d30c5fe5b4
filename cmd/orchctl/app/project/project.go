// Package project has the commands that manage projects and their previews. Package selection
// decides which project another command means.
package project

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/go-units"
	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/selection"
	"orch/fsm"
	"orch/fsm/appspec"
)

// Commands creates the commands of this package.
type Commands struct{ *cli.Session }

type invocation struct{ selection.Invocation }

// Project returns 'orchctl project'.
func (a Commands) Project() *cobra.Command {
	return cli.ParentCommand("project", "Manage projects (ls, create, set, isolate, rm)",
		a.listProjectsCommand(), a.createProjectCommand(), a.setProjectCommand(), a.isolateProjectCommand(), a.removeProjectCommand())
}

func (a Commands) listProjectsCommand() *cobra.Command {
	return &cobra.Command{
		Use: "ls", Aliases: []string{"list"}, Short: "List projects", Args: cobra.NoArgs, Example: "  orchctl project ls",
		Long: `List projects. -o wide adds what each uses of the cluster's addresses, ports and state, and its
share of them. The previews of a project have one share together, which each of their rows shows.`,
		RunE: cli.Show(a.Session, (*api.Client).Projects, func(w io.Writer, list []api.ProjectInfo) {
			projectsTable(w, list, a.Wide)
		}),
	}
}

func projectsTable(w io.Writer, list []api.ProjectInfo, wide bool) {
	header := "PROJECT\tMODE\tSERVICES\tVOLUMES\tALLOWED HOSTS\tALLOWED PORTS"
	if wide {
		header += "\tADDRESSES\tCONTAINER PORTS\tSPECS\tSTATE"
	}
	fmt.Fprintln(w, header)

	for _, p := range list {
		mode := "open"
		if p.Isolated {
			mode = "isolated"
		}
		if len(unmovedServices(p)) > 0 {
			mode = "isolating"
		}

		if p.PreviewOf != "" {
			mode = selection.PreviewKind(p) + " of " + p.PreviewOf
		}
		if p.CallAll {
			mode += ", calls all"
		}
		if p.LowPriority {
			mode += ", low priority"
		}

		ports := make([]string, len(p.Ports))
		for i, port := range p.Ports {
			ports[i] = strconv.Itoa(port)
		}
		cli.Fprintf(w, "%s\t%s\t%d\t%d\t%s\t%s", p.Name, mode, len(p.Services), len(p.Volumes),
			cli.OrDash(strings.Join(p.Hosts, ",")), cli.OrDash(strings.Join(ports, ",")))

		if wide {
			fmt.Fprint(w, usageCells(p.Usage, p.Share))
		}

		fmt.Fprintln(w)
	}

	if len(list) == 0 {
		fmt.Fprintln(w, "(no projects: create one with 'orchctl project create NAME')")
	}

	printPreviewSettings(w, list)
}

// usageCells shows what a project uses of its share.
func usageCells(used, share fsm.Usage) string {
	size := func(bytes int) string { return units.BytesSize(float64(bytes)) }
	return fmt.Sprintf("\t%d/%d\t%d/%d\t%s/%s\t%s/%s", used.Addresses, share.Addresses, used.Ports, share.Ports,
		size(used.SpecBytes), size(share.SpecBytes), size(used.StateBytes), size(share.StateBytes))
}

// projectFlags are the settings that create and set take.
type projectFlags struct {
	hosts, ports []string
	callAll      bool
	maxShare     string
	lowPriority  bool
	previews     previewFlags
}

func (f *projectFlags) register(cmd *cobra.Command) {
	cmd.Flags().StringSliceVar(&f.hosts, "host", nil, "Host that scoped users may serve, such as staging.example.com or *.example.com; may be repeated")
	cmd.Flags().StringSliceVar(&f.ports, "port", nil, "Port that scoped users may publish; may be repeated")
	cmd.Flags().BoolVar(&f.callAll, "call-all", false, "Let the project call the services of every project, for monitoring")
	cmd.Flags().StringVar(&f.maxShare, "max-share", "",
		"Part of the cluster's addresses, ports and state that scoped users may take for the project (default 25%)")
	cmd.Flags().BoolVar(&f.lowPriority, "low-priority", false,
		"Make its new containers yield CPU and be killed first when memory runs out")
	f.previews.register(cmd)
}

func (a Commands) readSettings(cmd *cobra.Command, f projectFlags) (s fsm.ProjectSettings, err error) {
	s = fsm.ProjectSettings{Hosts: []string{}, Ports: []int{}, CallAll: f.callAll, LowPriority: f.lowPriority}
	if f.maxShare != "" {
		number, hasSign := strings.CutSuffix(f.maxShare, "%")
		s.MaxShare, err = strconv.Atoi(number)
		if err != nil || !hasSign || s.MaxShare < 1 || s.MaxShare > 100 {
			return s, fmt.Errorf("--max-share %q: expected a whole percentage from 1%% to 100%%", f.maxShare)
		}
	}

	for _, host := range f.hosts {
		s.Hosts = append(s.Hosts, appspec.NormalHost(strings.TrimSpace(host)))
	}

	for _, text := range f.ports {
		port, err := strconv.Atoi(strings.TrimSpace(text))
		if err != nil {
			return s, fmt.Errorf("--port %q: expected a number from 1 to 65535", text)
		}
		s.Ports = append(s.Ports, port)
	}

	slices.Sort(s.Hosts)
	slices.Sort(s.Ports)
	s.Hosts, s.Ports = slices.Compact(s.Hosts), slices.Compact(s.Ports)
	s.Previews, err = a.readPreviewSettings(cmd, f.previews)
	return s, err
}

func (a Commands) createProjectCommand() *cobra.Command {
	var flags projectFlags
	cmd := &cobra.Command{
		Use: "create NAME", Short: "Create an isolated project", Args: cobra.ExactArgs(1),
		Long: `Create an isolated project. Its services and volumes are called PROJECT-NAME in the cluster. Its
containers call only its own services and those that name it in shared_with, and other projects
cannot call it. Apply a file to it with 'orchctl apply -p NAME'.`,
		Example: "  orchctl project create shop-staging --host staging.example.com",
		RunE: func(cmd *cobra.Command, args []string) error {
			settings, err := a.readSettings(cmd, flags)
			if err != nil {
				return err
			}

			return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
				return a.createProject(ctx, cmd, c, api.NewProject{Name: args[0], ProjectSettings: settings})
			})
		},
	}

	flags.register(cmd)
	return cmd
}

func (a Commands) createProject(ctx context.Context, cmd *cobra.Command, c *api.Client, p api.NewProject) error {
	const ready = "isolated project %s is ready; deploy to it with 'orchctl apply -p %[1]s'%s"
	result := map[string]string{"created": p.Name}

	var login previewLogin
	if needsDefaultLogin(cmd, p.Previews) {
		stored, err := readProject(ctx, c, p.Name)
		if err != nil {
			return err
		}
		if wasCreatedWithLogin(stored, p.ProjectSettings) { // the cluster would take another password for a conflict
			return a.PrintUnchanged(result, ready, p.Name, "")
		}
		if login, err = generateLogin(stored.Previews); err != nil {
			return err
		}
		p.Previews.BasicAuth = login.hashes
	}

	unchanged, err := c.RunChange(ctx, func(ctx context.Context) error { return c.CreateProject(ctx, p) })
	if err != nil {
		return err
	}

	return a.PrintState(unchanged, login.addTo(result), ready, p.Name, login.describe(p.Name))
}

func (a Commands) setProjectCommand() *cobra.Command {
	var flags projectFlags
	cmd := &cobra.Command{
		Use: "set NAME", Short: "Change the settings of a project", Args: cobra.ExactArgs(1),
		Long: `Change the settings of a project. Each flag replaces its whole list, and '' empties it. Services
that are running keep their hosts and ports.`,
		Example: "  orchctl project set shop-staging --host staging.example.com --port 5433\n  orchctl project set monitoring --call-all=false\n" +
			"  orchctl project set shop-staging --preview-domain preview.example.net --preview-auth team",
		RunE: func(cmd *cobra.Command, args []string) error {
			settings, err := a.readSettings(cmd, flags)
			if err != nil {
				return err
			}

			change := api.ProjectChange{Previews: selection.PreviewChange(settings.Previews, cmd.Flags().Changed)}
			if cmd.Flags().Changed("host") {
				change.Hosts = &settings.Hosts
			}
			if cmd.Flags().Changed("port") {
				change.Ports = &settings.Ports
			}

			if cmd.Flags().Changed("call-all") {
				change.CallAll = &settings.CallAll
			}
			if cmd.Flags().Changed("max-share") {
				change.MaxShare = &settings.MaxShare
			}
			if cmd.Flags().Changed("low-priority") {
				change.LowPriority = &settings.LowPriority
			}

			if change == (api.ProjectChange{}) {
				return fmt.Errorf("nothing to set for project %s: pass a flag such as --host, --port, --call-all or --preview-domain", args[0])
			}

			return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
				var login previewLogin
				if needsDefaultLogin(cmd, settings.Previews) {
					if login, err = addLoginToChange(ctx, c, args[0], &change.Previews); err != nil {
						return err
					}
				}

				unchanged, err := c.RunChange(ctx, func(ctx context.Context) error {
					return c.SetProject(ctx, args[0], change)
				})
				if err != nil {
					return err
				}
				return a.PrintState(unchanged, login.addTo(map[string]string{"set": args[0]}),
					"project %s is up to date; 'orchctl project ls' shows its settings%s",
					args[0], login.describe(args[0]))
			})
		},
	}

	flags.register(cmd)
	return cmd
}

func (a Commands) removeProjectCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "rm NAME", Aliases: []string{"remove"}, Short: "Remove a project that has no services or volumes", Args: cobra.ExactArgs(1),
		Long: `Remove a project that has no services or volumes; see 'orchctl down'. The project and its previews are
also dropped from shared_with and from the grants of users. A user who had no other project is revoked.

The variables that the project has kept are deleted. The command names them, and asks in a terminal.`,
		Example: "  orchctl down -p shop-staging --volumes\n  orchctl project rm shop-staging",
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
				return a.removeProject(ctx, cmd, c, args[0])
			})
		},
	}
	cmd.Flags().BoolP("yes", "y", false, "Do not prompt for confirmation")
	return cmd
}

func (a Commands) removeProject(ctx context.Context, cmd *cobra.Command, c *api.Client, name string) error {
	effects, revoked, err := removalEffects(ctx, c, name)
	if err != nil {
		return err
	}

	variables, err := a.confirmProjectVariables(ctx, cmd, c, name)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(cmd.Context(), a.Timeout) // the prompt does not count
	defer cancel()

	if err := c.RemoveProject(ctx, name); err != nil {
		return err
	}

	result := map[string]any{"removed": name}
	if len(revoked) > 0 {
		result["revoked"] = revoked
	}
	if len(variables) > 0 {
		result["variables"] = variables
	}

	return a.PrintResult(result, "project %s is removed%s", name, effects)
}

// removalEffects describes what else changes when a project is removed, one line for each.
func removalEffects(ctx context.Context, c *api.Client, name string) (text string, revoked []string, err error) {
	projects, err := c.Projects(ctx)
	if err != nil {
		return "", nil, err
	}

	unowned, err := servicesWithoutProject(ctx, c)
	if err != nil {
		return "", nil, err
	}

	isDropped := func(entry string) bool { return strings.TrimPrefix(entry, appspec.PreviewsPrefix) == name }
	for _, p := range append(projects, api.ProjectInfo{Services: unowned}) {
		if p.Name == name && p.PreviewOf != "" {
			return "", nil, errIsPreview(p)
		}
		for _, s := range p.Services {
			if slices.ContainsFunc(s.SharedWith, isDropped) {
				text += fmt.Sprintf("\n  service %s is no longer shared with it; remove the entry from its file too", s.Name)
			}
		}
	}

	trust, err := c.Trust(ctx)
	for _, user := range trust.Users {
		switch kept := slices.DeleteFunc(user.Projects.Projects(), isDropped); {
		case !user.Projects.HasPreviewsOf(name):
		case len(kept) == 0:
			text, revoked = text+fmt.Sprintf("\n  user %s is revoked", user.Name), append(revoked, user.Name)
		default:
			text += fmt.Sprintf("\n  user %s keeps only %s", user.Name, fsm.NewUserScope(kept...))
		}
	}

	return text, revoked, err
}

// servicesWithoutProject returns the services that no api.ProjectInfo has, with their shared_with.
func servicesWithoutProject(ctx context.Context, c *api.Client) (list []api.ProjectService, err error) {
	owners, err := c.Owners(ctx)
	for _, name := range slices.Sorted(maps.Keys(owners.Services)) {
		if owners.Services[name] != "" {
			continue
		}
		spec, err := c.Spec(ctx, name, 0)
		if err != nil && !errors.Is(err, fsm.ErrNoSuchService) { // it may just have been removed
			return nil, err
		}
		list = append(list, api.ProjectService{Name: name, SharedWith: spec.SharedWith})
	}
	return list, err
}

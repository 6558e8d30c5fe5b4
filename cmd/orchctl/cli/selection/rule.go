package selection

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
)

// Kind is what the names in a command's arguments stand for.
type Kind int

// The kinds of names.
const (
	Services Kind = iota // SERVICE or SERVICE/NUMBER
	Jobs                 // SERVICE/JOB, which has no completion
	Volumes              // VOLUME or VOLUME.REPLICA
)

// AllArgs is the Rule.Args of a command whose arguments are all names.
const AllArgs = 1 << 30

// Rule says how a command uses the chosen project. The zero value is that of a list that takes no names.
type Rule struct {
	Kind Kind
	// Args is how many leading arguments are names, and Flag is a flag whose value is one, or a list.
	Args int
	Flag string
	// NextArg has the values that completion offers after the name of a service.
	NextArg []string
	// Whole is set if the command means the whole project when it gets no name.
	Whole bool
	// Changes is set if it may change something, and so prints its project, and asks before it leaves that.
	Changes bool
	// Destroys reports whether, with its flags, it deletes or replaces data, variables or a service. Nil means never.
	Destroys func() bool
	// PassesOutput is set if its output is that of a container's program.
	PassesOutput bool
	// Removed is set if a name may be that of a service which the project no longer has.
	Removed bool
	// Absent is set for the commands of variables, which a project can have without their service.
	Absent AbsentRule
	// Undeployed is set if a name may be that of a service which only the file of an applied project has.
	Undeployed bool
}

// Bind gives its handler and its completion to a command that takes or lists services or volumes, and
// whose flags are defined. The handler sees only the cluster's names. I lets a package add its own
// methods to the invocation.
func Bind[I ~struct{ Invocation }](cmd *cobra.Command, session *cli.Session, rule Rule,
	handler func(I, []string) error) *cobra.Command {
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if name, given := session.ExplicitProject(); name == "" && !rule.needsProject(cmd, args, given) {
			return handler(I{Invocation{Session: session}}, args)
		}

		a, c := choose(cmd.Context(), *session, rule)
		if a.connectErr != nil {
			if cmd.Context().Err() != nil {
				return errors.New("interrupted; nothing was done")
			}
			return cmp.Or(handler(I{a}, args), a.connectErr) // it reports invalid arguments first, and cannot connect
		}
		defer c.Close()

		args, err := a.translateNames(cmd, c, rule, args)
		if err != nil {
			return err
		}

		cmd.SetContext(api.WithProjects(cmd.Context(), a.projectsToRead(cmd, rule, args)))
		return handler(I{a}, args)
	}

	if rule.Args > 0 && rule.Kind != Jobs {
		rule.addCompletion(cmd, session)
	}

	return cmd
}

// projectsToRead returns the only projects whose services the command needs, or nil if it needs all. A volume may
// be mounted by those of any project.
func (a Invocation) projectsToRead(cmd *cobra.Command, rule Rule, args []string) (projects []string) {
	switch {
	case rule.Kind == Volumes || a.AbsentService != nil || len(a.AbsentNames) > 0:
		return nil
	case a.Project.Strict || rule.meansWholeProject(cmd, args):
		return []string{a.Project.Name}
	}

	names := args[:min(len(args), rule.Args)]
	if flag := cmd.Flags().Lookup(rule.Flag); flag != nil && flag.Changed {
		names = slices.Concat(names, strings.Split(strings.Trim(flag.Value.String(), "[]"), ","))
	}

	for _, arg := range names {
		name, _, _ := strings.Cut(arg, "/")
		owner, found := a.Project.find(func(p api.ProjectInfo) bool { return hasService(p, name) })
		if !found {
			return nil
		}
		projects = append(projects, owner.Name)
	}

	return slices.Compact(slices.Sorted(slices.Values(projects)))
}

// addCompletion offers the names of the project's file. For a volume, it offers nodes for the flag
// --node or else for the second argument.
func (r Rule) addCompletion(cmd *cobra.Command, session *cli.Session) {
	nodes, hasNodeFlag := session.CompleteNode, cmd.Flags().Lookup("node") != nil
	if hasNodeFlag {
		cmd.RegisterFlagCompletionFunc("node", func(cmd *cobra.Command, _ []string,
			prefix string) ([]string, cobra.ShellCompDirective) {
			return nodes(cmd, nil, prefix)
		})
	}

	cmd.ValidArgsFunction = func(
		cmd *cobra.Command, args []string, prefix string,
	) ([]string, cobra.ShellCompDirective) {
		switch {
		case len(args) < r.Args:
			return session.Offer(cmd, prefix, func(ctx context.Context, c *api.Client) ([]string, error) {
				p, err := Choose(ctx, session, c)
				if err != nil {
					return nil, err
				}
				names, err := r.Kind.namesInCluster(cmd.Context(), c)
				names = p.Complete(names, r.Kind == Volumes)
				return slices.DeleteFunc(names, func(name string) bool { return slices.Contains(args, name) }), err
			})
		case len(args) > 1:
			return nil, cobra.ShellCompDirectiveNoFileComp
		case r.Kind == Volumes && !hasNodeFlag:
			return nodes(cmd, nil, prefix)
		}

		return cli.WithPrefix(r.NextArg, prefix), cobra.ShellCompDirectiveNoFileComp
	}
}

func (k Kind) namesInCluster(ctx context.Context, c *api.Client) (names []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, cli.CompleteTimeout)
	defer cancel()
	if k != Volumes {
		status, err := c.Status(ctx)
		return cli.ServiceNames(status), err
	}
	list, err := c.Volumes(ctx, cli.WithoutSizes)
	for _, v := range list {
		names = append(names, v.Name)
	}
	return names, err
}

// needsProject reports whether a command that was given no project's name has to look for one. A
// list does not: the node filters it for a scoped user.
func (r Rule) needsProject(cmd *cobra.Command, args []string, clusterNames bool) bool {
	if r.getsNames(cmd, args) {
		return !clusterNames
	}
	return r.Whole
}

func (r Rule) meansWholeProject(cmd *cobra.Command, args []string) bool {
	return r.Whole && !r.getsNames(cmd, args)
}

func (r Rule) getsNames(cmd *cobra.Command, args []string) bool {
	hasNameArgument := r.Args > 0 && len(args) > 0
	return hasNameArgument || cmd.Flags().Changed(r.Flag)
}

// translateNames returns the arguments with the cluster's names, and translates the rule's flag.
func (a *Invocation) translateNames(cmd *cobra.Command, c *api.Client, rule Rule, args []string) ([]string, error) {
	ctx, cancel := context.WithTimeout(cmd.Context(), a.Timeout)
	defer cancel()

	// A script that captures both streams together would take a notice for a part of the result.
	quiet := (rule.PassesOutput || a.Output == "json") && a.OnePipe
	inside := a.Project.Strict
	var outside []string
	var err error
	translate := func(arg string) string {
		t, suffix, nameErr := a.Project.resolve(ctx, c, rule.Kind, arg)
		if absent, absentErr := a.Project.absentService(ctx, c, rule.Absent, arg); absent.Absent || absentErr != nil {
			t, nameErr = absent, absentErr
			a.AbsentNames = append(a.AbsentNames, t.Name)
		}
		if name := a.Project.undeployedService(arg); rule.Undeployed && name != "" {
			t, nameErr = a.Project.inside(name), nil
			a.Undeployed = true
		}
		if nameErr != nil && rule.Removed && a.Project.Exists {
			a.AbsentService = errors.Join(a.AbsentService, nameErr)
			return arg
		}

		if refusal := rule.checkTarget(t); refusal != nil {
			err = errors.Join(err, refusal)
			return arg
		}
		if t.outside != nil {
			outside = append(outside, t.outside.meaning)
		}

		if t.Warning != "" && (!quiet || t.InCopy) {
			fmt.Fprintln(a.Stderr, "warning:", t.Warning)
		}

		inside, err = inside || t.Inside, errors.Join(err, nameErr)
		return t.Name + suffix
	}

	var out []string
	for i, arg := range args {
		if i >= rule.Args {
			out = append(out, arg)
		} else if name := translate(arg); !slices.Contains(out, name) { // a name and its alias are one service
			out = append(out, name)
		}
	}

	if flag := cmd.Flags().Lookup(rule.Flag); flag != nil && flag.Value.String() != "" {
		translateFlag(flag, translate)
	}

	if rule.meansWholeProject(cmd, args) {
		inside, err = true, cli.WithUsage(cmd, a.Project.requireFor(ctx, c, rule))
	}
	if err != nil || !rule.Changes || quiet {
		return out, err
	}

	if inside {
		fmt.Fprintf(a.Stderr, "project %s (%s)\n", a.Project.Name, a.Project.Origin)
	}

	return out, a.confirmOutside(cmd, outside)
}

// translateFlag replaces each name in the value of a flag.
func translateFlag(flag *pflag.Flag, translate func(string) string) {
	list, isList := flag.Value.(pflag.SliceValue)
	if !isList {
		flag.Value.Set(translate(flag.Value.String())) // a string flag accepts every value
		return
	}

	var names []string
	for _, name := range list.GetSlice() {
		names = append(names, translate(name))
	}
	list.Replace(names) // a list of strings accepts every value
}

// resolve resolves the name in SERVICE/NUMBER, SERVICE/JOB or VOLUME.REPLICA, and returns the rest.
func (p Project) resolve(ctx context.Context, c *api.Client, kind Kind, arg string) (Target, string, error) {
	name, _, _ := strings.Cut(arg, "/")
	if kind != Volumes {
		t, err := p.Service(name)
		return t, arg[len(name):], err
	}
	if short, isReplica := strings.CutSuffix(strings.TrimRight(name, "0123456789"), "."); isReplica {
		name = short
	}
	t, err := p.Volume(ctx, c, name)
	return t, arg[len(name):], err
}

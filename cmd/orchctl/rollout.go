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

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/fsm"
)

// applyResult is a plan, and whether it was done.
type applyResult struct {
	api.Plan
	Applied bool `json:"applied"`
	// Dropped: the file has it no longer, and it goes.
	Dropped bool `json:"dropped,omitempty"`
}

const applyHelp = `Add or change the services of a YAML file, after showing what that does, row by row.

What changes a service that runs is done with --yes, or when you say so at the prompt;
what only adds services is done at once. New containers come first: a stand-in of the
new version is healthy before a container of the old one drains, stops and begins anew.
A version that does not become healthy goes back by itself. A service with a volume
that allows one writer stops first; the plan says when that means a pause.

A file for Docker Compose is taken too, known by its services:. What is not kept of it is said
by line, and x-orch: in a service takes the keys of our own files.

If another project has a service or volume of the same name, apply asks whether to separate
the two or to adopt it. Scripts choose with --separate or --adopt; --yes is not enough.`

func (a *app) applyCommand() *cobra.Command {
	var file, why, dataFrom string
	var yes, force, dry, prune bool
	var wait time.Duration
	var clash clashFlags
	cmd := &cobra.Command{
		Use: "apply -f FILE", Short: "Add or change the services of a YAML file, ours or Docker Compose's, after showing what that does", Args: cobra.NoArgs,
		Long:    applyHelp,
		Example: "  orchctl apply -f deploy/acts.yaml\n  orchctl apply -f deploy/acts.yaml --yes --why 'release 7'\n  orchctl apply -f compose.yaml\n  orchctl apply -f - < acts.yaml",
		RunE: func(cmd *cobra.Command, _ []string) error {
			name, content, err := readSpecSource(file, cmd.InOrStdin())
			if err != nil {
				return err
			}
			parsed, err := a.parseSpecFile(cmd.Context(), name, content)
			if err != nil {
				return err
			}
			return a.withClient(cmd, func(_ context.Context, c *api.Client) error {
				specs, err := a.nameSpecs(cmd, c, parsed, &clash, !yes && !dry)
				if err == nil {
					err = a.chooseVolumeData(cmd, specs, dataFrom)
				}
				if err != nil {
					return err
				}
				ctx, cancel := context.WithTimeout(cmd.Context(), a.timeout) // the user may have been asked
				defer cancel()
				plans, err := planSpecs(ctx, c, specs, api.ApplyOptions{Restart: force, Why: why})
				if err != nil {
					return err
				}
				if !dry {
					if plans, err = a.pushMissing(cmd, c, specs, plans, yes, force); err != nil {
						return err
					}
				}
				if prune {
					if plans, err = appendDeletions(cmd.Context(), a.timeout, c, specs, plans); err != nil {
						return err
					}
				}
				confirm := func() error { return a.confirm(cmd, yes, "Do it?") }
				if dry {
					confirm = nil
				}
				if err := a.applyPlans(cmd, c, specs, plans, confirm, api.ApplyOptions{Restart: force, Why: why, KeepProject: !clash.adopt}); err != nil || wait == 0 {
					return err
				}
				return a.waitForRollouts(cmd, c, plans, wait)
			})
		},
	}
	f := cmd.Flags()
	f.StringVarP(&file, "file", "f", "", "the file; - is standard input")
	f.BoolVarP(&yes, "yes", "y", false, "do it without asking")
	f.BoolVar(&dry, "dry-run", false, "show the plan and do nothing")
	f.BoolVar(&force, "force", false, "replace every container, also where nothing has changed: for an image built again under its tag")
	f.BoolVar(&prune, "prune", false, "remove the services that earlier files of the same project had, and this one has not")
	f.DurationVar(&wait, "wait", 0, "wait so long for the roll-outs to end, and fail where one does not go well")
	f.StringVar(&why, "why", "", "a line for the history")
	f.StringVar(&dataFrom, "data-from", "", "node whose directory a volume keeps when it gets scope cluster and several nodes have one")
	clash.register(cmd)
	cmd.MarkFlagRequired("file")
	return cmd
}

func planSpecs(ctx context.Context, c *api.Client, specs []fsm.Spec, o api.ApplyOptions) ([]applyResult, error) {
	plans := make([]applyResult, len(specs))
	for i, s := range specs {
		p, err := c.Plan(ctx, s, o)
		if errors.Is(err, fsm.ErrRouteTaken) && len(specs) > 1 {
			err = fmt.Errorf("%w; where another service of this file lets go of it, apply that one alone first", err)
		}
		if err != nil {
			return nil, fmt.Errorf("service %s: %w", s.Name, err)
		}
		plans[i].Plan = p
	}
	if len(specs) > 1 {
		return plans, c.CheckTogether(ctx, specs)
	}
	return plans, nil
}

// applyPlans shows the plans, asks where something that runs changes, and applies what is
// not idle; without ask it only shows. The wait for a person's answer does not count as
// one for the cluster's.
func (a *app) applyPlans(cmd *cobra.Command, c *api.Client, specs []fsm.Spec, plans []applyResult, confirm func() error, o api.ApplyOptions) error {
	json := a.output == "json"
	if !json {
		for _, p := range plans {
			if p.Dropped {
				fmt.Fprintf(a.stdout, "service %s is not in the file any more: it drains and goes; its volumes stay\n", p.Service)
				continue
			}
			if err := a.print(nil, func(w io.Writer) { planTable(w, p.Plan) }); err != nil {
				return err
			}
		}
	}
	var err error
	if confirm != nil && changesRunningService(plans) {
		err = confirm()
	}
	for _, i := range deletionsFirst(plans) {
		if err != nil || confirm == nil || plans[i].Idle() {
			continue
		}
		ctx, cancel := context.WithTimeout(cmd.Context(), a.timeout)
		name, done := plans[i].Service, "service %[1]s applied; watch it with 'orchctl ps' and 'orchctl status', see how it ends with 'orchctl history %[1]s'\n"
		if plans[i].Dropped {
			done = "service %s is draining\n"
			err = c.Delete(ctx, name)
		} else {
			o.Base, o.Digest = plans[i].Base, plans[i].Digest
			err = c.Apply(ctx, specs[i], o)
		}
		if err != nil {
			err = fmt.Errorf("service %s: %w", name, err)
		}
		cancel()
		plans[i].Applied = err == nil
		if err == nil && !json {
			fmt.Fprintf(a.stdout, done, name)
		}
	}
	if json {
		return errors.Join(a.print(plans, nil), err)
	}
	return err
}

// waitInterval is the time between two looks at a roll-out that takes seconds.
const waitInterval = 250 * time.Millisecond

// waitForRollouts returns when every plan that was applied has become good, or why one has not.
func (a *app) waitForRollouts(cmd *cobra.Command, c *api.Client, plans []applyResult, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(cmd.Context(), limit)
	defer cancel()
	for _, p := range plans {
		for p.Applied && !p.Dropped && !p.Stopped {
			list, err := c.History(ctx, p.Service)
			var apiErr *api.Error
			if errors.As(err, &apiErr) { // a node that does not answer may come back
				return err
			}
			i := slices.IndexFunc(list, func(r api.RevisionInfo) bool { return r.Revision == p.Revision })
			if i >= 0 && list[i].Outcome == fsm.Good {
				break
			}
			if i >= 0 && list[i].Outcome != fsm.Rolling {
				return fmt.Errorf("service %s: revision %d is %s: %s; 'orchctl history %s' says what runs now", p.Service, p.Revision, list[i].Outcome, list[i].Reason, p.Service)
			}
			select {
			case <-time.After(waitInterval):
			case <-ctx.Done():
				return fmt.Errorf("service %s: revision %d has not been rolled out within --wait %s; it goes on by itself, and 'orchctl status' says how far it is", p.Service, p.Revision, limit)
			}
		}
	}
	return nil
}

// changesRunningService says whether a plan does more than to add a service.
func changesRunningService(plans []applyResult) bool {
	return slices.ContainsFunc(plans, func(p applyResult) bool { return p.Base != 0 && !p.Idle() })
}

func planTable(w io.Writer, p api.Plan) {
	switch {
	case p.Base == 0:
		fmt.Fprintf(w, "service %s is new\n", p.Service)
	case p.Idle():
		fmt.Fprintf(w, "service %s: nothing changes (revision %d)\n", p.Service, p.Base)
		if p.Stopped {
			fmt.Fprintf(w, "  note: the service is stopped; 'orchctl start %s' starts it\n", p.Service)
		}
		if p.Note != "" {
			fmt.Fprintf(w, "  note: %s\n", p.Note)
		}
		for _, v := range p.Volumes {
			if v.Warning {
				fmt.Fprintf(w, "  warning: volume %s: %s\n", v.Name, v.Note)
			}
		}
		return
	default:
		fmt.Fprintf(w, "service %s: revision %d becomes %d\n", p.Service, p.Base, p.Revision)
	}
	for _, c := range p.Changes {
		none := "(none)"
		if c.Key == "hosts" {
			none = "(every name)"
		}
		fmt.Fprintf(w, "  %s:\t%s\t->\t%s\n", c.Key, cmp.Or(c.From, none), cmp.Or(c.To, none))
	}
	if p.Digest != "" {
		fmt.Fprintf(w, "  image:\t%s\n", p.Digest)
	}
	if p.Note != "" {
		fmt.Fprintf(w, "  note:\t%s\n", p.Note)
	}
	printVolumePlan(w, p)
	printBeforePlan(w, p.Before)
	fmt.Fprintln(w) // ends the columns of what changes
	fmt.Fprintln(w, "CONTAINER\tNODE\tPORT\tACTION\tREASON")
	for _, r := range p.Rows {
		node, port := r.Node, fmt.Sprint(r.Port)
		if node == "" {
			node = "-"
		}
		if r.Port == 0 {
			port = "-"
		}
		fmt.Fprintf(w, "%s/%d\t%s\t%s\t%s\t%s\n", p.Service, r.Number, node, port, r.Action, r.Reason)
	}
}

func (a *app) rollbackCommand() *cobra.Command {
	var to uint64
	var why string
	cmd := &cobra.Command{
		Use: "rollback SERVICE", Short: "Take a service back to what it was", Args: cobra.ExactArgs(1),
		Long:    "Take a service back to the newest revision that was good and differs, or to the one of --to,\nas a rolling update. A service whose volume has one writer pauses for it.",
		Example: "  orchctl rollback acts\n  orchctl rollback acts --to 3",
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withClient(cmd, func(ctx context.Context, c *api.Client) error {
				r, err := c.RollBack(ctx, args[0], to, why)
				if err != nil {
					return err
				}
				return a.printResult(r, "service %s goes back from revision %d to what %d was; see how it ends with 'orchctl history %s'", r.Service, r.Left, r.To, r.Service)
			})
		},
	}
	cmd.Flags().Uint64Var(&to, "to", 0, "revision to go back to; 0 is the newest good one that differs")
	cmd.Flags().StringVar(&why, "why", "by hand", "a line for the history")
	acceptYes(cmd)
	return cmd
}

func (a *app) restartCommand() *cobra.Command {
	var why string
	cmd := &cobra.Command{
		Use: "restart SERVICE", Short: "Restart a service's containers with a rolling update", Args: cobra.ExactArgs(1), Example: "  orchctl restart acts",
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withClient(cmd, func(ctx context.Context, c *api.Client) error {
				if err := c.Restart(ctx, args[0], why); err != nil {
					return err
				}
				return a.printResult(map[string]string{"restarted": args[0]}, "the containers of %s begin anew, one after the other; see how it ends with 'orchctl history %s'", args[0], args[0])
			})
		},
	}
	cmd.Flags().StringVar(&why, "why", "restart by hand", "a line for the history")
	acceptYes(cmd)
	return cmd
}

func (a *app) historyCommand() *cobra.Command {
	return &cobra.Command{
		Use: "history SERVICE", Short: "The revisions of a service and what became of them", Args: cobra.ExactArgs(1), Example: "  orchctl history acts\n  orchctl history acts -o json | jq '.[0].outcome'",
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withClient(cmd, func(ctx context.Context, c *api.Client) error {
				list, err := c.History(ctx, args[0])
				if err != nil {
					return err
				}
				return a.print(list, func(w io.Writer) {
					fmt.Fprintln(w, "REVISION\tAT\tIMAGE\tOUTCOME\tBY\tWHY\tREASON")
					for _, r := range list {
						if r.Lost {
							r.Reason = strings.TrimPrefix(r.Reason+"; no node has its image any more", "; ")
						}
						fmt.Fprintf(w, "%d\t%s\t%s\t%s\t%s\t%s\t%s\n", r.Revision, r.At.Local().Format(time.DateTime), r.Image, r.Outcome, r.By, r.Why, r.Reason)
					}
				})
			})
		},
	}
}

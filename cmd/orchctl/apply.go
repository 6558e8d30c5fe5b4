package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/fsm"
)

// applyResult is a plan and whether it was applied.
type applyResult struct {
	api.Plan
	Applied bool `json:"applied"`
	// Dropped is set for a service that --prune deletes because it is no longer in the file.
	Dropped bool `json:"dropped,omitempty"`
}

const applyHelp = `Create or update the services in a spec file or a Docker Compose file.

The command first shows the plan for each container. New services are created immediately.
Changes to running services need confirmation or --yes.

Changes are applied as a rolling update: a container of the new revision is healthy before an
old one is drained and replaced. A revision that does not become healthy is rolled back
automatically. A service whose volume allows only one writer is stopped first, and the plan
shows when that causes downtime.

A Compose file is recognized by its services: key. Unsupported settings are reported with their
line numbers. Use x-orch: in a Compose service to set orch spec keys.

If another project has a service or volume of the same name, apply asks whether to separate
the two or to adopt it. Scripts choose with --separate or --adopt; --yes is not enough.`

func (a *app) applyCommand() *cobra.Command {
	var file, why, dataFrom string
	var yes, force, dry, prune bool
	var wait time.Duration
	var clash clashFlags
	cmd := &cobra.Command{
		Use: "apply -f FILE", Short: "Create or update services from a spec or Compose file", Args: suggestFileFlag,
		SuggestFor: []string{"deploy", "up", "create", "update"},
		Long:       applyHelp,
		Example:    "  orchctl apply -f deploy/acts.yaml\n  orchctl apply -f deploy/acts.yaml --yes --why 'release 7'\n  orchctl apply -f compose.yaml\n  orchctl apply -f - < acts.yaml",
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
					specs, err = orderByDependencies(specs)
				}
				if err == nil {
					err = a.chooseVolumeData(cmd, specs, dataFrom)
				}
				if err != nil {
					return err
				}
				ctx, cancel := context.WithTimeout(cmd.Context(), a.timeout) // restart the timeout after any prompt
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
				if err := a.prepareBinds(cmd, c, parsed.binds, specs, plans, dry); err != nil {
					return err
				}
				if prune {
					if plans, err = appendDeletions(cmd.Context(), a.timeout, c, specs, plans); err != nil {
						return err
					}
				}
				confirm := func() error { return a.confirm(cmd, yes, "Apply these changes?") }
				if dry {
					confirm = nil
				}
				options, waits := api.ApplyOptions{Restart: force, Why: why, KeepProject: !clash.adopt}, wait != 0 && !dry
				if err := a.applyPlans(cmd, c, specs, plans, confirm, options, waits); err != nil || !waits {
					return err
				}
				return a.waitForRollouts(cmd, c, plans, wait)
			})
		},
	}
	f := cmd.Flags()
	f.StringVarP(&file, "file", "f", "", "Spec or Compose file (- for stdin)")
	f.BoolVarP(&yes, "yes", "y", false, "Do not prompt for confirmation")
	f.BoolVar(&dry, "dry-run", false, "Show the plan without applying it")
	f.BoolVar(&force, "force", false, "Replace all containers even if nothing changed, such as after rebuilding an image with the same tag")
	f.BoolVar(&prune, "prune", false, "Remove the project's services that are no longer in the file")
	f.DurationVar(&wait, "wait", 0, "Wait this long for rolling updates to finish, and fail if one does not succeed")
	f.StringVar(&why, "why", "", "Reason to record in the history")
	f.StringVar(&dataFrom, "data-from", "",
		"Node whose data to keep if a volume changes to scope cluster and several nodes have a directory for it")
	clash.register(cmd)
	addImportFlags(cmd)
	cmd.MarkFlagRequired("file")
	return cmd
}

// suggestFileFlag rejects arguments, which are probably a file name without -f.
func suggestFileFlag(_ *cobra.Command, args []string) error {
	if len(args) > 0 {
		return fmt.Errorf("unexpected argument %q: to apply a file, run 'orchctl apply -f %[1]s'", args[0])
	}
	return nil
}

func planSpecs(ctx context.Context, c *api.Client, specs []fsm.Spec, o api.ApplyOptions) ([]applyResult, error) {
	plans := make([]applyResult, len(specs))
	for i, s := range specs {
		p, err := c.Plan(ctx, s, o)
		if errors.Is(err, fsm.ErrRouteTaken) && len(specs) > 1 {
			err = fmt.Errorf("%w; if another service in this file gives it up, apply that service on its own first", err)
		}
		if err != nil {
			return nil, fmt.Errorf("service %s: %w", s.Name, err)
		}
		plans[i].Plan = p
	}
	if len(specs) > 1 || len(specs) == 1 && len(specs[0].DependsOn) > 0 {
		return plans, c.CheckTogether(ctx, specs)
	}
	return plans, nil
}

// applyPlans prints the plans, calls confirm if a running service changes, and applies every plan
// that is not idle. If confirm is nil, it only prints. Time spent at the prompt does not count
// against the timeout. If the caller waits for the rollouts, it omits the advice on watching them.
func (a *app) applyPlans(cmd *cobra.Command, c *api.Client, specs []fsm.Spec, plans []applyResult, confirm func() error,
	o api.ApplyOptions, waits bool) error {
	json := a.output == "json"
	if !json {
		for _, p := range plans {
			if p.Dropped {
				fmt.Fprintf(a.stdout, "service %s is no longer in the file: it will be drained and removed; its volumes are kept\n",
					p.Service)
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
		name, done := plans[i].Service, "service %[1]s applied; watch with 'orchctl ps' and 'orchctl status', and see the result with 'orchctl history %[1]s'\n"
		if waits {
			done = "service %s applied\n"
		}
		if plans[i].Dropped {
			done = "service %s is draining\n"
			err = c.Delete(ctx, name)
		} else {
			o.Base, o.Digest = plans[i].Base, plans[i].Digest
			o.Stopped = startsLate(specs, plans, i)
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
	err = errors.Join(err, a.startLateServices(cmd.Context(), c, specs, plans))
	if json {
		return errors.Join(a.print(plans, nil), err)
	}
	return err
}

// rolloutPollInterval is the time between checks of a rolling update, which takes seconds.
const rolloutPollInterval = 250 * time.Millisecond

// waitForRollouts waits until every rollout has finished, including one that an earlier command
// started for the same spec. It returns an error if one fails or limit elapses.
func (a *app) waitForRollouts(cmd *cobra.Command, c *api.Client, plans []applyResult, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(cmd.Context(), limit)
	defer cancel()
	for _, p := range plans {
		inProgress, watch := p.Applied, rolloutWatch{app: a, client: c, service: p.Service}
		for !p.Dropped && !p.Stopped && p.Revision != 0 {
			list, err := c.History(ctx, p.Service)
			var apiErr *api.Error
			if errors.As(err, &apiErr) { // other errors are retried, because an unreachable node may come back
				return err
			}
			i := slices.IndexFunc(list, func(r api.RevisionInfo) bool { return r.Revision == p.Revision })
			if i >= 0 {
				if err := watch.check(ctx, list[i]); err != nil {
					return err
				}
			}
			inProgress = inProgress || i >= 0 && list[i].Outcome == fsm.Rolling
			if err == nil && !inProgress {
				break // it ended before this command, and the service may have recovered long since
			}
			if i >= 0 && list[i].Outcome == fsm.Good {
				if a.output != "json" {
					fmt.Fprintf(a.stdout, "service %s: %s\n", p.Service, rolloutSuccess(list[i]))
				}
				break
			}
			if i >= 0 && list[i].Outcome != fsm.Rolling {
				outcome := string(list[i].Outcome)
				if list[i].Outcome == fsm.Replaced {
					outcome = "was replaced"
				}
				return fmt.Errorf("service %s: revision %d %s: %s; run 'orchctl history %s' to see the current revision",
					p.Service, p.Revision, outcome, list[i].Reason, p.Service)
			}
			select {
			case <-time.After(rolloutPollInterval):
			case <-ctx.Done():
				return fmt.Errorf("service %s: revision %d was not rolled out within --wait %s; the rolling update continues, and 'orchctl status' shows its progress",
					p.Service, p.Revision, limit)
			}
		}
	}
	return nil
}

// changesRunningService reports whether any plan changes an existing service.
func changesRunningService(plans []applyResult) bool {
	return slices.ContainsFunc(plans, func(p applyResult) bool { return p.Base != 0 && !p.Idle() || p.pausesAnotherService() })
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
			none = "(any host)"
		}
		fmt.Fprintf(w, "  %s:\t%s\t->\t%s\n", displayName(c.Key), cmp.Or(c.From, none), cmp.Or(c.To, none))
	}
	if p.Digest != "" {
		fmt.Fprintf(w, "  image:\t%s\n", p.Digest)
	}
	if p.Note != "" {
		fmt.Fprintf(w, "  note:\t%s\n", p.Note)
	}
	printVolumePlan(w, p)
	printBeforePlan(w, p.Before)
	printEffectsOnOthers(w, p)
	fmt.Fprintln(w) // the blank line ends the column layout of the changes
	fmt.Fprintln(w, "CONTAINER\tNODE\tPORT\tACTION\tREASON")
	for _, r := range p.Rows {
		node, port := r.Node, fmt.Sprint(r.Port)
		if node == "" {
			node = "-"
		}
		if r.Port == 0 {
			port = "-"
		}
		fmt.Fprintf(w, "%s/%d\t%s\t%s\t%s\t%s\n", p.Service, r.Number, node, port, displayAction(r.Action), r.Reason)
	}
}

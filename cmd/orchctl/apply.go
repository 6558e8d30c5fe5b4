package main

import (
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

// applyResult is a plan and whether it was applied.
type applyResult struct {
	api.Plan
	Applied bool `json:"applied"`
	// Dropped is set for a service that --prune deletes because it is no longer in the file.
	Dropped bool `json:"dropped,omitempty"`
	// Build is the image that a dry run would build and push. The plan does not know whether that
	// changes the image.
	Build string `json:"build,omitempty"`
	// UnaskedPort80 is set for a new service that gets port 80 although its file does not ask for it.
	UnaskedPort80 bool `json:"unasked_port_80,omitempty"`

	createdStopped bool // the service is, or may be, waiting for startLateServices
}

const applyHelp = `Create or update the services in spec files or Docker Compose files.

Without -f, apply reads what 'docker compose up' reads: the files in $COMPOSE_FILE, or else the
nearest compose.yaml or docker-compose.yml and its override file. Several Compose files are
merged in the order of -f. Of several spec files, all services are applied.

The command first shows the plan for each container. New services are created immediately.
Changes to running services need confirmation or --yes.

Changes are applied as a rolling update: a container of the new revision is healthy before an
old one is drained and replaced. A revision that does not become healthy is rolled back
automatically. A service whose volume allows only one writer is stopped first, and the plan
shows when that causes downtime.

A Compose file is recognized by its services: key. Unsupported settings are reported with their
line numbers. Use x-orch: in a Compose service to set orch spec keys.

A service with build: is built by the docker command and pushed to the nodes. It is updated only
if the image has changed. If it also has image:, that image is pulled if possible, unless it was
built here before. A dry run builds nothing.

If another project has a service or volume of the same name, apply asks whether to separate
the two or to adopt it. Scripts choose with --separate or --adopt; --yes is not enough.`

// applyFlags are the flags of apply.
type applyFlags struct {
	source                 fileFlags
	clash                  clashFlags
	why, dataFrom          string
	yes, force, dry, prune bool
	wait                   time.Duration
}

func (a *app) applyCommand() *cobra.Command {
	var o applyFlags
	cmd := &cobra.Command{
		Use: "apply [-f FILE]...", Short: "Create or update services from a spec or Compose file", Args: suggestFileFlag,
		SuggestFor: []string{"deploy", "up", "create", "update"},
		Long:       applyHelp,
		Example: `  orchctl apply
  orchctl apply -f compose.yaml -f compose.prod.yaml --env-file prod.env
  orchctl apply -f deploy/acts.yaml --yes --why 'release 7'
  orchctl apply -f - < acts.yaml`,
		RunE: func(cmd *cobra.Command, _ []string) error { return a.runApply(cmd, &o) },
	}
	f := cmd.Flags()
	f.BoolVarP(&o.yes, "yes", "y", false, "Do not prompt for confirmation")
	f.BoolVar(&o.dry, "dry-run", false, "Show the plan without applying it")
	f.BoolVar(&o.force, "force", false, "Replace all containers even if nothing changed, such as after rebuilding an image with the same tag")
	f.BoolVar(&o.prune, "prune", false, "Remove the project's services that are no longer in the file")
	f.DurationVar(&o.wait, "wait", 0, "Wait this long for rolling updates to finish, and fail if one does not succeed")
	f.StringVar(&o.why, "why", "", "Reason to record in the history")
	f.StringVar(&o.dataFrom, "data-from", "",
		"Node whose data to keep if a volume changes to scope cluster and several nodes have a directory for it")
	o.source.register(cmd)
	o.clash.register(cmd)
	addImportFlags(cmd)
	return cmd
}

func (a *app) runApply(cmd *cobra.Command, o *applyFlags) error {
	in, err := o.source.read(cmd)
	if err != nil {
		return err
	}
	parsed, err := a.parseForCluster(cmd, in, o.clash.adopt)
	if err != nil {
		return err
	}
	return a.WithClient(cmd, func(_ context.Context, c *api.Client) error {
		adoptedByFlag := o.clash.adopt
		specs, err := a.nameSpecs(cmd, c, parsed, &o.clash, !o.yes && !o.dry)
		if err == nil && o.clash.adopt && !adoptedByFlag && specs[0].Source.Compose {
			// The services that were adopted at the prompt are running, which changes their conversion.
			if parsed, err = a.parseForCluster(cmd, in, true); err == nil {
				specs, err = a.nameSpecs(cmd, c, parsed, &o.clash, false)
			}
		}
		if err == nil && a.declinesPort80(cmd, parsed, o) {
			in.DeclinePort80 = true
			if parsed, err = a.parseForCluster(cmd, in, o.clash.adopt); err == nil {
				specs, err = a.nameSpecs(cmd, c, parsed, &o.clash, false)
			}
		}
		if err == nil {
			specs, err = orderByDependencies(specs)
		}
		if err != nil {
			return err
		}
		plans, err := a.preparePlans(cmd, c, parsed, specs, o)
		parsed.report.print(a.Stderr, err == nil && !o.dry && allIdle(plans))
		if err != nil {
			return err
		}
		if err := a.planBackupsTogether(cmd.Context(), c, specs, plans); err != nil {
			return err
		}
		imports, err := a.offerImports(cmd, c, parsed.binds.Imports, specs, plans, o.dry)
		if err != nil {
			return err
		}
		prepare := func() error {
			if err := a.Confirm(cmd, o.yes || !changesRunningService(plans), "Apply these changes?"); err != nil {
				return err
			}
			if err := uploadBundles(cmd.Context(), c, parsed.binds.Bundles, specs); err != nil {
				return err
			}
			return a.importDirectories(cmd, c, imports, specs)
		}
		if o.dry {
			prepare = nil
		}
		options, waits := api.ApplyOptions{Restart: o.force, Why: o.why, KeepProject: !o.clash.adopt}, o.wait != 0 && !o.dry
		if err := a.applyPlans(cmd, c, specs, plans, prepare, options, waits); err != nil || !waits {
			return err
		}
		deadline := time.Now().Add(o.wait)
		if err := a.waitForRollouts(cmd, c, plans, o.wait); err != nil {
			return err
		}
		return a.waitForPublishedPorts(cmd.Context(), c, specs, deadline, o.wait)
	})
}

// preparePlans completes the specs, gets their images into the cluster unless this is a dry run,
// and returns the plans. Whatever the cluster would refuse is found before anything is built.
func (a *app) preparePlans(cmd *cobra.Command, c *api.Client, parsed specFile, specs []fsm.Spec, o *applyFlags) ([]applyResult, error) {
	plan := func() ([]applyResult, error) {
		return a.planSpecs(cmd.Context(), c, specs, api.ApplyOptions{Restart: o.force, Why: o.why})
	}
	if o.prune {
		if _, err := commonProject(specs); err != nil {
			return nil, err
		}
	}
	if err := a.checkHostPaths(cmd.Context(), c, parsed.binds.HostPaths, specs); err != nil {
		return nil, err
	}
	if err := a.checkEarlierVolumes(cmd.Context(), c, parsed.binds.Copies, specs); err != nil {
		return nil, err
	}
	if err := a.chooseVolumeData(cmd, specs, o.dataFrom); err != nil {
		return nil, err
	}
	volumes, err := a.keepImageVolumes(cmd.Context(), c, specs)
	if err != nil {
		return nil, err
	}
	builds, err := a.chooseBuilds(cmd.Context(), c, parsed.builds, specs, o.source.input.NoBuild)
	if err != nil {
		return nil, err
	}
	plans, err := plan()
	if err == nil && !o.dry && len(builds) > 0 {
		if err = a.buildAndPush(cmd.Context(), c, builds, specs, o.source.input.Build); err == nil {
			plans, err = plan()
		}
		builds = nil
	}
	if err == nil && !o.dry {
		plans, err = a.pushMissing(cmd, c, specs, plans, o.yes, o.force)
	}
	if err == nil {
		plans, err = a.addImageVolumes(cmd, volumes, parsed, plans, o, plan)
	}
	if err == nil && !o.dry && o.source.input.NoBuild {
		err = checkUnbuiltImages(plans, specs, parsed.builds)
	}
	if err != nil {
		return nil, err
	}
	describeBuilds(plans, specs, builds, parsed.builds)
	for i, spec := range specs {
		plans[i].UnaskedPort80 = parsed.unaskedPort80 != "" && servesPort80(spec)
		noteUnreadDatabaseImage(&plans[i].Plan, spec)
		noteStopFirst(&plans[i].Plan, spec)
	}
	if o.prune {
		return appendDeletions(cmd.Context(), a.Timeout, c, specs, parsed.skipped, plans)
	}
	return plans, nil
}

// suggestFileFlag rejects arguments, which are probably a file name without -f.
func suggestFileFlag(_ *cobra.Command, args []string) error {
	if len(args) > 0 {
		return fmt.Errorf("unexpected argument %q: to apply a file, run 'orchctl apply -f %[1]s'", args[0])
	}
	return nil
}

func (a *app) planSpecs(ctx context.Context, c *api.Client, specs []fsm.Spec, o api.ApplyOptions) ([]applyResult, error) {
	plans := make([]applyResult, len(specs))
	for i, s := range specs {
		p, err := a.planInFile(ctx, c, specs, i, o)
		if errors.Is(err, fsm.ErrRouteTaken) && len(specs) > 1 {
			err = fmt.Errorf("%w; if another service in this file gives it up, apply that service on its own first", err)
		}
		if err != nil {
			return nil, fmt.Errorf("service %s: %w", s.Name, err)
		}
		plans[i].Plan = p
	}
	if len(specs) > 1 || len(specs) == 1 && len(specs[0].DependsOn) > 0 {
		ctx, cancel := context.WithTimeout(ctx, a.Timeout)
		defer cancel()
		return plans, c.CheckTogether(ctx, specs)
	}
	return plans, nil
}

// applyPlans prints the plans, calls prepare, and applies every plan that is not idle. If prepare is
// nil, it only prints. Time spent in prepare does not count against the timeout. If the caller waits
// for the rollouts, it omits the advice on watching them.
func (a *app) applyPlans(cmd *cobra.Command, c *api.Client, specs []fsm.Spec, plans []applyResult, prepare func() error,
	o api.ApplyOptions, waits bool) error {
	json := a.Output == "json"
	if !json {
		if err := a.printPlans(plans); err != nil {
			return err
		}
	}
	a.printBackupLosses(plans)
	var err error
	if prepare != nil {
		err = prepare()
	}
	for _, i := range deletionsFirst(plans) {
		if err != nil || prepare == nil || plans[i].Idle() {
			continue
		}
		ctx, cancel := context.WithTimeout(cmd.Context(), a.Timeout)
		name, done := plans[i].Service, "service %[1]s applied; watch with 'orchctl ps' and 'orchctl status', and see the result with 'orchctl history %[1]s'\n"
		if waits || len(plans) > 1 {
			done = "service %s applied\n"
		}
		if plans[i].Dropped {
			done = "service %s is draining\n"
			err = c.Delete(ctx, name)
		} else {
			o.Base, o.Digest = plans[i].Base, plans[i].Digest
			o.Stopped = startsLate(specs, plans, i)
			err = c.Apply(ctx, specs[i], o)
			plans[i].createdStopped = o.Stopped && mayHaveSucceeded(err)
		}
		if err != nil {
			err = fmt.Errorf("service %s: %w", name, err)
		}
		cancel()
		plans[i].Applied = err == nil
		if err == nil && !json {
			fmt.Fprintf(a.Stdout, done, name)
		}
	}
	err = errors.Join(err, a.startLateServices(cmd.Context(), c, plans))
	if err == nil {
		err = uncheckedImagesError(plans)
	}
	if json {
		return errors.Join(a.Print(plans, nil), err)
	}
	if err == nil && !waits && len(plans) > 1 && slices.ContainsFunc(plans, func(p applyResult) bool { return p.Applied }) {
		fmt.Fprintln(a.Stdout, "watch with 'orchctl ps' and 'orchctl status', and see each result with 'orchctl history SERVICE'")
	}
	return err
}

// onlyRelaxesDependencies reports whether a plan does no more than an unchanged Compose file with
// required: false does at fsm.ProjectLevel. A script must be able to apply such a file as before.
func onlyRelaxesDependencies(p api.Plan) bool {
	return len(p.Changes) > 0 && !slices.ContainsFunc(p.Rows, func(r api.PlanRow) bool { return r.Action != "keep" && r.Action != "place" }) &&
		!slices.ContainsFunc(p.Changes, func(c api.Change) bool {
			nowOptional := strings.HasPrefix(c.Key, "depends_on.") && strings.Replace(c.To, fsm.OptionalSuffix, "", 1) == c.From
			return !nowOptional && (c.Key != "health.ignore_after" || c.From != "")
		})
}

// changesRunningService reports whether any plan changes an existing service.
func changesRunningService(plans []applyResult) bool {
	return slices.ContainsFunc(plans, func(p applyResult) bool {
		return p.Base != 0 && !p.Idle() && !onlyRelaxesDependencies(p.Plan) || p.pausesAnotherService() || len(p.BackupLosses) > 0
	})
}

// applyQuietly applies a spec like 'orchctl apply --yes', but prints no plan.
func (a *app) applyQuietly(cmd *cobra.Command, c *api.Client, spec fsm.Spec) error {
	quiet := *a
	quiet.Stdout = io.Discard
	specs := []fsm.Spec{spec}
	plans, err := quiet.planSpecs(cmd.Context(), c, specs, api.ApplyOptions{})
	if err != nil {
		return err
	}
	if plans, err = quiet.pushMissing(cmd, c, specs, plans, true, false); err != nil {
		return err
	}
	return quiet.applyPlans(cmd, c, specs, plans, func() error { return nil }, api.ApplyOptions{}, false)
}

package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/cmd/orchctl/cli/selection"
	"orch/cmd/orchctl/compose"
	"orch/fsm"
	"orch/fsm/appspec"
)

const previewUpHelp = `Create or update a preview: a copy of a project's file that runs as the isolated project
PARENT-NAME, on a host of its own. The command builds, applies and waits, and never prompts.
Repeating it updates the preview, wakes it, extends its life, and retries a failed migration.

NAME may be a branch such as feature/Login, from which the same valid name is derived each time.

Only the URL goes to stdout. The parent is the project of -p, or a scoped user's only one, or that
of the file. Variables come from --env-file and the environment; .env is not read unless it is
named. ORCH_PUBLIC_URL and ORCH_PUBLIC_HOST are set for interpolation and in the containers,
and for each of several web services also ORCH_PUBLIC_URL_SERVICE and ORCH_PUBLIC_HOST_SERVICE.`

// previewTarget is the target of 'preview up'.
type previewTarget struct {
	projectTarget
	preview  previewRewriter
	ttl      time.Duration
	withData bool
	files    []string // as the user has named them, with - for stdin
	// created is set if this run has created the preview.
	created bool
	// finished is set once only the life of the preview is left to set.
	finished bool
}

// minTTLDuringRun keeps a preview with a short --ttl from expiring while it is built and started.
const minTTLDuringRun = time.Hour

// PreviewCommand returns 'orchctl preview up'.
func PreviewCommand(session *cli.Session) *cobra.Command {
	o := applyFlags{settings: settings{yes: true, prune: true}}
	t := &previewTarget{}
	preview := &t.preview
	cmd := &cobra.Command{
		Use: "up NAME", Short: "Create or update a preview, and print its URL", Long: previewUpHelp, Args: cobra.ExactArgs(1),
		Example: "  orchctl preview up pr-12 -p staging --env-file preview.env\n" +
			"  orchctl preview up feature/Login --with-data --ttl 2d -o json",
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := selection.CheckPreviewName(args[0]); err != nil {
				return err
			}
			if t.ttl <= 0 {
				return fmt.Errorf("--ttl %s: expected a duration such as 12h or 7d", appspec.FormatDuration(t.ttl))
			}

			progress := *session
			progress.Stdout, progress.Output = session.Stderr, "table"
			preview.Name, o.startEmpty = args[0], !o.importData
			o.source.input.Preview = true

			a, input, err := o.newApplier(cmd, &progress)
			if err != nil {
				return err
			}

			t.applier, a.otherTarget = a, t
			t.files = o.source.files
			if err := t.runPreview(input); err != nil {
				return err
			}

			if preview.main == "" {
				preview.URL = ""
				if session.Output != "json" {
					return nil
				}
			}

			return session.PrintResult(preview.PreviewInfo, "%s", preview.URL)
		},
	}

	f := cmd.Flags()
	o.source.register(cmd)
	AddLockFlag(cmd, &o.lockTimeout)
	f.Lookup("env-file").Usage = "Read a Compose file's variables from this file; may be repeated"
	f.DurationVar(&t.ttl, "ttl", fsm.DefaultPreviewTTL, "Remove the preview this long after its last update")
	f.StringVar(&preview.main, "web", "", "Service that gets the preview's URL, if several serve HTTP")
	f.BoolVar(&t.withData, "with-data", false, "Start new volumes with a copy of the parent's")
	f.BoolVar(&o.importData, "import-data", false, "Copy the data in a Compose file's mounted directories into their new volumes")
	f.BoolVar(&o.dry, "dry-run", false, "Show what would be done, and change nothing")
	await.AddFlag(cmd, &o.waitLimit, await.RolloutWait, "the preview runs")
	cmd.MarkFlagsMutuallyExclusive("with-data", "import-data")
	return cmd
}

// runPreview is run for a preview.
func (a *previewTarget) runPreview(in compose.Input) (err error) {
	p := &a.preview
	defer a.disconnect()

	if err := a.connect(); err != nil {
		return err
	}
	if p.Parent, err = a.chooseParent(in); err != nil {
		return err
	}

	p.Name = selection.PreviewName(a.Stderr, p.Parent, p.Name)
	if err := a.planPreview(); err != nil { // the file needs the URL
		return err
	}

	in.Env[publicURLVariable] = p.URL
	in.Env[publicHostVariable] = p.host("")
	in.TasksWithoutEntrypoint = p.TasksWithoutEntrypoint
	in.ProjectName = ""
	if isCompose, _ := in.IsCompose(); isCompose { // load has returned the error
		in.ProjectName = p.Project
	}

	a.projectChosen = true
	unlock, err := a.lock(in)
	defer func() { err = unlock(err) }()

	if err != nil {
		return err
	}
	if err := a.addServiceURLs(in); err != nil {
		return err
	}

	if err := a.checkPreviewFile(in); err != nil {
		return err
	}
	if a.dry && p.New { // the cluster cannot plan for a project that it lacks
		fmt.Fprintf(a.Stderr, "preview %s would be created as project %s\n", p.Name, p.Project)
		return nil
	}

	if a.dry {
		err = a.planPreview()
	} else {
		err = a.putPreview()
	}
	if err != nil {
		return err
	}

	a.created = p.New
	if err = a.applyInput(in); err == nil {
		err = a.waitForHealthChecks()
	}
	if err == nil && !a.dry {
		err = a.renewPreview()
	}
	if err != nil && !a.lostLock(err) {
		return errors.Join(err, a.cleanUpPreview())
	}

	return err
}

var serviceVariableRE = regexp.MustCompile(`ORCH_PUBLIC_(URL|HOST)_\w+`)

// addServiceURLs adds the variables of the web services to in.Env. Only the converted file shows which
// those are, so it is converted silently first, with placeholders for the variables that it may require.
func (a *previewTarget) addServiceURLs(in compose.Input) error {
	p, draft := &a.preview, in
	draft.Env = maps.Clone(in.Env)
	for _, f := range in.Files {
		for _, match := range serviceVariableRE.FindAllStringSubmatch(string(f.Content), -1) {
			draft.Env[match[0]] = in.Env["ORCH_PUBLIC_"+match[1]]
		}
	}
	a.reported = true
	_, err := a.parseForCluster(draft)
	a.reported = false
	if err != nil {
		return cmp.Or(a.checkPreviewFile(draft), err) // its notes may explain the error
	}
	maps.Copy(in.Env, p.serviceURLs)
	return nil
}

// checkPreviewFile prints how the file is converted. It comes first, so that a bad file changes nothing.
func (a *previewTarget) checkPreviewFile(in compose.Input) error {
	if isCompose, _ := in.IsCompose(); isCompose && len(in.EnvFiles) == 0 && in.Env["COMPOSE_ENV_FILES"] == "" {
		path := filepath.Join(filepath.Dir(in.Files[0].Name), ".env")
		if info, err := os.Stat(path); err == nil && !info.IsDir() {
			fmt.Fprintf(a.Stderr, "%s was not read, because it may have the parent's settings: pass '--env-file %[1]s', or a file for previews\n", path)
		}
	}

	file, err := a.parseForCluster(in)
	a.printReport(withNotes)
	if err != nil {
		return err
	}

	p := &a.preview
	for _, dir := range file.binds.Imports {
		if a.startEmpty && !a.withData {
			p.notes = append(p.notes, fmt.Sprintf("%s: the files in %s are not copied; pass --import-data for that", dir.At, dir.Name))
		}
	}
	fmt.Fprintf(a.Stderr, "Preview %s of project %s:\n  %s\n\n", p.Name, p.Parent, strings.Join(p.notes, "\n  "))
	a.reported = true
	return nil
}

// renewPreview reads the state of the preview, and lets its life begin after the build and the wait.
func (a *previewTarget) renewPreview() error {
	p := &a.preview
	a.finished = true
	if err := a.wakePreview(); err != nil {
		return err
	}
	p.New = a.created
	fmt.Fprintf(a.Stderr, "preview %s is project %s, and expires at %s\n", p.Name, p.Project, p.Expires.Local().Format(time.DateTime))
	return nil
}

// wakePreview wakes a preview that has fallen asleep during this run.
func (a *previewTarget) wakePreview() error {
	if err := a.putPreview(); err != nil || !a.preview.New {
		return err
	}
	a.created = true
	return fmt.Errorf("preview %s has expired or was removed meanwhile", a.preview.Name)
}

// chooseParent is selection.PreviewParent for the files of this run.
func (a *previewTarget) chooseParent(in compose.Input) (string, error) {
	ctx, cancel := a.requestContext()
	defer cancel()

	return selection.PreviewParent(ctx, a.Session, a.client, func() compose.Outline {
		if isCompose, _ := in.IsCompose(); !isCompose {
			file, _ := parseNativeFiles(in, "") // convert reports the faults
			return compose.Outline{Project: cmp.Or(projectsOf(file.specs)...)}
		}

		env := maps.Clone(in.Env) // as apply does, this reads COMPOSE_PROJECT_NAME from .env
		env["COMPOSE_ENV_FILES"] = cmp.Or(strings.Join(in.EnvFiles, ","), env["COMPOSE_ENV_FILES"])
		if len(a.files) > 0 {
			env["COMPOSE_FILE"], env["COMPOSE_PATH_SEPARATOR"] = strings.Join(a.files, "\n"), "\n"
		}

		outline := compose.ReadOutline(env)
		if slices.Contains(a.files, "-") {
			return compose.Outline{}
		}
		return outline
	})
}

// planPreview asks for the preview's project and URL, and changes nothing.
func (a *previewTarget) planPreview() error {
	return a.requestPreview(api.PreviewRequest{TTL: appspec.Duration(a.ttl), WithData: a.withData, DryRun: true})
}

// putPreview creates the preview, or wakes it and extends its life.
func (a *previewTarget) putPreview() error {
	ttl := a.ttl
	if !a.finished {
		ttl = max(ttl, minTTLDuringRun)
	}
	return a.requestPreview(api.PreviewRequest{TTL: appspec.Duration(ttl), WithData: a.withData})
}

func (a *previewTarget) requestPreview(request api.PreviewRequest) error {
	ctx, cancel := a.requestContext()
	defer cancel()
	p := &a.preview
	info, err := a.client.PutPreview(ctx, p.Parent, p.Name, request)
	if err != nil {
		return fmt.Errorf("preview %s: %w", p.Name, err)
	}
	p.PreviewInfo = info
	return nil
}

func (a *previewTarget) lockNames(compose.Input) ([]string, error) {
	return []string{a.preview.Parent + "/" + a.preview.Name}, nil
}

func (a *previewTarget) adapt(file *specFile) error { return a.preview.rewrite(file) }

func (*previewTarget) isDisposable() bool { return true }

func (a *previewTarget) afterBuild() error { return a.wakePreview() }

func (a *previewTarget) deploy(c change) error {
	ctx, cancel := a.requestContext()
	defer cancel()
	owners, err := a.readOwners(ctx)
	if err != nil {
		return err
	}

	for _, warning := range lostSeedWarnings(c.specs, c.plans, owners.Level) {
		fmt.Fprintln(a.Stderr, "warning:", warning)
	}
	if err := a.projectTarget.deploy(c); err != nil || !a.waits() {
		return err
	}
	return a.waitForPreview(c.specs)
}

// waitForPreview waits for the services that only wake up, and so have no rollout. As for start, they
// must stay healthy for a moment.
func (a *previewTarget) waitForPreview(specs []appspec.Spec) error {
	lastPending := time.Now()
	return await.Poll(a.ctx, a.Session, a.client, a.waitLimit, (*api.Client).Status, func(status api.Status) (string, error) {
		pending, err := a.checkPreviewServices(specs, status)
		if pending != "" {
			lastPending = time.Now()
		} else if time.Since(lastPending) < min(appspec.ProvenSteady, a.waitLimit/2) {
			pending = fmt.Sprintf("the preview must stay healthy for %s", appspec.ProvenSteady)
		}
		return pending, err
	})
}

// checkPreviewServices returns what is pending until all services run, or why that is not to be expected.
func (a *previewTarget) checkPreviewServices(specs []appspec.Spec, status api.Status) (pending string, err error) {
	for _, spec := range specs {
		name, i := spec.NameInFile(), slices.IndexFunc(status.Services, func(s api.ServiceStatus) bool { return s.Name == spec.Name })
		if i < 0 {
			return "", fmt.Errorf("service %s has been removed", name)
		}

		switch s := status.Services[i]; {
		case s.State == api.StateStopped && name == a.preview.main:
			return "", fmt.Errorf("service %s has been stopped: run 'orchctl start %[1]s -p %s'", name, spec.Project)
		case s.State == api.StateSleeping:
			return "the preview is waking up", a.wakePreview()
		case s.State == api.StateFailed || s.State == api.StateRemoving:
			return "", fmt.Errorf("service %s is in state %s: see 'orchctl describe %[1]s -p %[3]s'", name, s.State, spec.Project)
		case s.Blocked != "" && s.Healthy == 0:
			return "", fmt.Errorf("service %s is %s", name, s.Blocked)
		case s.State == api.StateCrashing, s.State != api.StateStopped && s.State != api.StateCompleted && s.Healthy == 0:
			return strings.TrimSuffix(fmt.Sprintf("%s is %s: %s", name, s.State, s.Cause), ": "), nil
		}
	}

	return "", nil
}

// cleanUpPreview removes the preview if this run has created it, and has failed before it got a
// service. One with services stays for its logs.
func (a *previewTarget) cleanUpPreview() error {
	p := &a.preview
	if !a.created {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(a.ctx), a.Timeout)
	defer cancel()
	projects, err := a.client.Projects(ctx)
	if err == nil && slices.ContainsFunc(projects, func(info api.ProjectInfo) bool { return info.Name == p.Project && len(info.Services) > 0 }) {
		return fmt.Errorf("the command has failed; preview %s stays, so that you can run 'orchctl logs -p %s'",
			p.Name, p.Project)
	}
	if err == nil {
		err = RemovePreview(ctx, a.Session, a.client, p.Parent, p.Name, a.Timeout)
	}
	if err != nil && !errors.Is(err, fsm.ErrNoSuchProject) { // another user may have removed it
		return fmt.Errorf("remove the empty preview %s: %w", p.Name, err)
	}
	return nil
}

// RemovePreview removes a preview, and waits until it is gone unless limit is 0.
func RemovePreview(ctx context.Context, session *cli.Session, c *api.Client, parent, name string, limit time.Duration) error {
	request, cancel := context.WithTimeout(ctx, session.Timeout)
	defer cancel()
	if err := c.RemovePreview(request, parent, name); err != nil || limit == 0 {
		return err
	}
	fetch, pending := (*api.Client).PreviewsAndRehearsals, name+" is being removed: "
	return await.Poll(ctx, session, c, limit, fetch, func(list []api.PreviewInfo) (string, error) {
		i := slices.IndexFunc(list, func(p api.PreviewInfo) bool { return p.Parent == parent && p.Name == name })
		switch {
		case i < 0:
			return "", nil
		case list[i].State != api.StateRemoving:
			return "", await.Undonef("%s was removed, but another command has created it again", name)
		}
		return strings.TrimSuffix(pending+list[i].Cause, ": "), nil
	})
}

// restarts reports whether a service gets a new revision even if nothing has changed.
func (a *applier) restarts(service string) bool {
	return (a.force && a.isNamed(service)) || slices.Contains(a.retried, service)
}

// beforeBuild returns plans that restart the preview's services whose run or before command has failed.
// A CI job is repeated for that purpose.
func (a *previewTarget) beforeBuild(specs []appspec.Spec, plans []Result) ([]Result, error) {
	ctx, cancel := a.requestContext()
	defer cancel()

	status, err := a.client.Status(ctx)
	if err != nil {
		return nil, fmt.Errorf("look for failed services: %w", err)
	}

	for _, p := range plans {
		failed := slices.ContainsFunc(status.Services, func(s api.ServiceStatus) bool {
			return s.Name == p.Service && s.State == api.StateFailed
		})
		beforeFailed := p.Before != nil && p.Before.Failed
		if (failed || beforeFailed) && !p.Stopped {
			a.retried = append(a.retried, p.Service)
			fmt.Fprintf(a.Stderr, "service %s has failed, so the plan tries it again\n", p.Service)
		}
	}

	if len(a.retried) == 0 {
		return plans, nil
	}

	return a.planSpecs(specs)
}

// lostSeedWarnings names the stores that a run may seed and that a sleep empties, because waking repeats no
// run. A store is a database, or a service that a run depends on and that needs no other.
func lostSeedWarnings(specs []appspec.Spec, plans []Result, level int) (warnings []string) {
	hasRun := func(s appspec.Spec) bool { return s.RunOnce || len(s.Before) > 0 }
	seeded, anyRun := map[string]bool{}, slices.ContainsFunc(specs, hasRun)
	for _, s := range slices.Backward(specs) { // dependencies come first
		for name := range s.DependsOn {
			seeded[name] = seeded[name] || seeded[s.Name] || hasRun(s)
		}
	}

	for i, s := range specs {
		needsServer := slices.ContainsFunc(specs, func(o appspec.Spec) bool {
			return !o.RunOnce && s.DependsOn[o.Name] != ""
		})

		mayBeSeededDatabase := compose.IsStatefulImage(s.Image) && anyRun
		isStore := mayBeSeededDatabase || (seeded[s.Name] && !needsServer)
		inMemory := slices.DeleteFunc(slices.Clone(s.Tmpfs), appspec.IsScratchDirectory)
		keepsContainer := s.Source.Compose && level >= fsm.SafeDefaultsLevel
		keepsData := (len(s.Volumes) > 0 || keepsContainer) && len(inMemory) == 0
		if s.RunOnce || !isStore || keepsData {
			continue
		}

		dir := slices.Concat(inMemory, plans[i].ImageVolumes, []string{"/ITS/DATA/DIRECTORY"})[0]
		warnings = append(warnings, fmt.Sprintf("service %s loses the data in %s when the preview sleeps, and waking "+
			"repeats no one-time service or before command: if one of them seeds it, mount a volume there, with "+
			"'volumes: [{name: %[1]s-data, target: %[2]s}]' (Compose: '%[1]s-data:%[2]s')", s.NameInFile(), dir))
	}

	return warnings
}

package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/cmd/orchctl/apply/docker"
	"orch/cmd/orchctl/apply/takeover"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/compose"
	"orch/fsm"
	"orch/fsm/appspec"
)

// takeOverTarget is the target of --take-over. It asks for confirmation before it builds, and stops the old
// application when nothing but its data is left to upload.
type takeOverTarget struct {
	projectTarget
	move     *takeover.Move
	movePlan *takeover.Plan
	builds   imageBuilds
	// blockers are the reasons against the move. They are reported together, after the plan.
	blockers []error
	// pushed has the keys of the images that the nodes must have before anything stops.
	pushed []string
	// moveErr is the complete error of step 3 or 4. applying is set from step 5 on.
	moveErr  error
	applying bool
	// stopping is set from step 3 on, whose errors say what has become of the old containers.
	stopping bool
}

// takeOverFrom replaces the steps of applyInput from build on.
func (a *applier) takeOverFrom(input compose.Input, c change, volumes imageVolumes) (err error) {
	t := &takeOverTarget{projectTarget: projectTarget{a}}
	a.otherTarget = t

	directories := c.file.binds.Imports
	c.file.binds.Imports, a.startEmpty = nil, true // checkData has nothing to ask
	defer func() { err = t.explainEarlierStop(err, c.specs) }()

	if !a.dry {
		fmt.Fprintln(t.progress(), "step 1 of 5: planning the move")
	}

	if err := t.findContainers(c, volumes.owners); err != nil {
		return err
	}

	c.plans, err = t.planServices(c, volumes)
	t.block(c.file.binds.Refusals...)
	t.block(a.checkHostPaths(c.file.binds.HostPaths, c.specs), err)
	if err := t.planMove(c, directories); err != nil {
		return fmt.Errorf("%w\nnothing was stopped or changed", errors.Join(append(t.blockers, err)...))
	}

	err = t.confirmMove(c.plans)
	if c.plans == nil { // the cluster has refused the file
		return err
	}
	if err != nil || a.dry {
		return a.printOutcome(c.plans, err)
	}

	draft, err := t.provideImages(c.specs)
	if err == nil {
		c.plans, _, err = a.plan(c.file, c.specs, volumes, draft)
		a.dataWarnings.Reset() // the first plan has shown them
	}
	if err == nil {
		err = a.planDeployments(input, c.specs, c.plans)
	}
	if err != nil {
		return err
	}

	c.plans[0].TakeOver = t.movePlan
	a.warnOfUnlistedHosts(c.specs)
	return t.deploy(c)
}

// explainEarlierStop adds the way back to the error of a run that has found the old application stopped.
func (t *takeOverTarget) explainEarlierStop(err error, specs []appspec.Spec) error {
	if err == nil || t.stopping || t.applying {
		return err
	}
	if t.move == nil || !t.move.HasStopped() {
		return err
	}
	return fmt.Errorf("%w\nthe old containers are still stopped from an earlier take-over\n%s",
		err, t.move.WayBack(t.ctx, t.hasServices(specs[0].Project)))
}

func (t *takeOverTarget) progress() io.Writer {
	if t.Output == "json" {
		return t.Stderr
	}
	return t.Stdout
}

func (t *takeOverTarget) findContainers(c change, owners api.Owners) (err error) {
	switch {
	case owners.Level < fsm.IntegrityLevel:
		return errors.New("--take-over needs a cluster that has finished its upgrade: run 'orchctl upgrade --finish'")
	case len(projectsOf(c.specs)) != 1:
		return errors.New("--take-over moves one project: remove 'project' from the x-orch of the services")
	case t.clash.adopt:
		return errors.New("--take-over cannot adopt another project's services or volumes: pass --separate")
	}
	project := c.specs[0].Project
	t.move, err = takeover.Find(t.ctx, takeover.Config{Session: t.Session, Client: t.client, Out: t.progress(),
		Project: project, Dir: c.file.dir, Applied: hasValue(owners.Services, project),
		ConnectionFlags: t.connectionFlags(),
	})
	return err
}

// planServices plans before the cluster has the images. It goes by those of the old containers, because the registry
// may have another version, with other VOLUMEs.
func (t *takeOverTarget) planServices(c change, volumes imageVolumes) (plans []Result, err error) {
	if t.builds, err = t.chooseBuilds(c.file.builds, c.specs); err != nil {
		return nil, err
	}

	declared := map[int][]string{}
	for i, spec := range c.specs {
		_, exists := volumes.owners.Services[spec.Name]
		if paths := t.move.ImageVolumes(c.file.origins[spec.NameInFile()].Name); paths != nil && !exists {
			declared[i] = paths
			c.specs[i].Pull = appspec.PullNever
			defer func() { c.specs[i].Pull = spec.Pull }()
		}
	}

	useOldImages := func() {
		for i, paths := range declared {
			p := &plans[i]
			p.ImageVolumes = slices.DeleteFunc(slices.Clone(paths), func(target string) bool {
				return storesPath(c.specs[i], target)
			})
			p.Missing = false
			p.SetNotes(slices.DeleteFunc(p.CodedNotes, func(n fsm.CodedNote) bool {
				return n.Code == fsm.CauseImageMissing
			}))
		}
	}

	if plans, err = t.planSpecs(c.specs); err != nil {
		return nil, err
	}

	useOldImages()
	if plans, err = t.addImageVolumes(volumes, c.file, c.specs, plans); err != nil {
		return nil, err
	}

	useOldImages()
	draft := draftPlans{plans: plans}
	if !hasValue(volumes.owners.Services, c.specs[0].Project) { // a repeat that only finishes step 5 builds nothing
		draft.unbuilt = t.builds
	}

	plans, _, err = t.plan(c.file, c.specs, imageVolumes{}, draft)
	return plans, err
}

// storesPath reports whether a VOLUME at target needs no volume of its own, by the rule of the cluster's plans.
func storesPath(spec appspec.Spec, target string) bool {
	for dir := target; dir != "/"; dir = path.Dir(dir) {
		if slices.ContainsFunc(spec.Volumes, func(v appspec.Volume) bool { return v.Target == dir }) {
			return true
		}
		if dir == "/tmp" || mountsAt(spec, dir) {
			return dir == target
		}
	}
	return false
}

func (t *takeOverTarget) describeFile(c change, directories []compose.LocalDirectory) takeover.File {
	file := takeover.File{Directories: map[string]compose.LocalDirectory{}, DockerVolumes: map[string]string{}}
	file.LacksImageVolumes = c.plans == nil
	for _, dir := range directories {
		file.Directories[volumeInCluster(c.specs, dir.Volume)] = dir
	}

	inDocker := docker.VolumeNames(t.ctx)
	for _, spec := range c.specs {
		s := takeover.Service{Origin: c.file.origins[spec.NameInFile()], Spec: spec,
			HasBuild: imageBuilds(c.file.builds).makes(spec.Image), IsBuilt: t.builds.makes(spec.Image)}
		for _, target := range c.file.binds.SourceTargets {
			if target.Service == spec.NameInFile() {
				s.SourceTargets = append(s.SourceTargets, target.Path)
			}
		}

		for _, lost := range c.file.binds.LostWrites {
			if lost.Service == spec.NameInFile() && c.plans != nil {
				s.WarnedTargets = append(s.WarnedTargets, lost.Target)
			}
		}

		file.Services = append(file.Services, s)
		spec.Project = t.move.ComposeProject()

		for _, v := range spec.Volumes {
			if name := findDockerVolume(inDocker, c.file, spec, v.Name); name != "" {
				file.DockerVolumes[v.Name] = name
			}
		}
	}

	return file
}

func (t *takeOverTarget) chooseNodes(specs []appspec.Spec) error {
	return t.move.ChooseNodes(t.ctx, func(volume string, nodes map[string]string) string {
		return nodeOfGroup(specs, volume, nodes)
	})
}

func (t *takeOverTarget) showServices(plans []Result) error {
	if len(plans) == 0 {
		return nil
	}

	plans[0].TakeOver = t.movePlan
	for _, p := range plans {
		for i, v := range p.Volumes {
			if im := t.movePlan.ImportOf(v.Name); im != nil && !t.movePlan.OnlyApplies {
				p.Volumes[i].Note, p.Volumes[i].Warning = "with the files of "+im.Source, false
			}
		}
	}

	return t.showPlans(plans)
}

func (t *takeOverTarget) confirmMove(plans []Result) error {
	t.printReport(withNotes)
	if err := t.showServices(plans); err != nil {
		return err
	}

	for _, line := range t.move.Describe() {
		if text, indented := strings.CutPrefix(line, "  "); indented {
			cli.PrintLine(t.progress(), "  %s", text)
		} else {
			cli.PrintLine(t.progress(), "%s", text)
		}
	}

	for _, loss := range t.movePlan.Losses() {
		t.warnOfData("%s", loss)
	}
	t.printDataWarnings()

	if len(t.blockers) > 0 {
		return describeBlockers(t.blockers)
	}

	if t.dry && t.move.HasStopped() { // after a kill, this is where the user finds it
		fmt.Fprintln(t.progress(), t.move.WayBack(t.ctx, t.movePlan.OnlyApplies))
	}

	if t.dry {
		return nil
	}

	return t.askToConfirm("Take over? The application is down until its services have started in the cluster.")
}

// fillVolumes has steps 3 and 4, and begins step 5.
func (t *takeOverTarget) fillVolumes(c change) error {
	if !t.movePlan.OnlyApplies {
		t.moveErr = t.moveData(c.specs)
	} else if t.moveErr = t.move.CheckStopped(t.ctx); t.moveErr == nil {
		t.moveErr = t.beginApply()
	}
	t.applying = t.moveErr == nil
	return t.moveErr
}

// beginApply opens the ports first, because services reach each other at port 80.
func (t *takeOverTarget) beginApply() error {
	if err := t.confirmLocks(); err != nil {
		return err
	}
	fmt.Fprintln(t.progress(), "step 5 of 5: applying the file")
	return t.move.OpenPorts(t.ctx)
}

// checkBeforeStop repeats the checks of the plan, because a prompt and a build can take long.
func (t *takeOverTarget) checkBeforeStop(specs []appspec.Spec) error {
	for _, im := range t.movePlan.Imports {
		if err := t.reserveVolume(specs, im.Volume); err != nil {
			return fmt.Errorf("reserve volume %s: %w", im.Volume, err)
		}
	}
	return cmp.Or(t.chooseNodes(specs), t.move.Recheck(t.ctx), t.confirmLocks())
}

func (t *takeOverTarget) moveData(specs []appspec.Spec) error {
	if err := t.checkBeforeStop(specs); err != nil {
		return fmt.Errorf("%v\nnothing was stopped", err)
	}

	fmt.Fprintln(t.progress(), "step 3 of 5: stopping the old containers")
	t.stopping = true

	err := t.move.Stop(t.ctx)
	if err == nil {
		fmt.Fprintln(t.progress(), "step 4 of 5: importing the data")
		err = t.move.Import(t.ctx)
	}
	if err == nil {
		err = t.beginApply()
	}
	if err == nil {
		return nil
	}
	if hasServices := t.hasServices(specs[0].Project); hasServices || t.lostLock(err) {
		return fmt.Errorf("%w\nthe old containers stay stopped, because another command may run the services\n%s",
			err, t.move.WayBack(t.ctx, hasServices))
	}

	if restartErr := t.move.Restart(t.ctx); restartErr != nil {
		const hasServices = false
		return fmt.Errorf("%v\nnot all old containers could start again: %v\n%s", err, restartErr, t.move.WayBack(t.ctx, hasServices))
	}

	return fmt.Errorf("%v\nthe old containers were started again, and no service was applied: "+
		"repeat the command, which imports everything again", err)
}

// hasServices reports whether the project is known to have services now.
func (t *takeOverTarget) hasServices(project string) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.ctx), t.Timeout)
	defer cancel()
	owners, _ := t.client.Owners(ctx) // a cluster that is down must not keep the old application down
	return hasValue(owners.Services, project)
}

func (t *takeOverTarget) deploy(c change) error {
	err := t.deployConfirmed(c, func() {})
	if !t.applying {
		return cmp.Or(t.moveErr, err)
	}
	if err == nil {
		err = t.move.CheckStopped(t.ctx)
	}

	const hasServices = true
	if err != nil {
		return fmt.Errorf("%w\nthe take-over does not go back by itself, because the new containers may have taken "+
			"writes: repeat the command to finish it, or deploy a fix with 'orchctl apply'\n%s",
			err, t.move.WayBack(t.ctx, hasServices))
	}

	cli.PrintLine(t.progress(), "project %s has moved; its old containers are stopped, and keep their data", c.specs[0].Project)
	if len(t.movePlan.Imports) > 0 {
		cli.PrintLine(t.progress(), "Jobs that back up the old directories or volumes now copy stale data: see docs/backups.md.")
	}
	if change := t.move.DNSChange(); change != "" {
		cli.PrintLine(t.progress(), "%s", change)
	}

	fmt.Fprintln(t.progress(), t.move.WayBack(t.ctx, hasServices))
	return nil
}

// block records the errors that are not nil as reasons against the move.
func (t *takeOverTarget) block(errs ...error) {
	for _, err := range errs {
		if err != nil {
			t.blockers = append(t.blockers, err)
		}
	}
}

// planMove runs every check that needs no change, and records the blockers. It fails only if there can be no plan.
func (t *takeOverTarget) planMove(c change, directories []compose.LocalDirectory) (err error) {
	t.movePlan, err = t.move.Plan(t.ctx, t.describeFile(c, directories))
	if err != nil {
		return err
	}

	t.block(t.move.CheckPortsRole(t.ctx), t.checkImports(c))
	if !t.movePlan.OnlyApplies {
		t.block(t.checkImageNames(c.specs[0].Project), t.checkBuilds())
		t.checkServices(c)
	}
	t.block(t.movePlan.Refusals()...)

	return t.ctx.Err()
}

func (t *takeOverTarget) checkImports(c change) error {
	if t.projects.userIsScoped() { // the volumes are outside the scope until they are reserved
		t.movePlan.Warn("your role and the free space are checked after the build, before anything stops")
		return nil
	}

	if err := t.move.CheckRole(t.ctx); err != nil || t.movePlan.OnlyApplies {
		return err
	}

	return t.chooseNodes(c.specs)
}

func (t *takeOverTarget) checkBuilds() error {
	if len(t.builds) == 0 {
		return nil
	}

	platform, err := t.nodePlatform()
	if err != nil {
		return err
	}

	builder, err := docker.FindBuilder(t.ctx, platform)
	if err != nil {
		return err
	}

	for _, b := range t.builds {
		err = errors.Join(err, builder.Check(b))
	}
	return err
}

// checkServices blocks on what a plain apply only warns of, because here a working application would stop for it.
func (t *takeOverTarget) checkServices(c change) {
	for i, p := range c.plans {
		for _, warning := range p.PlacementWarnings {
			t.block(fmt.Errorf("service %s: %s", p.Service, warning))
		}

		image := c.specs[i].Image
		if p.Missing && !t.builds.makes(image) && !docker.HasImage(t.ctx, image) {
			t.block(fmt.Errorf("service %s: image %s was not found: pull or build it on this server", p.Service, image))
		}
	}
}

// describeBlockers returns one error with a numbered list. Indented lines are commands, and are not wrapped.
func describeBlockers(blockers []error) error {
	const indent = "   "
	lines := []string{"nothing was stopped or changed, because of " + cli.Plural(len(blockers), "problem") + ":"}

	for i, blocker := range blockers {
		prefix := fmt.Sprintf("%d. ", i+1)
		for line := range strings.SplitSeq(blocker.Error(), "\n") {
			if strings.HasPrefix(line, " ") {
				lines = append(lines, indent+line)
			} else {
				lines = append(lines, cli.Wrap(prefix, line, indent))
			}
			prefix = indent
		}
	}

	return errors.New(strings.Join(lines, "\n"))
}

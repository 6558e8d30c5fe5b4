package apply

import (
	"errors"
	"fmt"
	"strings"

	"orch/cmd/orchctl/apply/docker"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/compose"
)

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

package apply

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/cmd/orchctl/compose"
	"orch/fsm"
	"orch/fsm/appspec"
)

// promotion is what --images-from takes from the other project.
type promotion struct {
	keys   map[string]string // of the built images, by their names in the specs
	commit string
}

// promote takes the place of build. It changes nothing: an image gets its name when its service is applied.
func (a *applier) promote(file specFile, specs []appspec.Spec) (draft draftPlans, err error) {
	if err = a.choosePromotedImages(file.builds, specs); err != nil {
		return draft, fmt.Errorf("--images-from %s: %w", a.imagesFrom, err)
	}
	draft.plans, err = a.planSpecs(specs)
	if err == nil && a.Output != "json" && !allIdle(draft.plans) {
		source := strings.TrimSuffix(a.imagesFrom+", commit "+a.promotion.commit, ", commit ")
		fmt.Fprintln(a.Stdout, "images from project", source)
	}
	return draft, err
}

// choosePromotedImages sets a.promotion, and pins the specs whose image comes from a registry.
func (a *applier) choosePromotedImages(builds imageBuilds, specs []appspec.Spec) error {
	var services []string
	for _, spec := range specs {
		if spec.Pull == appspec.PullNever && builds.makes(spec.Image) { // it has build; see load
			services = append(services, spec.NameInFile())
		}
	}

	if slices.Contains(projectsOf(specs), a.imagesFrom) {
		return errors.New("that is the project being applied: name the one to deploy to with -p")
	} else if len(services) == 0 {
		return errors.New("no service in the file has build:, so there is no image to take: apply without the flag")
	}

	ctx, cancel := a.requestContext()
	defer cancel()

	source, err := a.client.RunningImages(ctx, a.imagesFrom, services)
	if errors.Is(err, api.ErrForbidden) { // the node's message would advise -p
		return fmt.Errorf("%w: you need both projects in your scope: ask an admin for a grant with "+
			"'--project %s --project %s'", api.ErrForbidden, a.imagesFrom, specs[0].Project)
	} else if err != nil {
		return err
	}

	a.promotion = promotion{keys: map[string]string{}, commit: source.Commit}
	inFile := slices.Clone(specs)
	for i, spec := range inFile {
		var images []string
		for _, other := range inFile {
			sameBuild := func(b compose.Build) bool { return buildMakes(b, spec.Image) && buildMakes(b, other.Image) }
			if image := source.Images[other.NameInFile()]; image != "" && slices.ContainsFunc(builds, sameBuild) {
				images = append(images, image)
			}
		}

		switch images = slices.Compact(images); {
		case len(images) == 0:
		case len(images) > 1:
			return fmt.Errorf("the services that build %s run different images there: apply there again", spec.Image)
		case strings.HasPrefix(spec.Image, fsm.ImageKeyPrefix):
			return fmt.Errorf("service %s has 'image: %s', which cannot change: remove that", spec.Name, spec.Image)
		case strings.Contains(images[0], "@"):
			specs[i].Image = images[0]
		default:
			specs[i].Pull, a.promotion.keys[spec.Image] = appspec.PullNever, images[0]
		}
	}

	return nil
}

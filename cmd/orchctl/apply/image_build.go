package apply

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/docker/go-units"

	"orch/agent/api"
	"orch/cmd/orchctl/apply/docker"
	"orch/cmd/orchctl/compose"
	"orch/fsm"
	"orch/fsm/appspec"
)

// draftPlans are the cluster's plans for the specs, once it has their images.
type draftPlans struct {
	plans   []Result
	unbuilt imageBuilds // what a dry run has left out
}

// build gets the images of the specs into the cluster, unless this is a dry run. It asks for plans
// first, so that whatever the cluster would refuse is found before anything is built.
func (a *applier) build(file specFile, specs []appspec.Spec) (draftPlans, error) {
	builds, err := a.chooseBuilds(file.builds, specs)
	if err != nil {
		return draftPlans{}, err
	}

	plans, err := a.planSpecs(specs)
	if err == nil {
		plans, err = a.target().beforeBuild(specs, plans)
	}
	if err != nil || a.dry {
		return draftPlans{plans, builds}, err
	}

	if len(builds) > 0 {
		if err = a.buildAndPush(builds, specs); err == nil {
			err = a.target().afterBuild()
		}
		if err == nil {
			plans, err = a.planSpecs(specs)
		}
	}
	if err == nil {
		plans, err = a.pushMissing(specs, plans)
	}

	return draftPlans{plans: plans}, err
}

// imageBuilds are the builds that one apply runs, in order.
type imageBuilds []compose.Build

func buildMakes(b compose.Build, image string) bool {
	return compose.SameImage(b.Image, image) || slices.ContainsFunc(b.Tags, func(tag string) bool { return compose.SameImage(tag, image) })
}

// makes reports whether one of the builds produces an image.
func (builds imageBuilds) makes(image string) bool {
	return slices.ContainsFunc(builds, func(b compose.Build) bool { return buildMakes(b, image) })
}

// chooseBuilds decides which of a file's images are built. It sets the pull policy of the specs that
// use one, so that no registry is asked for its name.
func (a *applier) chooseBuilds(all []compose.Build, specs []appspec.Spec) (chosen imageBuilds, err error) {
	needed := map[string]bool{}
	for _, b := range slices.Backward(all) {
		user := slices.IndexFunc(specs, func(s appspec.Spec) bool { return buildMakes(b, s.Image) })
		switch {
		case needed[b.Image] && b.NoSource != "":
			return nil, fmt.Errorf("%s: %s", b.At, b.NoSource)
		case needed[b.Image]:
		case user < 0:
			continue
		case strings.HasPrefix(b.Image, fsm.ImageKeyPrefix):
			fmt.Fprintf(a.Stderr, "%s: not built, because %s is the key of an image that the cluster has\n", b.At, b.Image)
			continue
		case b.Optional && (a.noBuild || b.NoSource != "" || a.canPull(specs[user], a.options(specs, user))):
			continue
		}

		for i := range specs {
			if buildMakes(b, specs[i].Image) {
				specs[i].Pull = appspec.PullNever
			}
		}

		if !a.noBuild {
			if b.Leak != "" {
				return nil, fmt.Errorf("%s: %s", b.At, b.Leak)
			}

			chosen = slices.Insert(chosen, 0, b)
			for _, image := range b.Needs {
				needed[image] = true
			}
		}
	}

	return chosen, nil
}

// canPull reports whether a spec's image comes from a registry. As in Compose, an image of that name
// in the local engine decides first: one that was built there is built again.
func (a *applier) canPull(spec appspec.Spec, o api.ApplyOptions) bool {
	ctx, cancel := a.requestContext()
	defer cancel()
	if d, local, err := docker.OpenImage(ctx, a.localImage(spec)); err == nil {
		defer d.Close()
		// The containerd image store does not tell built images from pulled ones.
		if spec.Pull != appspec.PullAlways && !d.UsesContainerdStore() {
			return local.Digest != ""
		}
	}
	plan, err := a.client.Plan(ctx, spec, o)
	if err != nil {
		// An error such as a rejected password must not replace a published image with a local
		// build. The plan that follows reports it.
		return spec.Pull != appspec.PullAlways || !errors.Is(err, api.ErrBadRequest)
	}
	return plan.Digest != ""
}

// buildAndPush builds all images and then pushes those that the specs use, so that a failed build
// changes nothing in the cluster. With --build, it honours no_cache and pull for existing images too.
func (a *applier) buildAndPush(builds imageBuilds, specs []appspec.Spec) error {
	ctx := a.ctx
	platform, err := a.nodePlatform()
	if err != nil {
		return err
	}

	builder, err := docker.FindBuilder(ctx, platform)
	if err != nil {
		return fmt.Errorf("%s: %w", builds[0].At, err)
	}

	for _, b := range builds {
		err = errors.Join(err, builder.Check(b))
	}
	if err != nil {
		return err
	}

	progress := a.Stdout
	if a.Output == "json" {
		progress = a.Stderr
	}

	merged := mergeEqualBuilds(builds)
	for i := range merged {
		fmt.Fprintf(progress, "building image %s\n", merged[i].Image)
		b := a.withLocalNames(merged, i, specs)
		fresh := a.alwaysBuild || !docker.HasImage(ctx, b.Image)
		if err := builder.Build(ctx, b, fresh, progress, a.Stderr); err != nil {
			return fmt.Errorf("%s: %w; nothing was changed in the cluster", b.At, err)
		}
	}

	pushed, sent := map[string]string{}, int64(0) // the names in the cluster, by the local ones
	for _, spec := range specs {
		local := a.target().builtName(spec)
		if pushed[local] != "" || !builds.makes(spec.Image) {
			continue
		}
		result, err := a.target().push(local, spec)
		if err != nil {
			return fmt.Errorf("push %s: %w", spec.Image, err)
		}
		pushed[local], sent = spec.Image, sent+result.Sent
	}

	if sent > 0 { // otherwise the plan says all: whether the image has changed
		names := slices.Compact(slices.Sorted(maps.Values(pushed)))
		fmt.Fprintf(progress, "pushed image %s (%s)\n", strings.Join(names, ", "), units.HumanSize(float64(sent)))
	}

	return nil
}

// nodePlatform returns the platform of the nodes.
func (a *applier) nodePlatform() (string, error) {
	ctx, cancel := a.requestContext()
	defer cancel()
	return a.client.ImagePlatform(ctx)
}

// mergeEqualBuilds turns builds with the same recipe into one with several names.
func mergeEqualBuilds(builds imageBuilds) (merged imageBuilds) {
	for _, b := range builds {
		if i := slices.IndexFunc(merged, func(m compose.Build) bool { return reflect.DeepEqual(m.Recipe, b.Recipe) }); i >= 0 {
			merged[i].Tags = slices.Concat(merged[i].Tags, []string{b.Image}, b.Tags)
		} else {
			merged = append(merged, b)
		}
	}
	return merged
}

// pushMissing offers to push the images that no node or registry has but the local Docker Engine
// does. After a push it computes the plans again.
func (a *applier) pushMissing(specs []appspec.Spec, plans []Result) ([]Result, error) {
	uploaded := false
	for i, p := range plans {
		canPush := p.Missing && docker.HasImage(a.ctx, specs[i].Image)
		if !canPush || !a.canConfirm() {
			continue // the plan of a missing image explains what to do
		}

		question := fmt.Sprintf("Image %s is not in the cluster, but the local Docker Engine has it. Push it?",
			specs[i].Image)
		if err := a.askToConfirm(question); err != nil {
			return nil, err
		}
		if _, err := a.target().push(specs[i].Image, specs[i]); err != nil {
			return nil, fmt.Errorf("push %s: %w", specs[i].Image, err)
		}
		uploaded = true
	}

	if !uploaded {
		return plans, nil
	}

	return a.planSpecs(specs)
}

// localImage returns the name under which the image of a spec is built on this machine. That of an
// isolated project is its own, because another project may build or look up the name in the file.
func (a *applier) localImage(spec appspec.Spec) string {
	if a.isIsolated(spec.Project) {
		return compose.ProjectImageName(spec.Project, spec.Image)
	}
	return spec.Image
}

func (a projectTarget) push(local string, spec appspec.Spec) (docker.PushResult, error) {
	as := fsm.ProjectImageName{Name: spec.Image}
	if a.isIsolated(spec.Project) {
		as.Project = spec.Project
	}
	if err := a.confirmLocks(); err != nil {
		return docker.PushResult{}, err
	}
	if err := a.createProjects(); err != nil {
		return docker.PushResult{}, err
	}
	return docker.Push(a.ctx, a.Session, a.client, local, as)
}

// withLocalNames returns the i-th build with the names that its image gets on this machine. It keeps
// those of the file only if an open project or a later build needs them.
func (a *applier) withLocalNames(builds imageBuilds, i int, specs []appspec.Spec) compose.Build {
	b := builds[i]
	var names []string
	needsPlain := slices.ContainsFunc(builds[i+1:], func(later compose.Build) bool { return buildsOn(later, b) })
	for _, spec := range specs {
		switch local := a.target().builtName(spec); {
		case !buildMakes(b, spec.Image):
		case local == spec.Image:
			needsPlain = true
		case !slices.Contains(names, local):
			names = append(names, local)
		}
	}

	if needsPlain || len(names) == 0 {
		b.Tags = slices.Concat(b.Tags, names)
	} else {
		b.Image, b.Tags = names[0], names[1:]
	}

	return b
}

// imageReferenceRE matches the parts of a Dockerfile that can name an image.
var imageReferenceRE = regexp.MustCompile(`(?im)^\s*(FROM|ARG)\s.*|from=[^\s,]+`)

// buildsOn reports whether a build may use the image of another.
func buildsOn(b, base compose.Build) bool {
	dockerfile := b.Recipe.InlineDockerfile
	for _, o := range b.Recipe.Options {
		if o.Flag == "--file" && o.Value != "-" {
			content, _ := os.ReadFile(o.Value) // it is not there if the context is a URL
			dockerfile = string(content)
		}
	}
	text := strings.Join(slices.Concat(imageReferenceRE.FindAllString(dockerfile, -1), b.Recipe.Env, b.Needs), " ")
	words := strings.FieldsFunc(text, func(c rune) bool { return strings.ContainsRune(" \t\r\n=\"'", c) })
	return slices.ContainsFunc(words, func(word string) bool { return buildMakes(base, word) })
}

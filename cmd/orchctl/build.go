package main

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/docker/go-units"

	"orch/agent/api"
	"orch/cmd/orchctl/compose"
	"orch/fsm"
)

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
func (a *app) chooseBuilds(ctx context.Context, c *api.Client, all []compose.Build, specs []fsm.Spec, noBuild bool) (chosen imageBuilds, err error) {
	needed := map[string]bool{}
	for _, b := range slices.Backward(all) {
		user := slices.IndexFunc(specs, func(s fsm.Spec) bool { return buildMakes(b, s.Image) })
		switch {
		case needed[b.Image] && b.NoSource != "":
			return nil, fmt.Errorf("%s: %s", b.At, b.NoSource)
		case needed[b.Image]:
		case user < 0:
			continue
		case b.Optional && (noBuild || b.NoSource != "" || a.canPull(ctx, c, specs[user])):
			continue
		}
		for i := range specs {
			if buildMakes(b, specs[i].Image) {
				specs[i].Pull = fsm.PullNever
			}
		}
		if !noBuild {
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
func (a *app) canPull(ctx context.Context, c *api.Client, spec fsm.Spec) bool {
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	if d, local, err := openLocalImage(ctx, spec.Image); err == nil {
		defer d.Close()
		// The containerd image store does not tell built images from pulled ones.
		if spec.Pull != fsm.PullAlways && !d.UsesContainerdStore() {
			return local.Digest != ""
		}
	}
	plan, err := c.Plan(ctx, spec, api.ApplyOptions{})
	if err != nil {
		// An error such as a rejected password must not replace a published image with a local
		// build. The plan that follows reports it.
		return spec.Pull != fsm.PullAlways || !errors.Is(err, api.ErrBadRequest)
	}
	return plan.Digest != ""
}

// describeBuilds adds to the plans that were computed before the builds what they cannot know.
func describeBuilds(plans []applyResult, specs []fsm.Spec, chosen imageBuilds, all []compose.Build) {
	for i, spec := range specs {
		p := &plans[i]
		if chosen.makes(spec.Image) {
			if p.Build = spec.Image; p.Missing { // the note ends with the advice to push it
				p.Missing, p.Note = false, p.Note[:max(0, strings.LastIndex(p.Note, "; "))]
			}
			continue
		}
		if j := slices.IndexFunc(all, func(b compose.Build) bool { return buildMakes(b, spec.Image) }); j >= 0 && p.Missing && all[j].NoSource != "" {
			p.Note += "; it cannot be built, because " + all[j].NoSource
		}
	}
}

// buildAndPush builds all images and then pushes those that the specs use, so that a failed build
// changes nothing in the cluster. With fresh, it honours no_cache and pull for existing images too.
func (a *app) buildAndPush(ctx context.Context, c *api.Client, builds imageBuilds, specs []fsm.Spec, fresh bool) error {
	platform, err := a.nodePlatform(ctx, c)
	if err != nil {
		return err
	}
	builder, err := findDockerBuilder(ctx, platform)
	if err != nil {
		return fmt.Errorf("%s: %w", builds[0].At, err)
	}
	for _, b := range builds {
		err = errors.Join(err, builder.check(b))
	}
	if err != nil {
		return err
	}
	progress := a.Stdout
	if a.Output == "json" {
		progress = a.Stderr
	}
	for _, b := range mergeEqualBuilds(builds) {
		fmt.Fprintf(progress, "building image %s\n", b.Image)
		d, _, err := openLocalImage(ctx, b.Image)
		if err == nil {
			d.Close()
		}
		if err := builder.build(ctx, b, fresh || err != nil, progress, a.Stderr); err != nil {
			return fmt.Errorf("%s: %w; nothing was changed in the cluster", b.At, err)
		}
	}
	pushed := map[string]bool{}
	for _, spec := range specs {
		if pushed[spec.Image] || !builds.makes(spec.Image) {
			continue
		}
		pushed[spec.Image] = true
		result, err := a.uploadImage(ctx, c, spec.Image)
		if err != nil {
			return fmt.Errorf("push %s: %w", spec.Image, err)
		}
		fmt.Fprintf(progress, "pushed image %s; uploaded %s\n", spec.Image, units.HumanSize(float64(result.Sent)))
	}
	return nil
}

// nodePlatform returns the platform of the nodes, or "" if they are too old to report it. A push
// then still refuses an image of another platform.
func (a *app) nodePlatform(ctx context.Context, c *api.Client) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	platform, err := c.ImagePlatform(ctx)
	if errors.Is(err, api.ErrNoRoute) {
		return "", nil
	}
	return platform, err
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

// checkUnbuiltImages returns an error for an image that only a build could provide, and that the
// cluster does not have.
func checkUnbuiltImages(plans []applyResult, specs []fsm.Spec, all []compose.Build) (err error) {
	for _, b := range all {
		if i := slices.IndexFunc(specs, func(s fsm.Spec) bool { return buildMakes(b, s.Image) }); i >= 0 && !b.Optional && plans[i].Missing {
			err = errors.Join(err, fmt.Errorf("%s: the cluster does not have image %s: apply without --no-build, or run 'orchctl push %[2]s'", b.At, specs[i].Image))
		}
	}
	return err
}

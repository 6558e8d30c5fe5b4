package apply

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/cmd/orchctl/apply/docker"
	"orch/cmd/orchctl/apply/takeover"
	"orch/cmd/orchctl/cli/await"
	"orch/cmd/orchctl/compose"
	"orch/fsm"
	"orch/fsm/appspec"
)

func isPinned(image takeover.Image) bool { return strings.Contains(image.Name, "@") }

// checkImageNames refuses to change what an image name means to other projects. An open project pushes names for the
// whole cluster.
func (t *takeOverTarget) checkImageNames(project string) error {
	if t.isIsolated(project) {
		return nil
	}

	ctx, cancel := t.requestContext()
	defer cancel()

	const withSizes = false
	inCluster, err := t.client.Images(api.WithProjects(ctx, nil), withSizes)
	if err != nil {
		return err
	}

	for _, image := range t.movePlan.Images {
		key, err := t.keyOf(image)
		if err != nil {
			return err
		}

		for _, other := range inCluster {
			hasName := other.Name == image.Name && len(other.ProjectNames) == 0 && !isPinned(image)
			if hasName && other.Key != key && len(other.Services) > 0 {
				return fmt.Errorf("other services use image %s, and would get this server's version at their next apply: "+
					"run 'orchctl project create %s' first, so that the project has its own images", image.Name, project)
			}
		}
	}

	if slices.ContainsFunc(t.movePlan.Images, func(image takeover.Image) bool { return !isPinned(image) }) {
		t.movePlan.Warn("other projects that later use a pushed name get "+
			"this server's version too; to avoid that, run 'orchctl project create %s' first", project)
	}

	return nil
}

func (t *takeOverTarget) keyOf(image takeover.Image) (string, error) {
	d, local, err := docker.OpenImage(t.ctx, image.ID)
	if err != nil {
		return "", err
	}
	d.Close()
	return local.Fingerprint, nil
}

func (t *takeOverTarget) push(local string, spec appspec.Spec) (docker.PushResult, error) {
	result, err := t.projectTarget.push(local, spec)
	t.pushed = append(t.pushed, result.Key)
	return result, err
}

// provideImages is step 2.
func (t *takeOverTarget) provideImages(specs []appspec.Spec) (draft draftPlans, err error) {
	if !t.movePlan.OnlyApplies {
		fmt.Fprintln(t.progress(), "step 2 of 5: sending the images to the nodes")
		err = t.pushImages(specs)
	}
	if err == nil {
		err = t.overridePullPolicy(specs)
	}
	if err == nil {
		draft.plans, err = t.planSpecs(specs)
	}
	if err == nil {
		draft.plans, err = t.pushMissing(specs, draft.plans)
	}
	if err != nil {
		return draft, err
	}

	if i := slices.IndexFunc(draft.plans, func(p Result) bool { return p.Missing }); i >= 0 {
		return draft, fmt.Errorf("service %s: %s\nnothing was stopped", specs[i].Name, draft.plans[i].Note)
	}

	return draft, t.waitForImages()
}

func (t *takeOverTarget) pushImages(specs []appspec.Spec) error {
	if len(t.builds) > 0 {
		if err := t.buildAndPush(t.builds, specs); err != nil {
			return err
		}
	}
	for _, image := range t.movePlan.Images {
		as := appspec.Spec{Project: specs[0].Project, Image: image.Name}
		if isPinned(image) { // a digest cannot be pushed, but the pull then finds all layers on the node
			as.Image = compose.ProjectImageName(as.Project, image.Name)
		}
		if _, err := t.push(image.ID, as); err != nil {
			return fmt.Errorf("push %s: %w", image.Name, err)
		}
	}
	return nil
}

// overridePullPolicy gives the old image also to services with 'pull: always', which ignore pushed names.
func (t *takeOverTarget) overridePullPolicy(specs []appspec.Spec) (err error) {
	t.promotion.keys = map[string]string{}
	for _, image := range t.movePlan.Images {
		alwaysPulls := func(s appspec.Spec) bool { return s.Image == image.Name && s.Pull == appspec.PullAlways }
		if err == nil && !isPinned(image) && slices.ContainsFunc(specs, alwaysPulls) {
			t.promotion.keys[image.Name], err = t.keyOf(image)
		}
	}
	return err
}

// waitForImages waits until every live node has the pushed images, so that no transfer adds to the downtime.
func (t *takeOverTarget) waitForImages() error {
	var nodes []api.NodeInfo
	fetch := func(c *api.Client, ctx context.Context) ([]api.ImageInfo, error) {
		status, err := c.Status(ctx)
		if err != nil {
			return nil, err
		}
		nodes = status.Nodes
		const withSizes = false
		return c.Images(api.WithProjects(ctx, nil), withSizes)
	}

	return await.Poll(t.ctx, t.Session, t.client, t.waitLimit, fetch, func(images []api.ImageInfo) (string, error) {
		for _, key := range t.pushed {
			i := slices.IndexFunc(images, func(image api.ImageInfo) bool { return image.Key == key })
			if i < 0 {
				return "the node does not list all images yet", nil
			}

			for _, c := range images[i].Nodes {
				isLive := func(n api.NodeInfo) bool { return n.ID == c.Node && n.Status == fsm.NodeAlive }
				switch {
				case c.Has || !slices.ContainsFunc(nodes, isLive):
				case c.Failed:
					return "", fmt.Errorf("node %s cannot get image %s: %s\nnothing was stopped", c.Node, images[i].Name, c.Reason)
				default:
					return fmt.Sprintf("node %s is receiving image %s", c.Node, images[i].Name), nil
				}
			}
		}

		return "", nil
	})
}

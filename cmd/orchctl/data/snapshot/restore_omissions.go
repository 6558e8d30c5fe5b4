package snapshot

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/fsm"
)

// withoutPreviews returns a snapshot without its previews, which would otherwise come back as
// ordinary projects that never expire.
func (a Commands) withoutPreviews(from *fsm.State) *fsm.State {
	out := *from
	out.Projects = slices.DeleteFunc(slices.Clone(from.Projects), fsm.Project.IsPreview)

	out.Services = slices.DeleteFunc(slices.Clone(from.Services), func(sv fsm.Service) bool {
		return from.IsPreview(sv.Spec.Project)
	})

	out.KeptEnv = from.WithoutPreviews().KeptEnv
	out.Volumes = slices.DeleteFunc(slices.Clone(from.Volumes), func(r fsm.VolumeRecord) bool {
		owner, _ := from.VolumeOwner(r.Name())
		return from.IsPreview(owner)
	})

	var names []string
	for _, p := range from.Projects {
		if p.IsPreview() {
			names = append(names, p.Name)
		}
	}
	if len(names) > 0 {
		fmt.Fprintf(a.Stderr, "previews are not restored: %s; create them again with 'orchctl preview up'\n", strings.Join(names, ", "))
	}

	return &out
}

// withoutMissingBundles removes the steps for services whose bundles the cluster lacks, and returns
// the names of those services. A snapshot has only the digests.
func withoutMissingBundles(
	ctx context.Context, c *api.Client, from *fsm.State, plan []restoreStep,
) (kept []restoreStep, skipped []string, err error) {
	for _, step := range plan {
		s, _ := from.Service(step.Service)
		for _, b := range s.Spec.Bundles {
			found, err := c.ReplicateBundle(ctx, b.Digest)
			if err != nil {
				return nil, nil, fmt.Errorf("service %s: look for the content of %s: %w", s.Name, b.Target, err)
			}
			if !found {
				skipped = append(skipped, s.Name)
				break
			}
		}
	}

	return slices.DeleteFunc(plan, func(step restoreStep) bool {
		return slices.Contains(skipped, step.Service)
	}), skipped, nil
}

// missingBundlesError explains how to get the services that a restore has skipped, if there are any.
func missingBundlesError(skipped []string) error {
	if len(skipped) == 0 {
		return nil
	}
	return fmt.Errorf("cannot restore %s: a snapshot does not contain the directories and files that are sent for a Compose file; apply that file after the restore",
		strings.Join(skipped, ", "))
}

// warnOfMissingTargets names the notification targets of a snapshot that a restore leaves out.
func (a Commands) warnOfMissingTargets(from, to *fsm.State) {
	for _, t := range from.Notifications.Targets {
		if _, exists := to.Notifications.Target(t.Name); !exists {
			fmt.Fprintf(a.Stderr, "warning: notification target %s is not restored: add it again with 'orchctl notify add'\n", t.Name)
		}
	}
}

// warnOfMissingDNSLogin explains what a restore omits. A copy of a cluster must not edit the original's zones.
func (a Commands) warnOfMissingDNSLogin(from, to *fsm.State) {
	if provider := from.DNS.Login.Provider; provider != "" && to.DNS.Login.Provider == "" {
		fmt.Fprintf(a.Stderr, "warning: the DNS login is not restored: point the records to this cluster's nodes, and run 'orchctl dns login %s'\n", provider)
	}
}

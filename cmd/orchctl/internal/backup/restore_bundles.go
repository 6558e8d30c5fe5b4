package backup

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/fsm"
)

// withoutMissingBundles removes the steps for services whose bundles the cluster lacks, and returns
// the names of those services. A snapshot has only the digests.
func withoutMissingBundles(ctx context.Context, c *api.Client, from *fsm.State, plan []restoreStep) (kept []restoreStep, skipped []string, err error) {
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
	return slices.DeleteFunc(plan, func(step restoreStep) bool { return slices.Contains(skipped, step.Service) }), skipped, nil
}

// missingBundlesError explains how to get the services that a restore has skipped, if there are any.
func missingBundlesError(skipped []string) error {
	if len(skipped) == 0 {
		return nil
	}
	return fmt.Errorf("cannot restore %s: a snapshot does not contain the directories and files that are sent for a Compose file; apply that file after the restore",
		strings.Join(skipped, ", "))
}

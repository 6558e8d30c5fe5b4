package await

import (
	"context"
	"fmt"
	"slices"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
)

// Volumes polls the list of volumes until check reports nothing pending.
func Volumes(ctx context.Context, session *cli.Session, c *api.Client, limit time.Duration, check func([]api.VolumeInfo) (pending string, err error)) error {
	fetch := func(c *api.Client, ctx context.Context) ([]api.VolumeInfo, error) {
		return c.Volumes(ctx, cli.WithoutSizes)
	}
	return Poll(ctx, session, c, limit, fetch, check)
}

// FindVolume returns the entry for a volume of scope cluster, or for a replica.
func FindVolume(list []api.VolumeInfo, name string) (api.VolumeInfo, bool) {
	i := slices.IndexFunc(list, func(info api.VolumeInfo) bool { return info.Recorded && info.Name == name })
	if i < 0 {
		return api.VolumeInfo{}, false
	}
	return list[i], true
}

// Imported waits until an uploaded volume is ready.
func Imported(ctx context.Context, session *cli.Session, c *api.Client, plan api.ImportPlan, wait time.Duration) error {
	err := Volumes(ctx, session, c, wait, func(list []api.VolumeInfo) (string, error) {
		switch v, listed := FindVolume(list, plan.Volume); {
		case !listed && plan.Epoch > 0:
			return "", errRemovedMeanwhile
		case v.Epoch <= plan.Epoch:
			return "the node does not list it yet", nil
		case v.Status == api.VolumeMissing:
			return "", fmt.Errorf("%s could not put the data in place: see the log of its orchd", v.Node)
		case v.Status != api.VolumeReady:
			return v.Message, nil
		}
		return "", nil
	})
	if err != nil {
		return fmt.Errorf("volume %s was uploaded, but is not ready: %w", plan.Volume, err)
	}
	return nil
}

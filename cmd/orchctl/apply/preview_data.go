package apply

import (
	"context"
	"errors"
	"fmt"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli/await"
	"orch/fsm/appspec"
)

const (
	// measureLimit bounds the request for a copy, in which the nodes measure the parent's volumes.
	measureLimit = 5 * time.Minute
	// minCopyWait applies even with --wait 0, because no service is applied before the copy has ended.
	minCopyWait = time.Hour
)

// fillVolumes gives a preview's new volumes a copy of the parent's, with --with-data. No service has been applied
// in this run.
func (a *previewTarget) fillVolumes(c change) error {
	if err := a.projectTarget.fillVolumes(c); err != nil || !a.withData {
		return err
	}

	var request api.PreviewDataRequest
	for _, spec := range c.specs {
		request.Services = append(request.Services, appspec.Spec{Name: spec.Name, Volumes: spec.Volumes,
			Nodes: spec.Nodes})
		for _, v := range spec.Volumes {
			if err := a.reserveVolume(c.specs, v.Name); err != nil {
				return fmt.Errorf("reserve volume %s: %w", v.Name, err)
			}
		}
	}

	onInterrupt := interruptKeepsProject
	if a.created {
		onInterrupt = interruptRemovesProject
	}
	if err := a.copyParentData(a.preview.PreviewInfo, request, onInterrupt); err != nil {
		return err
	}

	return a.putPreview() // it may have fallen asleep during a long copy
}

// interruptEffect is what Ctrl-C does to the project that receives a copy.
type interruptEffect int

const (
	interruptKeepsProject interruptEffect = iota
	interruptRemovesProject
)

// copyParentData copies volumes into a preview or a rehearsal, and waits for that.
func (a *applier) copyParentData(to api.PreviewInfo, request api.PreviewDataRequest, effect interruptEffect) error {
	ctx, cancel := context.WithTimeout(a.ctx, max(a.Timeout, measureLimit))
	defer cancel()
	response, err := a.client.CopyPreviewData(ctx, to.Project, request)
	if err == nil {
		for _, note := range response.Notes {
			fmt.Fprintln(a.Stderr, note)
		}
		err = a.awaitPreviewData(to, response)
	}
	if err != nil && a.ctx.Err() != nil && effect == interruptRemovesProject {
		err = errors.New("interrupted") // the copy does not continue
	}
	if err != nil {
		return fmt.Errorf("copy the data of project %s: %w", to.Parent, err)
	}
	return nil
}

func (a *applier) awaitPreviewData(to api.PreviewInfo, response api.PreviewDataResponse) error {
	fetch := func(c *api.Client, ctx context.Context) (api.PreviewDataProgress, error) {
		return c.PreviewDataProgress(ctx, to.Project, response.After)
	}

	return await.Poll(a.ctx, a.Session, a.client, max(a.waitLimit, minCopyWait), fetch, func(p api.PreviewDataProgress) (string, error) {
		if p.Error != "" {
			return "", errors.New(p.Error + "; run the command again to copy what is missing")
		}
		if p.Pending != "" {
			return p.Pending, nil
		}

		for _, key := range response.Copying {
			if p.Volumes[key] == "" {
				return "", fmt.Errorf("volume %s was removed meanwhile", key)
			}
			fmt.Fprintf(a.Stderr, "copied the data of project %s into volume %s on %s\n", to.Parent, key,
				p.Volumes[key])
		}

		return "", nil
	})
}

package await

import (
	"context"
	"strings"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
)

// Removed waits until services whose removal was requested are gone. It fails if one has been applied again.
func Removed(ctx context.Context, session *cli.Session, c *api.Client, services []string, limit time.Duration) error {
	return Poll(ctx, session, c, limit, (*api.Client).Overview, func(o api.Overview) (string, error) {
		var draining, revived []string
		for _, name := range services {
			settings, exists := o.Services[name]
			if settings.Removing {
				draining = append(draining, name)
			} else if exists {
				revived = append(revived, name)
			}
		}

		if len(revived) > 0 {
			return "", Undonef("another command has applied %s again during the removal", strings.Join(revived, ", "))
		}
		if len(draining) > 0 {
			return "still draining " + strings.Join(draining, ", "), nil
		}
		return "", nil
	})
}

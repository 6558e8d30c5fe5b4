package await

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
)

// Verified waits until the requested verifications of a volume have passed.
func Verified(ctx context.Context, session *cli.Session, c *api.Client, name string,
	requested []api.VerificationInfo, deadline time.Time, limit time.Duration) error {
	fetch := func(c *api.Client, ctx context.Context) ([]api.VerificationInfo, error) {
		return c.Verifications(ctx, name)
	}

	var last []api.VerificationInfo
	progress := func(list []api.VerificationInfo) (string, error) {
		last = list
		return checkVerifications(requested, list)
	}

	err := PollUntil(ctx, session, c, deadline, limit, fetch, progress)
	warnOfSkippedChecks(session.Stderr, slices.Concat(requested, last))
	return err
}

// warnOfSkippedChecks prints the first warning of each volume.
func warnOfSkippedChecks(stderr io.Writer, list []api.VerificationInfo) {
	warned := map[string]bool{}
	for _, info := range list {
		if info.Warning != "" && !warned[info.Volume] {
			fmt.Fprintf(stderr, "warning: volume %s: %s\n", info.Volume, info.Warning)
			warned[info.Volume] = true
		}
	}
}

// checkVerifications returns the failures, or else what is still pending. Only a verification that
// began after the request counts.
func checkVerifications(requested, list []api.VerificationInfo) (pending string, err error) {
	for _, request := range requested {
		i := slices.IndexFunc(list, func(info api.VerificationInfo) bool { return info.Volume == request.Volume })
		switch {
		case i < 0:
			return "", fmt.Errorf("%s was removed meanwhile", request.Volume)
		case list[i].Ended <= request.Index && list[i].Node != "":
			pending = fmt.Sprintf("%s is being verified on %s", request.Volume, list[i].Node)
		case list[i].Ended <= request.Index:
			pending = cmp.Or(pending,
				fmt.Sprintf("the verification of %s has not started; 'orchctl status' shows why", request.Volume))
		case list[i].Failure != "" && len(requested) == 1:
			err = errors.New(list[i].Failure)
		case list[i].Failure != "":
			err = errors.Join(err, fmt.Errorf("%s: %s", request.Volume, list[i].Failure))
		}
	}
	return pending, err
}

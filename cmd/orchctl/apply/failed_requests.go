package apply

import (
	"fmt"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli/await"
)

const (
	// minFailuresToWarn keeps a stray error of a quiet service from causing a warning.
	minFailuresToWarn = 3
	// statsRange is the longest history that has a point for every second.
	statsRange = 5 * time.Minute
	// oldVersionWindow is how long before an update the requests count as the old version's.
	oldVersionWindow = time.Minute
)

// warnOfFailedRequests names the way back from each version that failed most of its requests, if the old version did
// not, or that responded to none. That is no error, because a maintenance page or a long poll is valid.
func (a *applier) warnOfFailedRequests(watches []*await.Rollout) {
	for _, w := range watches {
		r := a.compareVersions(w)
		if r.NoResponse {
			fmt.Fprintf(a.Stderr, "warning: the new version of %s has not responded to any of its requests, so it may hang\n",
				w.Service)
			a.suggestRollback(w.Service)
			continue
		}

		if r.New.Failures < minFailuresToWarn || !failedMost(r.New) || failedMost(r.Old) {
			continue
		}

		if r.Old.Requests == 0 { // it may have been crashing, so a rollback may not help
			fmt.Fprintf(a.Stderr, "warning: the new version of %s failed %d of %d requests\n",
				w.Service, r.New.Failures, r.New.Requests)
			continue
		}

		fmt.Fprintf(a.Stderr, "warning: the new version of %s failed %d of %d requests, and the old one %d of %d\n",
			w.Service, r.New.Failures, r.New.Requests, r.Old.Failures, r.Old.Requests)
		a.suggestRollback(w.Service)
	}
}

func (a *applier) suggestRollback(service string) {
	if !a.target().isDisposable() {
		fmt.Fprintf(a.Stderr, "    to return to the old version, run 'orchctl rollback %s'\n", service)
	}
}

// compareVersions returns the responses of both versions of an update. Versions that never served together are
// compared by the service's statistics. The result is zero if they cannot be read, because the apply has succeeded.
func (a *applier) compareVersions(w *await.Rollout) api.RolloutResponses {
	revision, ok := w.FinishedUpdate()
	if !ok || revision.Responses.New.Requests > 0 || revision.Responses.NoResponse {
		return revision.Responses
	}

	ctx, cancel := a.requestContext()
	defer cancel()

	history, err := a.client.StatsHistory(ctx, api.StatsHistoryQuery{Service: w.Service, Range: statsRange})
	if err != nil {
		return api.RolloutResponses{}
	}
	rows, err := a.client.PS(ctx)
	if err != nil {
		return api.RolloutResponses{}
	}

	replaced := revision.At
	for _, row := range rows {
		if row.Service == w.Service && row.Started.After(replaced) {
			replaced = row.Started
		}
	}

	return splitByVersion(history.Points, revision.At, replaced)
}

// splitByVersion counts the requests before an update was applied as the old version's. The new version's follow the
// replacement of the last container.
func splitByVersion(points []api.StatsPoint, applied, replaced time.Time) (r api.RolloutResponses) {
	for i, p := range points {
		// The proxy's own errors say nothing about a version, and reach into the first healthy second.
		if p.Traffic == nil || hasNoHealthyContainer(p) || hasNoHealthyContainer(points[max(0, i-1)]) {
			continue
		}

		if p.At.After(replaced) {
			addTraffic(&r.New, p.Traffic)
		} else if p.At.Before(applied) && applied.Sub(p.At) <= oldVersionWindow {
			addTraffic(&r.Old, p.Traffic)
		}
	}

	return r
}

func hasNoHealthyContainer(p api.StatsPoint) bool {
	return p.Replicas != nil && p.Replicas.Healthy == 0
}

func addTraffic(v *api.VersionResponses, t *api.Traffic) {
	v.Requests += int64(t.Requests)
	v.Failures += int64(t.Errors)
}

func failedMost(v api.VersionResponses) bool { return 2*v.Failures > v.Requests }

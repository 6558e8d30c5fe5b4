package chaos

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"orch/scripts/test/chaos/observed"
	"orch/scripts/testkit/testcluster"
)

// The kinds of impairments that name a node which half works.
const (
	impairedNetwork = "network"
	impairedEngine  = "engine"
)

// dashboardSource is the source of the statuses that the dashboard got. The other sources are nodes.
const dashboardSource = "the dashboard"

// namesNode reports whether an impairment says that a node half works.
func namesNode(i observed.Impairment) bool {
	return i.Node != "" && (i.What == impairedNetwork || i.What == impairedEngine)
}

// reportWatchers follow what the cluster tells its users.
type reportWatchers struct {
	statuses map[string]*toolStream[observed.Status] // by source
	webhook  *toolStream[observed.Notification]      // nil without webhookTarget
}

// watchReports follows the status of every node until ctx is done, and more if the case has webhookTarget.
func (r *caseRun) watchReports(ctx context.Context, fixtures []*fixture) {
	r.reports.statuses = map[string]*toolStream[observed.Status]{}
	for _, m := range r.Machines {
		r.reports.statuses[m.Instance] = startTool[observed.Status](ctx, m.Name, "status")
	}

	if slices.Contains(fixtures, webhookTarget) {
		viewer := r.targets[OtherFollower]
		r.reports.statuses[dashboardSource] = startTool[observed.Status](ctx, viewer.Name, "dashboard")
		r.reports.webhook = startTool[observed.Notification](ctx, r.Client, "webhook")
	}
}

// waitForReportsToEnd waits until no status or notification names a node. Verify reports one that still does.
func (r *caseRun) waitForReportsToEnd() {
	if r.reports.webhook == nil {
		return
	}

	ctx, cancel := context.WithTimeout(r.ctx, clearingLimit)
	defer cancel()
	testcluster.Poll(ctx, restartDelay, func() error {
		r.copyReports()
		if violations := checkImpairmentEnds(r.record); len(violations) > 0 {
			return errors.New(violations[0])
		}
		return nil
	})
}

// copyReports puts the reports so far into the record.
func (r *caseRun) copyReports() {
	r.record.statuses = map[string][]observed.Status{}
	for source, watcher := range r.reports.statuses {
		r.record.statuses[source] = watcher.all()
	}

	if r.reports.webhook != nil {
		r.record.Notifications = r.reports.webhook.all()
	}
}

// waitAll waits for the tools to exit.
func (w reportWatchers) waitAll() {
	for _, watcher := range w.statuses {
		watcher.waitAll()
	}
	if w.webhook != nil {
		w.webhook.waitAll()
	}
}

// impairmentKey is the key of the notifications about an impairment.
func impairmentKey(what, node string) string { return fmt.Sprintf("%s@%s", what, node) }

package await

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/fsm"
	"orch/fsm/appspec"
)

const (
	// minJudgedRequests is how many requests a version needs for the command to fail.
	minJudgedRequests = 20
	// minFailuresToWarn keeps a stray error of a quiet service from causing a warning.
	minFailuresToWarn = 3
	// collectLimit is how long a version that fails its few requests is watched for more.
	collectLimit = time.Minute
	// statsRange is the longest history that has a point for every second.
	statsRange = 5 * time.Minute
	// oldVersionWindow is how long before an update the requests count as the old version's.
	oldVersionWindow = time.Minute
	// minWarmUp is how long any version may respond with 502 or 503, as during its rollout.
	minWarmUp = time.Minute
	// readInterval is the time between two looks at a version that fails.
	readInterval = time.Second
)

// Requests fails if a version that was rolled out fails its requests, and the one before did not. It covers what
// the cluster cannot judge: versions that did not serve together, or only briefly. Its error is no reason for a
// rollback, because an outage that began during the update looks the same.
func Requests(ctx context.Context, session *cli.Session, c *api.Client, watches []*Rollout,
	deadline time.Time) error {
	var failures []error
	for _, w := range watches {
		if revision, ok := w.recentUpdate(); ok {
			check := requestCheck{session: session, client: c, rollout: w, revision: revision}
			failures = append(failures, check.run(ctx, deadline))
			check.client.Close()
		}
	}
	return errors.Join(failures...)
}

// recentUpdate returns the revision, if it has replaced another build just now, or has failed its requests ever since.
// That includes the revision of an earlier command, so that a repeated command has the result of the first.
func (w *Rollout) recentUpdate() (api.RevisionInfo, bool) {
	i := slices.IndexFunc(w.history, func(r api.RevisionInfo) bool { return r.Revision == w.Revision })
	if i < 0 {
		return api.RevisionInfo{}, false
	}

	applied := w.history[i].At
	isRecent := w.finished || time.Since(applied) <= statsRange
	if !isRecent && !w.hasFailedEverSince(applied) {
		return api.RevisionInfo{}, false
	}

	for _, earlier := range w.history[i+1:] {
		if earlier.Build != w.history[i].Build {
			return w.history[i], true
		}
		if earlier.Outcome == fsm.Good {
			break // the build was already rolled out
		}
	}

	return api.RevisionInfo{}, false
}

// hasFailedEverSince reports whether the service is failing, and began to soon after an update.
func (w *Rollout) hasFailedEverSince(applied time.Time) bool {
	return w.failing != nil && !w.failing.Since.Before(applied) && w.failing.Since.Sub(applied) <= statsRange
}

// requestCheck judges one update. Whatever it cannot read counts as no requests, because the rollout has succeeded.
type requestCheck struct {
	session  *cli.Session
	client   *api.Client
	rollout  *Rollout
	revision api.RevisionInfo

	replaced time.Time // when the last container started
	// updated and old are the requests of both versions. latest and latestOld are the last few of each.
	updated, latest, old, latestOld api.VersionResponses
	// age is how long the new version has served alone, by the cluster's clock.
	age time.Duration
}

func (r *requestCheck) run(ctx context.Context, deadline time.Time) error {
	together := r.revision.Responses
	if together.NoResponse {
		r.warn(ctx, "has not responded to any of its requests, so it may hang")
		return nil
	}
	didWell := together.New.Requests >= minJudgedRequests && !failedMost(together.New)
	if didWell || failedMost(together.Old) {
		return nil
	}

	r.readNewVersion(ctx)
	if r.updated.Failures < minFailuresToWarn || !r.isFailing() {
		return nil
	}

	r.readOldVersion(ctx)
	spec := r.readSpec(ctx)
	wasFailing := failedMost(r.old) || failedMost(r.latestOld) // an outage may have begun just before the update
	if wasFailing || spec.Rollout.AllowsAllErrors() {
		return nil
	}

	if err := r.collectRequests(ctx, deadline); err != nil {
		return err
	}
	isClear := r.updated.Requests >= minJudgedRequests && r.exceeds(spec.Rollout.MaxErrors)
	recovered := !r.isFailing() || (isClear && r.recovers(ctx, spec, deadline))
	if newest := r.readNewestRevision(ctx); newest > r.revision.Revision { // the requests may be that one's
		return fmt.Errorf("service %s: %w", r.rollout.Service, replacedError(r.revision.Revision, newest))
	}
	if recovered {
		return nil
	}
	if !isClear {
		r.warn(ctx, describeCounts(r.updated, r.old))
		r.rollout.inDoubt = true
		return nil
	}

	advice := ""
	if command := r.rollbackCommand(ctx); command != "" {
		advice = fmt.Sprintf("; if the update is at fault, run '%s'", command)
	}
	err := fmt.Errorf("service %s fails its requests, and stays at revision %d%s", r.rollout.Service,
		r.revision.Revision, advice)
	return countedError{err, describeCounts(r.updated, r.old)}
}

func failedMost(v api.VersionResponses) bool { return 2*v.Failures > v.Requests }

func (r *requestCheck) isFailing() bool { return failedMost(r.updated) && failedMost(r.latest) }

// exceeds reports whether the new version is worse by more than both maxErrors and the default limit.
func (r *requestCheck) exceeds(maxErrors appspec.Percent) bool {
	percent := func(v api.VersionResponses) float64 { return 100 * float64(v.Failures) / float64(max(1, v.Requests)) }
	allowed, _ := maxErrors.Number()
	byDefault, _ := fsm.DefaultErrorLimit.Number()
	return percent(r.updated)-percent(r.old) > max(allowed, byDefault)
}

func describeCounts(updated, old api.VersionResponses) string {
	text := fmt.Sprintf("failed %d of %d requests", updated.Failures, updated.Requests)
	if old.Requests > 0 {
		text += fmt.Sprintf(", and the old one %d of %d", old.Failures, old.Requests)
	}
	return text
}

// collectRequests waits until a version that fails its few requests has had enough of them for a verdict.
func (r *requestCheck) collectRequests(ctx context.Context, deadline time.Time) error {
	end := time.Now().Add(min(collectLimit-r.age, time.Until(deadline)))
	progress := NewProgress(r.session)
	for r.updated.Requests < minJudgedRequests && r.isFailing() && time.Now().Before(end) {
		progress.Show(fmt.Sprintf("the new version of %s fails most of its few requests; collecting more (%s left)",
			r.rollout.Service, formatElapsed(time.Until(end))))
		if err := Sleep(ctx, readInterval); err != nil {
			return err
		}

		r.readNewVersion(ctx)
	}
	return nil
}

// recovers waits while the version responds as a server does that is starting, and reports whether it got better.
func (r *requestCheck) recovers(ctx context.Context, spec appspec.Spec, deadline time.Time) bool {
	limit := max(minWarmUp, time.Duration(spec.Health.StartTimeout))
	progress := NewProgress(r.session)

	var unavailable, other uint64
	end := time.Now().Add(min(limit-r.age, time.Until(deadline))) // age stands still if the statistics cannot be read
	for r.age < limit && time.Now().Before(end) {
		if unavailable == 0 { // the nodes write their records only every few seconds
			var err error
			unavailable, other, err = r.readStatuses(ctx)
			if err != nil || (other > 0 && other >= unavailable) {
				return false
			}
		}

		progress.Show(fmt.Sprintf("the new version of %s fails most of its requests, but may still be starting (%s left)",
			r.rollout.Service, formatElapsed(limit-r.age)))
		if Sleep(ctx, readInterval) != nil {
			return false
		}

		r.readNewVersion(ctx)
		if !r.isFailing() {
			return true
		}
	}

	return false
}

// readStatuses counts the new version's recorded failures with status 502 or 503, and the others.
func (r *requestCheck) readStatuses(ctx context.Context) (unavailable, other uint64, err error) {
	q := api.RequestQuery{Services: []string{r.rollout.Service}, Since: r.replaced, Failed: true}
	report, err := read(ctx, r, func(c *api.Client, ctx context.Context) (api.RequestReport, error) {
		return c.Requests(ctx, q)
	})

	for _, g := range report.Groups {
		if g.Status == http.StatusBadGateway || g.Status == http.StatusServiceUnavailable {
			unavailable += g.Count
		} else {
			other += g.Count
		}
	}
	return unavailable, other, err
}

// readNewVersion counts the requests since the last container started, and those that the cluster has compared. It
// keeps the last counts if there are no others.
func (r *requestCheck) readNewVersion(ctx context.Context) {
	points := r.readStats(ctx, api.StatsHistoryQuery{Range: statsRange})
	if r.replaced.IsZero() && len(points) > 0 {
		r.replaced = r.readLastStart(ctx)
	}

	var updated, latest api.VersionResponses
	add := func(v api.VersionResponses) {
		updated = sumOf(updated, v)
		if latest.Requests < minJudgedRequests {
			latest = updated
		}
	}

	for i, p := range slices.Backward(points) {
		if p.At.After(r.replaced) {
			r.age = max(r.age, p.At.Sub(r.replaced))
			add(responsesAt(points, i))
		}
	}
	if updated.Requests == 0 && r.updated.Requests > 0 {
		return
	}

	add(r.revision.Responses.Unresolved().New)
	r.updated, r.latest = updated, latest
}

// readOldVersion counts the requests before the update was applied, and those that the cluster has compared.
func (r *requestCheck) readOldVersion(ctx context.Context) {
	r.old = r.revision.Responses.Unresolved().Old

	end := r.revision.At
	points := r.readStats(ctx, api.StatsHistoryQuery{Range: statsRange})
	if len(points) == 0 || !points[0].At.Before(end) {
		end = end.Truncate(time.Minute) // older points are whole minutes, and that of the update has both versions
		points = r.readStats(ctx, api.StatsHistoryQuery{Range: oldVersionWindow, Until: end})
	}

	for i, p := range slices.Backward(points) {
		if !p.At.Before(end) || end.Sub(p.At) > oldVersionWindow {
			continue
		}

		r.old = sumOf(r.old, responsesAt(points, i))
		if r.latestOld.Requests < minJudgedRequests {
			r.latestOld = r.old
		}
	}
}

// responsesAt leaves out the proxy's own errors, which say nothing about a version, and reach into the first healthy
// second.
func responsesAt(points []api.StatsPoint, i int) api.VersionResponses {
	isDown := func(p api.StatsPoint) bool { return p.Replicas != nil && p.Replicas.Healthy == 0 }
	p := points[i]
	if p.Traffic == nil || isDown(p) || isDown(points[max(0, i-1)]) {
		return api.VersionResponses{}
	}
	return api.VersionResponses{Requests: int64(p.Traffic.Requests), Failures: int64(p.Traffic.Errors)}
}

func sumOf(a, b api.VersionResponses) api.VersionResponses {
	return api.VersionResponses{Requests: a.Requests + b.Requests, Failures: a.Failures + b.Failures}
}

// read tries another node if necessary, because the one that the command began with may have died during the rollout.
func read[T any](ctx context.Context, r *requestCheck, fetch func(*api.Client, context.Context) (T, error)) (T, error) {
	attempt := func() (T, error) {
		ctx, cancel := context.WithTimeout(ctx, r.session.Timeout)
		defer cancel()
		return fetch(r.client, ctx)
	}

	result, err := attempt()
	if err == nil || errors.As(err, new(*api.Error)) {
		return result, err
	}

	r.client = r.session.Reconnect(ctx, r.client)
	return attempt()
}

func (r *requestCheck) readStats(ctx context.Context, q api.StatsHistoryQuery) []api.StatsPoint {
	q.Service = r.rollout.Service
	history, _ := read(ctx, r, func(c *api.Client, ctx context.Context) (api.StatsHistory, error) {
		return c.StatsHistory(ctx, q)
	})
	return history.Points
}

func (r *requestCheck) readLastStart(ctx context.Context) time.Time {
	last := r.revision.At
	rows, _ := read(ctx, r, (*api.Client).PS)
	for _, row := range rows {
		if row.Service == r.rollout.Service && row.Started.After(last) {
			last = row.Started
		}
	}
	return last
}

func (r *requestCheck) readNewestRevision(ctx context.Context) uint64 {
	o, _ := read(ctx, r, (*api.Client).Overview)
	return o.Services[r.rollout.Service].Revision
}

func (r *requestCheck) readSpec(ctx context.Context) appspec.Spec {
	spec, _ := read(ctx, r, func(c *api.Client, ctx context.Context) (appspec.Spec, error) {
		return c.Spec(ctx, r.rollout.Service, r.revision.Revision)
	})
	return spec
}

// warn is for what is too little to fail the command: a few requests, or requests that may be long polls.
func (r *requestCheck) warn(ctx context.Context, what string) {
	if !r.rollout.finished {
		return // the earlier command has warned
	}

	fmt.Fprintf(r.session.Stderr, "warning: the new version of %s %s\n", r.rollout.Service, what)
	if command := r.rollbackCommand(ctx); command != "" {
		fmt.Fprintf(r.session.Stderr, "    to return to the old version, run '%s'\n", command)
	}
}

// rollbackCommand returns "" if a rollback is not known to help.
func (r *requestCheck) rollbackCommand(ctx context.Context) string {
	oldServed := r.old.Requests > 0 || r.revision.Responses.NoResponse // otherwise it may have been crashing
	if !oldServed || r.rollout.Temporary || r.revision.From != 0 {
		return ""
	}

	if o, _ := read(ctx, r, (*api.Client).Overview); o.Services[r.rollout.Service].Preview {
		return ""
	}
	return "orchctl rollback " + r.rollout.Service
}

// countedError is an error that ends with the failed requests of a new version.
type countedError struct {
	error
	counts string
}

func (e countedError) Error() string {
	return fmt.Sprintf("%v (the new version %s)", e.error, e.counts)
}
func (e countedError) Unwrap() error { return e.error }

// withCounts ends the error of a rollout with its failed requests, if there were more than a few.
func withCounts(err error, r api.RevisionInfo) error {
	compared := r.Responses.Unresolved()
	if r.Outcome != fsm.Failed || compared.New.Failures < minFailuresToWarn {
		return err
	}
	return countedError{err, describeCounts(compared.New, compared.Old)}
}

// RepeatCounts ends err with the failed requests that an earlier line of it has, if any.
func RepeatCounts(err error) error {
	var counted countedError
	if !errors.As(err, &counted) || strings.HasSuffix(err.Error(), counted.Error()) {
		return err
	}
	return countedError{err, counted.counts}
}

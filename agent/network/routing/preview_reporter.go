package routing

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"orch/agent/api"
	"orch/agent/lib/backoff"
	"orch/fsm"
)

const (
	// proposeTimeout is short, because requests wait while a report goes to a leader that has died.
	proposeTimeout     = 2 * time.Second
	minRetry, maxRetry = 50 * time.Millisecond, 400 * time.Millisecond
	// wakeTimeout limits how long exec, run and forward wait for a preview.
	wakeTimeout = 5 * time.Minute
)

// PreviewConfig is what a Reporter needs.
type PreviewConfig struct {
	Node      string
	View      func() *fsm.State
	Subscribe func() (<-chan struct{}, func())
	Propose   func(context.Context, fsm.Command) (any, error)
	Logger    *slog.Logger
}

// PreviewReporter counts the uses of previews, and reports them.
type PreviewReporter struct {
	cfg  PreviewConfig
	kick chan struct{}

	mu     sync.Mutex
	usages map[string]*previewUsage // by project
}

type previewUsage struct {
	open    int  // uses that have not ended
	pending bool // there has been a use since the last report

	// Only Run uses these.
	next      time.Time // of the next report, unless the preview sleeps
	wokenFrom int64     // LastUsed of the sleep that has been answered, which the view may still show
}

// NewPreviewReporter returns a Reporter, which reports nothing before Run.
func NewPreviewReporter(cfg PreviewConfig) *PreviewReporter {
	return &PreviewReporter{cfg: cfg, kick: make(chan struct{}, 1), usages: map[string]*previewUsage{}}
}

// Use counts a preview as used until end is called. It does not block.
func (r *PreviewReporter) Use(project string) (end func()) {
	r.mu.Lock()
	defer r.mu.Unlock()

	u := r.usages[project]
	if u == nil {
		u = &previewUsage{}
		r.usages[project] = u
	}

	if !u.pending {
		select {
		case r.kick <- struct{}{}:
		default:
		}
	}

	u.open, u.pending = u.open+1, true
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		u.open--
	}
}

// Run reports uses until ctx is done.
func (r *PreviewReporter) Run(ctx context.Context) error {
	changed, unsubscribe := r.cfg.Subscribe()
	defer unsubscribe()

	for failures := 0; ; {
		wait, err := r.report(ctx)
		if err == nil {
			failures = 0
		} else {
			r.cfg.Logger.Debug("failed to report the use of a preview, retrying", "reason", err)
			wait, failures = backoff.Doubled(minRetry, failures, maxRetry), failures+1
		}

		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-r.kick:
		case <-time.After(wait):
		}
	}
}

// report proposes the reports that are due, and returns the time until the next.
func (r *PreviewReporter) report(ctx context.Context) (wait time.Duration, err error) {
	for {
		p, u, wait := r.takeDue(r.cfg.View())
		if u == nil {
			return wait, nil
		}

		attempt, cancel := context.WithTimeout(ctx, proposeTimeout)
		_, err := r.cfg.Propose(attempt, fsm.UsePreview{Project: p.Name, Node: r.cfg.Node})
		cancel()
		if err != nil {
			r.mu.Lock()
			u.pending, u.next = true, time.Time{}
			r.mu.Unlock()
			return 0, err
		}

		if p.Preview.Sleep.Asleep {
			u.wokenFrom = p.Preview.Sleep.LastUsed
		}
	}
}

// takeDue returns a preview whose use must be reported now, or else the time until there may be one.
func (r *PreviewReporter) takeDue(v *fsm.State) (_ fsm.Project, _ *previewUsage, wait time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()

	wait = time.Hour
	for project, u := range r.usages {
		p, exists := v.Project(project)
		left := time.Until(u.next)
		needsWaking := p.Preview.Sleep.Asleep && p.Preview.Sleep.LastUsed != u.wokenFrom
		switch {
		case !exists:
			delete(r.usages, project)
		case u.pending && (left <= 0 || needsWaking):
			u.pending, u.next = u.open > 0, time.Now().Add(max(v.PreviewSettingsOf(p).UseInterval(), maxRetry))
			return p, u, 0
		case left <= 0:
			delete(r.usages, project)
		default:
			wait = min(wait, left)
		}
	}

	return fsm.Project{}, nil, wait
}

// Wake counts the preview of a service as used until end is called, and waits until it is up. It does
// nothing for other services.
func (r *PreviewReporter) Wake(ctx context.Context, service string) (end func(), err error) {
	sv, _ := r.cfg.View().Service(service)
	project := sv.Spec.Project
	if !r.cfg.View().IsPreview(project) {
		return func() {}, nil
	}

	changed, unsubscribe := r.cfg.Subscribe()
	defer unsubscribe()

	ctx, cancel := context.WithTimeout(ctx, wakeTimeout)
	defer cancel()

	for end = r.Use(project); ; {
		v := r.cfg.View()
		p, _ := v.Project(project)
		sleep := p.Preview.Sleep
		switch {
		case sleep.NoRoom != "" && len(v.Rows(service)) == 0:
			end()
			return nil, fmt.Errorf("%w: preview %s cannot start: %s", api.ErrBadRequest, project, sleep.NoRoom)
		case p.Preview.Removing || sleep.NoRoom != "": // waiting would not help
			return end, nil
		case !sleep.Asleep && !slices.ContainsFunc(v.ProjectServices(project), v.ExpectsContainer):
			return end, nil
		}

		select {
		case <-changed:
		case <-ctx.Done():
			end()
			return nil, fmt.Errorf("preview %s has not woken up; see 'orchctl ps -p %[1]s' and 'orchctl status': %w", project, ctx.Err())
		}
	}
}

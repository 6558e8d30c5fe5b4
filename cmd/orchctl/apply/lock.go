package apply

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/agent/api/specfile"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/cmd/orchctl/compose"
	"orch/fsm"
	"orch/fsm/appspec"
)

const (
	defaultLockTimeout = 30 * time.Minute
	// lockRetryInterval is long, because each attempt is a write to the log.
	lockRetryInterval = time.Second
	// lockRenewInterval lets several renewals fail, as during an election. It also bounds each of them.
	lockRenewInterval = fsm.ApplyLockTTL / 6
)

// projectLocks are the locks that one apply holds.
type projectLocks struct {
	client   *api.Client
	id       string
	projects []string
	// prompting stops the renewals, so that a user who walks away does not hold up others.
	prompting atomic.Bool
	// waiting is set once nothing is left to change. A lost lock is then no reason to stop.
	waiting atomic.Bool
	// released is set once the locks are given up for good.
	released atomic.Bool
}

// errLockLost is the cause with which the command's context ends if another apply has taken over.
var errLockLost = errors.New("this command has lost its lock")

// lock waits until no other apply works on the projects of the input, and keeps their locks until unlock.
// That returns the error of the command, given the error of its last step.
func (a *applier) lock(in compose.Input) (unlock func(error) error, err error) {
	a.locks = &projectLocks{id: rand.Text()}
	if !a.dry {
		err = a.takeLocks(in)
	}
	return a.holdLocks(), err
}

func (a *applier) holdLocks() (unlock func(error) error) {
	parent := a.ctx
	ctx, cancel := context.WithCancelCause(parent)
	released := make(chan struct{})
	go func() {
		defer close(released)
		a.locks.keepRenewed(ctx, cancel)
		a.locks.giveUp(ctx)
	}()

	a.ctx = ctx
	return func(err error) error {
		hidesCause := err != nil && !errors.Is(err, errLockLost)
		if lost := context.Cause(ctx); hidesCause && errors.Is(lost, errLockLost) {
			err = lost
		}
		cancel(nil)
		<-released
		a.ctx = parent
		return err
	}
}

// projectsToLock parses the files only to learn their projects. All that convert reads must be read under the lock.
func (a *applier) projectsToLock(in compose.Input) ([]string, error) {
	draft := in
	draft.WithoutMountContent = true

	var output strings.Builder
	projects, err := a.parseProjects(draft, &output)
	if _, isInFiles := errors.AsType[specfile.Error](err); isInFiles { // the mounts' content may change the faults
		output.Reset()
		projects, err = a.parseProjects(in, &output)
	}
	if err != nil {
		fmt.Fprint(a.Stderr, &output)
	}
	return projects, err
}

func (a *applier) parseProjects(in compose.Input, stderr io.Writer) ([]string, error) {
	session, silent := a.Session, *a.Session
	a.Session, silent.Stderr = &silent, stderr
	file, err := a.parseForCluster(in)
	a.Session, a.report = session, composeReport{}
	return slices.Sorted(slices.Values(projectsOf(file.specs))), err
}

func (a *applier) takeLocks(in compose.Input) error {
	projects, err := a.target().lockNames(in)
	if err != nil || len(projects) == 0 {
		return err
	}
	return a.waitForLocks(projects)
}

func (a *applier) waitForLocks(projects []string) error {
	deadline := time.Now().Add(a.lockTimeout)
	var progress *await.Progress // nil until the first refusal
	for {
		err := a.tryLocks(projects)
		var refusal *api.Error
		switch {
		case err == nil:
			return a.readProjects()
		case errors.Is(err, fsm.ErrLevel): // the cluster's level has no locks
			a.locks.projects = nil
			return nil
		case errors.Is(err, fsm.ErrLocked):
		case progress == nil,
			errors.As(err, &refusal) && !errors.Is(err, api.ErrNoLeader) && !errors.Is(err, api.ErrUnknown):
			return err
		default:
			a.client = a.Reconnect(a.ctx, a.client)
		}

		if !time.Now().Before(deadline) {
			return fmt.Errorf("nothing was done within --lock-timeout %s: %w", appspec.FormatDuration(a.lockTimeout),
				err)
		}

		if progress == nil {
			progress = await.NewProgress(a.Session)
			if !a.HidesProgress() {
				fmt.Fprintln(a.Stderr, "waiting:", err)
			}
		}
		progress.Repeat(err.Error())

		a.locks.release(a.ctx) // holding some while waiting for others could deadlock
		if await.Sleep(a.ctx, lockRetryInterval) != nil {
			return fmt.Errorf("the wait was interrupted, and nothing was done: %w", err)
		}
	}
}

func (a *applier) tryLocks(projects []string) error {
	ctx, cancel := a.requestContext()
	defer cancel()
	l := a.locks
	l.client, l.projects = a.client, nil
	for _, project := range projects {
		err := l.client.LockProject(ctx, project, l.id, false)
		if err == nil || mayHaveSucceeded(err) {
			l.projects = append(l.projects, project)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// keepRenewed returns when ctx is done. It calls lose if the cluster says that a lock is gone. After
// any other error nobody can tell, and confirmLocks decides before the next change.
func (l *projectLocks) keepRenewed(ctx context.Context, lose func(error)) {
	ticker := time.NewTicker(lockRenewInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		if l.prompting.Load() || l.released.Load() {
			continue
		}
		if err := l.renew(ctx, lockRenewInterval); errors.Is(err, errLockLost) && !l.waiting.Load() {
			lose(err)
		}
	}
}

func (l *projectLocks) renew(ctx context.Context, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for _, project := range l.projects {
		if err := l.client.LockProject(ctx, project, l.id, true); errors.Is(err, fsm.ErrStale) {
			return fmt.Errorf("%w of project %s, which expired, and has stopped because another may have run: "+
				"repeat it", errLockLost, project)
		} else if err != nil {
			return fmt.Errorf("renew the lock of project %s: %w", project, err)
		}
	}
	return nil
}

// release reports no error, because a lock that is left behind expires.
func (l *projectLocks) release(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lockRenewInterval)
	defer cancel()
	for _, project := range l.projects {
		l.client.UnlockProject(ctx, project, l.id)
	}
}

// giveUp releases the locks once the command changes nothing more, so that a fix does not queue behind its wait.
func (l *projectLocks) giveUp(ctx context.Context) {
	l.waiting.Store(true)
	if !l.released.Swap(true) {
		l.release(ctx)
	}
}

// confirmLocks is called before each change. The process may have been at a prompt, suspended or cut off.
func (a *applier) confirmLocks() error {
	return cmp.Or(a.locks, &projectLocks{}).renew(a.ctx, a.Timeout)
}

// lostLock reports whether the command has to stop for another, given the error of its last step.
func (a *applier) lostLock(err error) bool {
	return errors.Is(errors.Join(err, context.Cause(a.ctx)), errLockLost)
}

// pauseRenewals lets the locks expire while the user is at a prompt. They continue if nobody takes them.
func (a *applier) pauseRenewals() (resume func()) {
	l := cmp.Or(a.locks, &projectLocks{})
	l.prompting.Store(true)
	return func() { l.prompting.Store(false) }
}

// AddLockFlag adds --lock-timeout to a command.
func AddLockFlag(cmd *cobra.Command, timeout *time.Duration) {
	cmd.Flags().DurationVar(timeout, "lock-timeout", defaultLockTimeout,
		"How long to wait for another apply or rollback of the same project (0 to fail immediately)")
}

// ProjectLock is the lock of a project, in the hands of a command other than apply.
type ProjectLock struct {
	// Client took the lock. It is that of another node if the first stopped responding during the wait.
	Client *api.Client
	// Confirm is the session's, and lets the lock expire while the user is at the prompt.
	Confirm func(cmd *cobra.Command, yes bool, question string) error
	// GiveUp lets other commands go ahead while this one only waits.
	GiveUp func()
	// Unlock must be called even if Lock has failed. It takes and returns the error of the command.
	Unlock func(error) error
}

// Lock takes the lock that an apply of the project takes. Until it is unlocked, the context of cmd ends if the
// lock is lost.
func Lock(cmd *cobra.Command, session *cli.Session, c *api.Client, project string,
	timeout time.Duration) (ProjectLock, error) {
	parent := cmd.Context()
	a := &applier{Session: session, ctx: parent, client: c, locks: &projectLocks{id: rand.Text()}}
	a.lockTimeout = timeout
	a.Requests.RideOutElections(parent)

	err := a.waitForLocks([]string{project})
	release := a.holdLocks()
	cmd.SetContext(a.ctx)

	confirm := func(cmd *cobra.Command, yes bool, question string) error {
		resume := a.pauseRenewals()
		err := session.Confirm(cmd, yes, question)
		resume()
		if err != nil {
			return err
		}
		return a.confirmLocks()
	}

	unlock := func(err error) error {
		defer cmd.SetContext(parent)
		return release(err)
	}

	giveUp := func() { a.locks.giveUp(parent) }
	return ProjectLock{Client: a.client, Confirm: confirm, GiveUp: giveUp, Unlock: unlock}, err
}

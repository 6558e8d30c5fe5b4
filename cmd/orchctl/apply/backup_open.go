package apply

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/fsm"
)

// OpenBackupOptions are those of 'orchctl backup open'.
type OpenBackupOptions struct {
	Project string
	Request api.OpenBackupRequest
	Keep    time.Duration
	// Begun is called before the wait for the restore.
	Begun func(api.OpenedBackup)
}

// OpenBackup starts a closed copy of a project on its earlier data, and returns once that is healthy. After an
// error, the copy is removed.
func OpenBackup(ctx context.Context, session *cli.Session, c *api.Client,
	o OpenBackupOptions) (api.OpenedBackup, error) {
	a := &applier{Session: session, ctx: ctx, client: c}
	t := &closedCopy{projectTarget: projectTarget{a}, renew: (*api.Client).KeepOpenedBackup}
	name := newCopyName("backup")
	t.info = api.PreviewInfo{Parent: o.Project, Name: name, Project: fsm.PreviewProject(o.Project, name)}

	request, cancel := context.WithTimeout(ctx, max(session.Timeout, measureLimit))
	defer cancel()
	opened, err := c.OpenBackup(request, o.Project, name, o.Request)
	if errors.As(err, new(*api.Error)) && !errors.Is(err, api.ErrUnknown) {
		return opened, err // a refusal
	}

	if err == nil {
		o.Begun(opened)
		err = t.runOpened(opened)
	}
	if err == nil {
		var kept api.PreviewInfo
		kept, err = t.setTTL(o.Keep)
		opened.Expires = kept.Expires
	}
	if err == nil {
		return opened, nil
	}

	if ctx.Err() != nil {
		err = errors.New("interrupted")
	}
	t.remove(0)
	return opened, fmt.Errorf("%w\nthe backup was not opened, and project %s was not changed", err, o.Project)
}

// runOpened waits for the restore and for the services, and renews the copy meanwhile.
func (t *closedCopy) runOpened(opened api.OpenedBackup) error {
	t.startRenewals()
	defer t.endRenewals()

	var services []rehearsedService
	for _, s := range opened.Services {
		services = append(services,
			rehearsedService{RehearsedService: api.RehearsedService{Service: s.Service}, nameInFile: s.Name})
	}

	err := t.awaitRestore(opened)
	if err == nil {
		if err = t.runServices(services); err != nil {
			err = fmt.Errorf("%w\na service of the copy reaches only those that start with it: "+
				"name all that it needs, or only the database\nto get the data without starting a service, run '%s'",
				err, strings.Join(opened.RestoreCommands(), "' and '"))
		}
	}
	if err != nil && t.renewalCtx.Err() != nil {
		return context.Cause(t.renewalCtx)
	}

	return err
}

func (t *closedCopy) awaitRestore(opened api.OpenedBackup) error {
	began := time.Now()
	fetch := func(c *api.Client, ctx context.Context) (api.PreviewDataProgress, error) {
		return c.PreviewDataProgress(ctx, opened.Project, opened.After)
	}
	check := func(p api.PreviewDataProgress) (string, error) {
		if p.Error != "" {
			return "", errors.New(p.Error)
		}
		return p.Pending, nil
	}
	if err := await.Poll(t.renewalCtx, t.Session, t.client, api.MaxOpenedBackupTTL, fetch, check); err != nil {
		return fmt.Errorf("restore the data: %w", err)
	}
	fmt.Fprintf(t.Stderr, "restored the data on %s in %s\n", opened.Node, time.Since(began).Round(100*time.Millisecond))
	return nil
}

package takeover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"orch/agent/lib/disk"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
)

const (
	// healthTimeout is how long a restart waits for a container's health check before it starts the dependents.
	healthTimeout  = time.Minute
	healthInterval = 500 * time.Millisecond
	killedExitCode = 137
)

// Recheck returns an error if the plan no longer holds. It searches for host names again, because a program may create
// its files late, or only when it stops.
func (m *Move) Recheck(ctx context.Context) error {
	m.searchHostnames(ctx, m.plan)
	return m.recheckContainers(ctx)
}

// recheckContainers reads the containers again, and returns the refusals of a new plan.
func (m *Move) recheckContainers(ctx context.Context) error {
	all, err := listContainers(ctx)
	if err != nil {
		return err
	}
	old, others := splitProject(all, m.facts.composeProject)
	if !slices.Equal(idsOf(old), idsOf(m.facts.old)) {
		return fmt.Errorf("the containers of Compose project %s have been replaced meanwhile: disable what runs Compose",
			m.facts.composeProject)
	}
	m.facts.old, m.facts.others = old, others
	m.facts.attached = m.findAttached()
	plan := newPlan(m.facts)
	m.plan.Stops = plan.Stops
	return plan.err()
}

// CheckStopped returns an error if an old container runs, or has run since Stop.
func (m *Move) CheckStopped(ctx context.Context) error {
	stopped := lastStart(m.facts.old)
	if err := m.recheckContainers(ctx); err != nil {
		return err
	}
	for _, c := range m.facts.old {
		if c.State.Running || c.State.StartedAt.UnixMilli() > stopped {
			return fmt.Errorf("another program has started container %s, whose new writes the cluster lacks: "+
				"disable what runs Compose", c.Name)
		}
	}
	return nil
}

// HasStopped reports whether an earlier run has left a container stopped.
func (m *Move) HasStopped() bool {
	return slices.ContainsFunc(m.facts.old, func(c container) bool {
		return !c.State.Running && m.facts.earlier.stateOf(c).Running
	})
}

// Stop is step 3. It turns the restart policies off first, so that a reboot starts nothing that it has stopped.
func (m *Move) Stop(ctx context.Context) error {
	f := &m.facts
	states := record{}
	for _, c := range f.old {
		state := f.earlier.stateOf(c)
		state.PortsDeferred = state.PortsDeferred || f.localNode.PortsDeferred
		states[c.ID] = state
	}
	f.earlier = states

	if err := states.write(m.recordPath); err != nil {
		return fmt.Errorf("record which containers run: %w", err)
	}

	// Docker would go on with an interrupted command, and stop a container after Restart has seen it running.
	uninterrupted := context.WithoutCancel(ctx)
	_, err := runDocker(uninterrupted, append([]string{"update", "--restart=" + noRestart}, idsOf(f.old)...)...)
	for _, stage := range m.plan.Stops {
		if err = cmp.Or(err, context.Cause(ctx)); err != nil {
			return err
		}
		args := []string{"stop"}
		for _, s := range stage {
			args = append(args, s.id)
		}
		done := await.StepNamed(m.config.Session, "Docker is stopping "+cli.Plural(len(stage), "container"))
		_, err = runDocker(uninterrupted, args...)
		done()
	}
	if err = cmp.Or(err, m.Recheck(ctx)); err != nil {
		return err
	}

	for _, c := range f.old {
		if states[c.ID].Running && c.State.ExitCode == killedExitCode {
			cli.Fprintf(m.config.Out, "  warning: Docker killed %s, which did not stop within its stop_grace_period\n", c.Name)
		}
		// Docker renames the file with the policy into place, which a power cut could undo.
		err = errors.Join(err, disk.SyncDirIfReadable(filepath.Join(m.containersDir, c.ID)))
	}

	return err
}

// Restart undoes Stop, even if ctx has ended. No service may have been applied.
func (m *Move) Restart(ctx context.Context) (err error) {
	defer await.StepNamed(m.config.Session, "Docker is starting the old containers again")()

	ctx = context.WithoutCancel(ctx)
	for _, args := range m.plan.policyCommands() {
		_, updateErr := runDocker(ctx, args...)
		err = errors.Join(err, updateErr)
	}
	var dependencies []string
	for _, names := range m.plan.startOrder() {
		waitForHealth(ctx, dependencies)
		_, startErr := runDocker(ctx, append([]string{"start"}, names...)...)
		err = errors.Join(err, startErr)
		dependencies = names
	}
	return err
}

func waitForHealth(ctx context.Context, names []string) {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	for {
		list, _ := inspectContainers(ctx, names) // the dependents start in any case
		starting := slices.ContainsFunc(list, func(c container) bool { return c.State.Health.Status == "starting" })
		if !starting || await.Sleep(ctx, healthInterval) != nil {
			return
		}
	}
}

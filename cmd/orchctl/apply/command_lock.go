package apply

import (
	"crypto/rand"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
)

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

	return ProjectLock{Client: a.client, Confirm: confirm, Unlock: unlock}, err
}

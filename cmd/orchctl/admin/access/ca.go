package access

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"orch/agent/api"
)

// CA returns 'orchctl ca'.
func (a Commands) CA() *cobra.Command {
	cmd := &cobra.Command{Use: "ca", Short: "Manage the cluster's certificate authority", Example: "  orchctl ca rotate"}
	cmd.AddCommand(&cobra.Command{
		Use: "rotate", Short: "Rotate the cluster CA without downtime", Args: cobra.NoArgs, Example: "  orchctl ca rotate",
		Long: `Rotate the cluster CA without downtime.

First every node trusts the new CA. Then it starts signing and every node gets a new
certificate. Finally the old CA is removed. This takes seconds if all nodes are reachable.
Run 'orchctl trust' to see the progress.

The current context gets a certificate from the new CA before this command returns. All
other bundles stop working as soon as the new CA signs. Replace them with 'orchctl grant',
which you can run as soon as this command has returned.`,
		RunE: func(cmd *cobra.Command, _ []string) error { return a.WithClient(cmd, a.rotateCA) },
	})
	return cmd
}

func (a Commands) rotateCA(ctx context.Context, c *api.Client) error {
	if b := a.Connector.ActiveBundle; b != nil && b.InVariable() {
		return fmt.Errorf("a rotation would lock you out, because your new certificate cannot be stored in %s: unset it, and log in with 'orchctl login' first", b.Source())
	}

	before, err := c.Trust(ctx)
	if err != nil {
		return err
	}

	r, err := c.RotateCA(ctx)
	if err != nil {
		return err
	}

	var own, renewed string
	if b := a.Connector.ActiveBundle; b != nil {
		if err := b.StoreRenewedCertificate(r); err != nil {
			return fmt.Errorf("the CA is being rotated, but context %q could not get a new certificate (%w) and will stop working within seconds: run 'orchctl ca rotate' again, or run 'orchctl grant %s --role %s' on a node",
				b.Context, err, b.Name, b.Role)
		}
		own, renewed = b.Name, fmt.Sprintf(" Context %s has a certificate from the new CA.", b.Context)
	}

	if !r.Begun {
		return fmt.Errorf("a CA rotation is already in progress: run 'orchctl trust' to see what it is waiting for.%s", renewed)
	}

	return a.PrintResult(map[string]bool{"rotating": true}, "CA rotation started. Run 'orchctl trust' to see its progress.%s%s",
		renewed, newBundlesAdvice(before.Users, own))
}

// newBundlesAdvice lists the commands that give each user a new bundle. It skips own, whose context
// was renewed.
func newBundlesAdvice(users []api.UserInfo, own string) string {
	var lines strings.Builder
	for _, p := range users {
		if p.Name != own {
			fmt.Fprintf(&lines, "\n  orchctl grant %s --role %s%s", p.Name, p.Role, p.Projects.GrantFlags())
		}
	}
	if lines.Len() == 0 {
		return ""
	}
	return "\nThese users' bundles stop working as soon as the new CA signs, which may be within a second. You can create their new bundles now:\n" + lines.String()
}

package access

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/fsm"
)

// Revoke returns 'orchctl revoke'.
func (a Commands) Revoke() *cobra.Command {
	return &cobra.Command{
		Use: "revoke NAME", Short: "Revoke a user's access", Args: cobra.ExactArgs(1), Example: "  orchctl revoke bob",
		RunE: a.RunWithClient(a.revoke),
	}
}

func (a Commands) revoke(ctx context.Context, c *api.Client, args []string) error {
	name := args[0]
	trust, trustErr := c.Trust(ctx) // afterwards it lacks the user's role, and the user may be the caller
	o, err := c.Revoke(ctx, name)
	if err != nil {
		return err
	}

	granted := validGrantsOf(name, trust.Users, time.Now())
	text := "revoked access for " + name
	if o.TokenReplaced {
		text += ", and replaced the join token"
	}
	err = a.PrintResult(map[string]any{
		"revoked": name, "unconfirmed": o.Unconfirmed, "granted": granted, "token_replaced": o.TokenReplaced,
	}, "%s%s", text, DescribeUnconfirmed(o))

	if trustErr != nil {
		fmt.Fprintf(a.Stderr, "warning: could not list the users that %s granted; to see them, run:\n"+
			"    orchctl trust\n", name)
	}
	if len(granted) > 0 {
		fmt.Fprintf(a.Stderr, "warning: %s may have copies of these bundles, which still work; "+
			"revoke them, or grant them again:\n", name)
	}

	for _, u := range granted {
		fmt.Fprintf(a.Stderr, "    orchctl revoke %s  # %s, granted by %s\n", u.Name, u.Role, u.By)
	}

	knowsToken := slices.ContainsFunc(trust.Users, func(u api.UserInfo) bool {
		return u.Name == name && u.Role == fsm.RoleAdmin && u.Projects == ""
	})
	if knowsToken && !o.TokenReplaced { // the cluster's upgrade is not finished
		fmt.Fprintf(a.Stderr, "warning: as an admin, %s may have read the join token; replace it:\n"+
			"    orchctl token rotate\n", name)
	}

	return err
}

// validGrantsOf returns the unexpired users that a user has granted, directly or through others.
func validGrantsOf(name string, users []api.UserInfo, now time.Time) []api.UserInfo {
	valid, grantors := []api.UserInfo{}, []string{name}
	for i := 0; i < len(grantors); i++ {
		for _, u := range users {
			if u.By == grantors[i] && !slices.Contains(grantors, u.Name) {
				grantors, valid = append(grantors, u.Name), append(valid, u)
			}
		}
	}
	return slices.DeleteFunc(valid, func(u api.UserInfo) bool { return u.Until.Before(now) })
}

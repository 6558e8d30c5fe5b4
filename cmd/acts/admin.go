package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"orch/acts"
)

// adminAction makes a change to what its argument names, and returns the message for the operator.
type adminAction func(ctx context.Context, admin *acts.Admin, argument string) (string, error)

// newAdminCommand returns 'acts admin'. loadConfig is called after the flags have been parsed.
func newAdminCommand(loadConfig func() (acts.Config, error)) *cobra.Command {
	command := func(use, short string, action adminAction) *cobra.Command {
		return &cobra.Command{
			Use: use, Short: short, Args: requireOneArgument,
			RunE: func(cmd *cobra.Command, args []string) error {
				cfg, err := loadConfig()
				if err != nil {
					return err
				}
				return runAdminAction(cmd, cfg, action, args[0])
			},
		}
	}

	var deleteActs bool
	user := command("remove-user NAME", "Delete a user and end the user's sessions",
		func(ctx context.Context, admin *acts.Admin, name string) (string, error) {
			if deleteActs {
				return removeUserAndActs(ctx, admin, name)
			}
			return removeUser(ctx, admin, name)
		})
	user.Flags().BoolVar(&deleteActs, "delete-acts", false, "also delete the user's acts, even if the user is gone")

	admin := &cobra.Command{
		Use: "admin", Short: "Remove an act, a user or a category, or reset a password",
		Long: `Remove an act, a user or a category, or reset a password.

Run these commands in a container of the service. They use its environment variables, but
you must repeat any flags that it was started with. All containers see a change at once.`,
		Example: "  orchctl exec acts -- /acts admin remove-user mallory --delete-acts",
		Args:    cobra.NoArgs, // otherwise a mistyped command would print the help and succeed
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	admin.AddCommand(
		command("remove-act ID", "Delete an act and its photo; the ID ends the photo's URL", removeAct),
		user,
		command("remove-category NAME", "Delete a category and all acts in it", removeCategory),
		command("reset-password NAME", "Print a new random password for a user, and end the user's sessions",
			resetPassword),
	)
	return admin
}

func requireOneArgument(cmd *cobra.Command, args []string) error {
	if len(args) != 1 {
		return fmt.Errorf("expected one argument, got %d; usage: %s", len(args), cmd.UseLine())
	}
	return nil
}

func runAdminAction(cmd *cobra.Command, cfg acts.Config, action adminAction, argument string) (err error) {
	admin, err := acts.OpenAdmin(cmd.Context(), cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, admin.Close()) }()

	message, err := action(cmd.Context(), admin, argument)
	if err != nil {
		return err
	}

	_, err = fmt.Fprintln(cmd.OutOrStdout(), message)
	return err
}

func removeAct(ctx context.Context, admin *acts.Admin, text string) (string, error) {
	id, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return "", fmt.Errorf("ID %q: expected the number at the end of the photo's URL, /acts/ID", text)
	}
	return fmt.Sprintf("Deleted the act %d.", id), admin.RemoveAct(ctx, id)
}

func removeCategory(ctx context.Context, admin *acts.Admin, name string) (string, error) {
	n, err := admin.RemoveCategory(ctx, name)
	return fmt.Sprintf("Deleted the category %q and %s.", name, countActs(n)), err
}

func removeUser(ctx context.Context, admin *acts.Admin, name string) (string, error) {
	actsRemain, err := admin.RemoveUser(ctx, name)
	message := fmt.Sprintf("Deleted the user %q.", name)
	if actsRemain {
		message += " To delete the user's acts too, repeat the command with --delete-acts in the acts service."
	}
	return message, err
}

func removeUserAndActs(ctx context.Context, admin *acts.Admin, name string) (string, error) {
	removedUser, n, err := admin.RemoveUserAndActs(ctx, name)
	if removedUser {
		return fmt.Sprintf("Deleted the user %q and %s.", name, countActs(n)), err
	}
	return fmt.Sprintf("Deleted %s by %q. This service has no account with that name.", countActs(n), name), err
}

func resetPassword(ctx context.Context, admin *acts.Admin, name string) (string, error) {
	password, err := admin.ResetPassword(ctx, name)
	return fmt.Sprintf("%q has been signed out everywhere. The new password is:\n%s", name, password), err
}

func countActs(n int) string {
	if n == 1 {
		return "1 act"
	}
	return fmt.Sprintf("%d acts", n)
}

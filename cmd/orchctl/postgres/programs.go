package postgres

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/app/container"
	"orch/cmd/orchctl/cli"
)

// programError says that a program has run in a container, and has failed.
type programError struct{ text string }

func (e programError) Error() string { return e.text }

func inService(service string, command ...string) api.ExecRequest {
	return api.ExecRequest{Service: service, Command: command}
}

// inNewContainer also works for a service that is stopped.
func inNewContainer(service string, command ...string) api.ExecRequest {
	return api.ExecRequest{Service: service, Command: command, Own: true, NoEntrypoint: true}
}

func (p *installation) onPrimary(command ...string) api.ExecRequest {
	return api.ExecRequest{Service: dbService, Number: p.primary, Command: command}
}

// stream runs a program whose messages the user sees at once. action names it in the error.
func (p *installation) stream(ctx context.Context, action string, r api.ExecRequest, in io.Reader, w io.Writer) error {
	code, err := p.client.Exec(ctx, r, api.ExecStreams{In: in, Out: w, Err: p.Stderr})
	if err == nil && code != 0 {
		return programError{fmt.Sprintf("could not %s; see the message above (exit code %d)", action, code)}
	} else if err != nil {
		return fmt.Errorf("%s: %w", action, err)
	}
	return nil
}

// output returns what a short program prints. Its messages become the error, if it fails.
func (p *installation) output(r api.ExecRequest) (string, error) {
	ctx, cancel := context.WithTimeout(p.ctx, readyWait) // a new container may need its image first
	defer cancel()
	var out, messages strings.Builder
	code, err := p.client.Exec(ctx, r, api.ExecStreams{Out: &out, Err: &messages})
	if err == nil && code != 0 {
		silent := fmt.Sprintf("%s exited with code %d", r.Command[0], code)
		err = programError{cmp.Or(strings.TrimPrefix(strings.TrimSpace(messages.String()), "postgres: "), silent)}
	}
	return strings.TrimSpace(out.String()), err
}

// outputJSON decodes what a program prints.
func (p *installation) outputJSON(r api.ExecRequest, into any) error {
	out, err := p.output(r)
	if err != nil {
		return err
	}
	return json.Unmarshal([]byte(out), into)
}

// databases runs that program on the primary, and returns what it prints. It may wait for a restore, and says so.
func (p *installation) databases(action string, args ...string) (string, error) {
	var out strings.Builder
	err := p.stream(p.ctx, action, p.onPrimary(append([]string{"databases"}, args...)...), nil, &out)
	return strings.TrimSpace(out.String()), err
}

func (c *commands) psqlCommand() *cobra.Command {
	var superuser bool
	var database string
	cmd := c.passThrough(&cobra.Command{
		Use: "psql [--superuser] [--database NAME] [ARGUMENT…]", Short: "Run psql on the primary",
		Example: "  orchctl postgres psql --database shop\n  orchctl postgres psql --superuser -c 'TABLE pg_locks'",
	}, func(p *installation, args []string) (r api.ExecRequest, err error) {
		role := "app"
		if superuser {
			role = "postgres"
		}
		if !p.cmd.Flags().Changed("database") {
			return inService(dbService, append([]string{"member", "psql", role}, args...)...), nil
		}

		if err = p.findPrimary(); err == nil && !superuser {
			role, err = p.ownerOf(database)
		}

		return p.onPrimary(append([]string{"env", "PGDATABASE=" + database, "PGUSER=" + role, "psql"}, args...)...), err
	})

	cmd.Flags().BoolVar(&superuser, "superuser", false, "Log in as postgres, instead of the database's owner")
	cmd.Flags().StringVar(&database, "database", "app", "Connect to the database `NAME`")
	return cmd
}

// ownerOf returns the name itself if there is no such database, which psql then reports.
func (p *installation) ownerOf(database string) (string, error) {
	const query = `SELECT rolname FROM pg_database JOIN pg_roles r ON r.oid = datdba
		WHERE datname = :'name' AND rolcanlogin`
	var owner strings.Builder
	psql := p.onPrimary("psql", "-XAt", "-d", "postgres", "-v", "ON_ERROR_STOP=1", "-v", "name="+database)
	err := p.stream(p.ctx, "find the owner of "+database, psql, strings.NewReader(query), &owner)
	return cmp.Or(strings.TrimSpace(owner.String()), database), err
}

func (c *commands) patronictlCommand() *cobra.Command {
	return c.passThrough(&cobra.Command{
		Use: "patronictl [ARGUMENT…]", Short: "Run patronictl, to change the primary or a setting",
		Example: "  orchctl postgres patronictl switchover\n" +
			"  orchctl postgres patronictl edit-config --force --pg work_mem=16MB",
	}, func(_ *installation, args []string) (api.ExecRequest, error) {
		return inService(dbService, append([]string{"patronictl"}, args...)...), nil
	})
}

// passThrough makes cmd run the program of its name with the user's arguments, and exit with its code.
func (c *commands) passThrough(cmd *cobra.Command,
	program func(*installation, []string) (api.ExecRequest, error)) *cobra.Command {
	cmd.Long = cmd.Short + ".\n\nThe flags of orchctl must come first. All other arguments, or those after --, go to " +
		cmd.Name() + ".\norchctl exits with its exit code."
	cmd.DisableFlagParsing = true

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		own, args := splitArguments(cmd, args)
		if err := cmd.Flags().Parse(own); err != nil {
			return cli.WithUsage(cmd, err)
		}
		if slices.Equal(args, []string{"--help"}) {
			return cmd.Help()
		}

		if len(args) > 0 && args[0] == "--" {
			args = args[1:]
		}

		return c.open(cmd, needServices, func(p *installation) error {
			r, err := program(p, args)
			if err != nil {
				return err
			}
			code, err := container.Interact(cmd, c.Session, p.client, r)
			if err == nil && code != 0 {
				return cli.ExitError{Code: code, Err: fmt.Errorf("%s exited with code %d", cmd.Name(), code)}
			}
			return err
		})
	}

	return cmd
}

// splitArguments separates the leading flags of orchctl from the rest. -h and -o are flags of psql too.
func splitArguments(cmd *cobra.Command, args []string) (own, rest []string) {
	n := 0
	for n < len(args) {
		name, _, hasValue := strings.Cut(args[n], "=")
		long, isLong := strings.CutPrefix(cmp.Or(map[string]string{"-p": "--project", "-y": "--yes"}[name], name), "--")
		flag := cmd.Flags().Lookup(long)
		if !isLong || flag == nil || long == "help" || long == "output" {
			break
		}
		n++
		if !hasValue && flag.NoOptDefVal == "" {
			n = min(n+1, len(args))
		}
	}
	return args[:n], args[n:]
}

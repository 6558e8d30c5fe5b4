package container

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"orch/agent/api"
	"orch/agent/api/specfile"
	"orch/cmd/orchctl/apply"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/selection"
)

const streamsHelp = `Put orchctl's flags before COMMAND. The command gets standard input, and a terminal if standard
input and output both are one. orchctl exits with the command's exit code.`

// Exec returns 'orchctl exec'.
func (a Commands) Exec() *cobra.Command {
	return a.withExec(&cobra.Command{
		Use: "exec SERVICE[/NUMBER] COMMAND [ARGUMENT…]", Short: "Run a command in a running container",
		Long: `Run a command in a running container, on any node. Without NUMBER, the first healthy
container is used.

` + streamsHelp,
		Example: "  orchctl exec web ls /data\n  orchctl exec web/2 sh\n  orchctl exec db psql < dump.sql",
	}, &execFlags{})
}

// Run returns 'orchctl run'.
func (a Commands) Run() *cobra.Command {
	cmd := &cobra.Command{
		Use: "run SERVICE[/NUMBER] [COMMAND] [ARGUMENT…]", Short: "Run a one-off command in a new container",
		Long: `Run a one-off command in a new container. Without COMMAND, it runs the service's own.

The container has the service's image, environment, volumes, files and limits, and the entrypoint
of a Compose service. It runs on the node of container NUMBER, or else of the first healthy
container. It receives no requests. When the command exits, the container is removed, unless it has
written to source code or a copy. Ctrl-C stops the command.

A Compose service that is not deployed, such as one with an inactive profile or 0 replicas, is
read from the files that 'orchctl apply' would read. Its dependencies are not started.

With --revision, it has the image, environment and files of that revision, even of a failed
one. Use it to reverse a migration. 'orchctl history SERVICE' lists the revisions.

` + streamsHelp,
		Example: "  orchctl run shop ./manage.py migrate\n  orchctl run --entrypoint sh shop\n" +
			"  orchctl run --revision 7 shop ./manage.py migrate orders 0011",
	}

	o := &execFlags{request: api.ExecRequest{Own: true}}
	f := cmd.Flags()
	f.StringVar(&o.entrypoint, "entrypoint", "", "Replace the entrypoint with this `PROGRAM`, or remove it with ''")
	f.Bool("rm", false, "Accepted for scripts; the container is removed unless it has files to copy")
	f.Uint64Var(&o.request.Revision, "revision", 0, "Use the image and environment of revision `N`")
	apply.AddDiscardFilesFlag(cmd, &o.request.DiscardFiles)
	return a.withExec(cmd, o)
}

// execFlags are the flags of exec and run.
type execFlags struct {
	request           api.ExecRequest
	input, tty, noTTY bool
	env               []string
	entrypoint        string
}

// withExec adds the flags and implementation shared by exec and run.
func (a Commands) withExec(cmd *cobra.Command, o *execFlags) *cobra.Command {
	f := cmd.Flags()
	f.BoolVarP(&o.input, "stdin", "i", true, "Pass standard input on")
	f.BoolVarP(&o.tty, "tty", "t", false, "Accepted for scripts; a terminal is allocated if you have one")
	f.BoolVarP(&o.noTTY, "no-tty", "T", false, "Allocate no terminal")
	f.StringVarP(&o.request.User, "user", "u", "", "Run as this `USER[:GROUP]`, by name or ID")
	f.StringArrayVarP(&o.env, "env", "e", nil, "Set a variable, as `NAME[=VALUE]`; NAME alone passes yours; may be repeated")
	f.StringVarP(&o.request.WorkingDir, "workdir", "w", "", "Run in this `DIRECTORY` of the container")
	f.BoolP("yes", "y", false, "Accepted for scripts; this command never prompts")

	rule := selection.Rule{Args: 1, Changes: true, PassesOutput: true, Undeployed: o.request.Own}
	selection.Bind(cmd, a.Session, rule, func(a invocation, args []string) error { return a.exec(cmd, o, args) })
	cmd.PreRun = func(*cobra.Command, []string) { a.RunsProgram = true }

	required := 2
	if o.request.Own {
		required = 1
	}
	parseFlagsUpToCommand(cmd, cobra.MinimumNArgs(required))
	return cmd
}

// parseFlagsUpToCommand gives orchctl the flags before and after the service, and the program all from its name on.
func parseFlagsUpToCommand(cmd *cobra.Command, validate cobra.PositionalArgs) {
	var words []string
	f := cmd.Flags()
	f.SetInterspersed(false)

	cmd.Args = func(cmd *cobra.Command, args []string) error { // it runs before anything reads a flag
		words = args
		if len(args) == 0 || f.ArgsLenAtDash() == 0 {
			return validate(cmd, words)
		}

		rest := args[1:]
		entrypointIsProgram := f.Changed("entrypoint") && len(rest) > 0 && rest[0] != "--"
		if entrypointIsProgram {
			return validate(cmd, words) // as in "run --entrypoint sh web -c ls"
		}

		if err := f.Parse(rest); err != nil {
			return err
		}
		if help, _ := f.GetBool("help"); help {
			return pflag.ErrHelp
		}

		words = slices.Concat(args[:1], f.Args())
		return validate(cmd, words)
	}

	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return run(cmd, words) }
}

// requestFor returns the request for a service and a command.
func (o *execFlags) requestFor(f *pflag.FlagSet, args []string) (api.ExecRequest, error) {
	r := o.request
	if o.tty && o.noTTY {
		return r, errors.New("-t and -T contradict each other: omit one of them")
	}
	if f.Changed("revision") && r.Revision == 0 {
		return r, errors.New("--revision: expected a number from 'orchctl history SERVICE', got 0")
	}

	name, number, hasNumber := strings.Cut(args[0], "/")
	r.Service = name
	r.Number, _ = strconv.Atoi(number)
	if hasNumber && r.Number < 1 {
		return r, fmt.Errorf("invalid container %q: expected SERVICE or SERVICE/NUMBER, such as acts or acts/2", args[0])
	}

	// An entrypoint of the user's is only the beginning of the command, so that every release of a node honours it.
	entrypoint, err := specfile.SplitWords(o.entrypoint)
	if err != nil {
		return r, fmt.Errorf("--entrypoint: %w", err)
	}
	r.Command = slices.Concat(entrypoint, args[1:])
	r.NoEntrypoint = f.Changed("entrypoint")

	for _, variable := range o.env {
		if variable == "" || strings.Contains(variable, "=") {
			r.Env = append(r.Env, variable)
		} else if value, isSet := os.LookupEnv(variable); isSet {
			r.Env = append(r.Env, variable+"="+value)
		}
	}

	return r, r.Check()
}

func (o *execFlags) inputMode() inputMode {
	if !o.input {
		return noInput
	}
	if o.noTTY {
		return pipedInput
	}
	return terminalInput
}

func (a invocation) exec(cmd *cobra.Command, o *execFlags, args []string) error {
	request, err := o.requestFor(cmd.Flags(), args)
	if err != nil {
		return err
	}

	c, err := a.Connect(cmd.Context())
	if err != nil {
		return err
	}
	defer c.Close()

	if a.Undeployed && request.Revision == 0 {
		if request.Service, err = apply.StoreForRun(cmd, *a.Session, request.Service); err != nil {
			return err
		}
	}

	program := "the command of " + request.Service
	if len(request.Command) > 0 {
		program = request.Command[0]
	}

	code, err := execWithInput(cmd, a.Session, c, request, o.inputMode())
	if err != nil && cmd.Context().Err() != nil {
		return interruptedError(program, request)
	}
	if err == nil && code != 0 {
		return cli.ExitError{Code: code, Err: fmt.Errorf("%s exited with code %d", program, code)}
	}

	return err
}

// interruptedError stands in for the node's warning of kept files, which orchctl no longer receives.
func interruptedError(program string, request api.ExecRequest) error {
	if !request.Own || request.DiscardFiles {
		return fmt.Errorf("interrupted before %s had finished", program)
	}
	return fmt.Errorf("interrupted before %s had finished; if it wrote to mounted source code or a copy, "+
		"'orchctl events %s' names the container that is kept", program, request.Service)
}

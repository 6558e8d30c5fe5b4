package container

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/sys/unix"
	"golang.org/x/term"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/cmd/orchctl/cli/selection"
)

// Exec returns 'orchctl exec'.
func (a Commands) Exec() *cobra.Command {
	return a.withExec(&cobra.Command{
		Use: "exec SERVICE[/NUMBER] -- COMMAND [ARGUMENT…]", Short: "Run a command in a running container",
		Long: `Run a command in a running container, on any node. Without NUMBER, the first healthy
container is used. The command gets standard input only with -i or -T. orchctl exits with
the command's exit code.`,
		Example: "  orchctl exec web -- ls /data\n  orchctl exec -it web/2 -- sh\n  orchctl exec -i db -- psql < dump.sql",
	}, inRunningContainer)
}

// Run returns 'orchctl run'.
func (a Commands) Run() *cobra.Command {
	return a.withExec(&cobra.Command{
		Use: "run SERVICE[/NUMBER] -- COMMAND [ARGUMENT…]", Short: "Run a one-off command in a new container",
		Long: `Run a one-off command in a new container.

The container has the service's image, environment, volumes, files and limits. It runs on the
node of container NUMBER, or else of the first healthy container. It receives no requests and
is removed when the command exits. orchctl exits with the command's exit code, and Ctrl-C
stops the command.

With --revision, it has the image, environment and files of that revision, even of a failed
one. Use it to reverse a migration. 'orchctl history SERVICE' lists the revisions.`,
		Example: "  orchctl run shop -- ./manage.py migrate\n  orchctl run -it shop -- sh\n" +
			"  orchctl run --revision 7 shop -- ./manage.py migrate orders 0011",
	}, inNewContainer)
}

// execTarget says where a user's command runs.
type execTarget int

const (
	inRunningContainer execTarget = iota
	inNewContainer
)

// withExec adds the flags and implementation shared by exec and run.
func (a Commands) withExec(cmd *cobra.Command, target execTarget) *cobra.Command {
	oneOff := target == inNewContainer
	var input, tty, noTTY bool
	var user string
	var revision uint64
	cmd.Args = cobra.MinimumNArgs(2)

	f := cmd.Flags()
	f.BoolVarP(&input, "stdin", "i", false, "Keep stdin open")
	f.BoolVarP(&tty, "tty", "t", false, "Allocate a pseudo-TTY")
	f.BoolVarP(&noTTY, "no-tty", "T", false, "Pass stdin on without a pseudo-TTY, like -i")
	f.StringVarP(&user, "user", "u", "", "Run as this `USER[:GROUP]`, by name or ID")

	if oneOff {
		f.Bool("rm", false, "Accepted for scripts; the container is always removed")
		f.Uint64Var(&revision, "revision", 0, "Use the image and environment of revision `N`")
	}

	f.BoolP("yes", "y", false, "Accepted for scripts; this command never prompts")
	for _, name := range []string{"no-tty", "user", "rm", "revision", "yes"} {
		if flag := f.Lookup(name); flag != nil {
			flag.Value = flagBeforeCommand{flag.Value, f}
		}
	}

	rule := selection.Rule{Args: 1, Changes: true, PassesOutput: true}
	return selection.Bind(cmd, a.Session, rule, func(a invocation, args []string) error {
		if tty && noTTY {
			return errors.New("-t and -T contradict each other: use -it for a terminal, or -T for piped input")
		}
		if f.Changed("revision") && revision == 0 {
			return errors.New("--revision: expected a number from 'orchctl history SERVICE', got 0")
		}

		input = input || noTTY
		o := api.ExecRequest{Service: args[0], Command: args[1:], User: user, Terminal: tty, Own: oneOff,
			Revision: revision}
		if name, number, ok := strings.Cut(args[0], "/"); ok {
			n, err := strconv.Atoi(number)
			if err != nil || n < 1 {
				return fmt.Errorf("invalid container %q: expected SERVICE or SERVICE/NUMBER, such as acts or acts/2", args[0])
			}
			o.Service, o.Number = name, n
		}

		c, err := a.Connect(cmd.Context())
		if err != nil {
			return err
		}
		defer c.Close()

		streams := api.ExecStreams{Out: a.Stdout, Err: a.Stderr}
		if input {
			streams.In = interruptibleInput{cmd.Context(), cmd.InOrStdin()}
		}

		if tty {
			if !input || !cli.StdinIsTerminal(cmd) {
				return errors.New("-t requires -i and a terminal: use -it from a terminal, or omit -t")
			}
			restore, err := attachTerminal(cmd.Context(), &o, &streams)
			if err != nil {
				return err
			}
			defer restore()
		}

		code, err := c.Exec(cmd.Context(), o, streams)
		if err != nil && cmd.Context().Err() != nil {
			return fmt.Errorf("interrupted before %s had finished", o.Command[0])
		}
		if err == nil && !input && hasUnreadInput(cmd.InOrStdin()) { // checked last, so that the producer has had time to write
			fmt.Fprintf(a.Stderr, "warning: %s did not get standard input: add -i to pass it on, or </dev/null to silence this\n", o.Command[0])
		}
		if err == nil && code != 0 {
			return cli.ExitError{Code: code, Err: fmt.Errorf("%s exited with code %d", o.Command[0], code)}
		}

		return err
	})
}

// Interact runs a command with the user's input, and with a terminal if the user has one. It returns the exit code.
func Interact(cmd *cobra.Command, session *cli.Session, c *api.Client, o api.ExecRequest) (int, error) {
	in := interruptibleInput{cmd.Context(), cmd.InOrStdin()}
	streams := api.ExecStreams{In: in, Out: session.Stdout, Err: session.Stderr}
	if o.Terminal = cli.StdinIsTerminal(cmd) && cli.IsTerminal(session.Stdout); o.Terminal {
		restore, err := attachTerminal(cmd.Context(), &o, &streams)
		if err != nil {
			return 0, err
		}
		defer restore()
	}
	return c.Exec(cmd.Context(), o, streams)
}

// flagBeforeCommand refuses a flag that follows the program, as in "exec db mysql -u root", where it
// is meant for that program.
type flagBeforeCommand struct {
	pflag.Value
	flags *pflag.FlagSet
}

func (f flagBeforeCommand) Set(value string) error {
	if f.flags.NArg() > 1 {
		return fmt.Errorf("it follows the command: put -- before %s, and orchctl's flags before that", f.flags.Arg(1))
	}
	return f.Value.Set(value)
}

// hasUnreadInput reports whether stdin is a pipe or file with data in it, or a pipeline that may still
// get some. It reads nothing, because a loop in a script may own that data.
func hasUnreadInput(stdin io.Reader) bool {
	f, ok := stdin.(*os.File)
	if !ok || cli.IsTerminal(f) {
		return false
	}
	n, err := unix.IoctlGetInt(int(f.Fd()), cli.GetUnreadBytes)
	hasData := err == nil && n != 0
	return hasData || isOpenPipeline(f)
}

// isOpenPipeline reports whether f is a pipe that still has a writer, and that the shell has made for
// this command. CI jobs and ssh sessions pass their own empty pipe on to every command.
func isOpenPipeline(f *os.File) bool {
	own, err := f.Stat()
	inherited, parentErr := os.Stat(fmt.Sprintf("/proc/%d/fd/0", os.Getppid()))
	if err != nil || parentErr != nil || own.Mode()&os.ModeNamedPipe == 0 || os.SameFile(own, inherited) {
		return false
	}
	ready, err := unix.Poll([]unix.PollFd{{Fd: int32(f.Fd()), Events: unix.POLLIN}}, 0) // a closed pipe is ready
	return err == nil && ready == 0
}

// interruptWait is how long to wait at the end of the input for a signal that may have caused it.
const interruptWait = 200 * time.Millisecond

// interruptibleInput distinguishes an interrupt from the end of the input. Ctrl-C stops every
// process in a pipeline, so the pipe may close just before orchctl has handled its own signal.
type interruptibleInput struct {
	ctx context.Context
	in  io.Reader
}

func (i interruptibleInput) Read(b []byte) (int, error) {
	n, err := i.in.Read(b)
	if err != io.EOF {
		return n, err
	}
	return n, cmp.Or(await.Sleep(i.ctx, interruptWait), io.EOF)
}

// attachTerminal puts the terminal into raw mode and forwards its size. Calling restore undoes
// both.
func attachTerminal(ctx context.Context, o *api.ExecRequest, streams *api.ExecStreams) (restore func(), err error) {
	fd := int(os.Stdin.Fd())
	oldState, err := term.MakeRaw(fd)
	if err != nil {
		return nil, fmt.Errorf("set the terminal to raw mode: %w", err)
	}

	size := func() api.ExecSize {
		w, h, err := term.GetSize(fd)
		if err != nil {
			return api.ExecSize{}
		}
		return api.ExecSize{Width: uint(w), Height: uint(h)}
	}

	o.Size = size()
	ctx, cancel := context.WithCancel(ctx)
	changed, resized := make(chan os.Signal, 1), make(chan api.ExecSize)
	signal.Notify(changed, syscall.SIGWINCH)

	go func() {
		for {
			select {
			case <-changed:
				select {
				case resized <- size():
				case <-ctx.Done():
				}
			case <-ctx.Done():
				return
			}
		}
	}()

	streams.Resized = resized
	return func() {
		signal.Stop(changed)
		cancel()
		term.Restore(fd, oldState)
	}, nil
}

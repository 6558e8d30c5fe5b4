package container

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli/selection"
)

// forwardTimeout bounds one attempt to connect. By then, watchNode has given up on a node that is frozen.
const forwardTimeout = nodeCheckInterval + nodeCheckTimeout + 5*time.Second

// These bound all attempts while a container is replaced, and while a preview wakes up.
const forwardPauseTimeout, forwardWakeTimeout = time.Minute, 5 * time.Minute

// portForward is what the arguments of forward ask for.
type portForward struct {
	service             string
	number, local, port int
}

// Forward returns 'orchctl forward'.
func (a Commands) Forward() *cobra.Command {
	cmd := &cobra.Command{
		Use: "forward SERVICE[/NUMBER] [LOCAL:]PORT", Short: "Forward a local port to a service", Args: cobra.ExactArgs(2),
		Long: `Forward a port on 127.0.0.1 to any TCP port of a service, also a private one, until Ctrl-C.

LOCAL defaults to PORT, and 0 chooses a free port. Each connection goes to container NUMBER, or
else to the first one that is ready. Every user of this machine can connect to the local port.`,
		Example: "  orchctl forward db 5432\n  orchctl forward db/2 15432:5432",
	}

	rule := selection.Rule{Args: 1, Changes: true}
	return selection.Bind(cmd, a.Session, rule, func(a invocation, args []string) error {
		f, err := parseForward(args[0], args[1])
		if err != nil {
			return err
		}

		listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: f.local})
		if err != nil {
			return fmt.Errorf("cannot open local port %d: %w; choose another, or any free one with 'orchctl forward %s 0:%d'", f.local, err, args[0], f.port)
		}
		defer listener.Close()

		c, err := a.Connect(cmd.Context())
		if err != nil {
			return err
		}
		defer c.Close()

		trial, err := a.dialForward(cmd.Context(), c, f)
		if err != nil {
			return err
		}

		trial.Close()
		result := map[string]any{"address": listener.Addr().String(), "service": f.service, "port": f.port}
		if err := a.PrintResult(result, "forwarding %s to port %d of %s; stop with Ctrl-C", listener.Addr(), f.port, args[0]); err != nil {
			return err
		}

		return a.serveForward(cmd.Context(), c, listener, f)
	})
}

func parseForward(target, ports string) (f portForward, err error) {
	service, number, hasNumber := strings.Cut(target, "/")
	f.number, err = strconv.Atoi(number)
	hasInvalidNumber := hasNumber && (err != nil || f.number < 1)
	if service == "" || hasInvalidNumber {
		return f, fmt.Errorf("invalid container %q: expected SERVICE or SERVICE/NUMBER, such as db or db/2", target)
	}
	localText, portText, hasLocal := strings.Cut(ports, ":")
	if !hasLocal {
		portText = localText
	}
	local, localErr := strconv.ParseUint(localText, 10, 16)
	port, portErr := strconv.ParseUint(portText, 10, 16)
	if localErr != nil || portErr != nil || port == 0 {
		return f, fmt.Errorf("invalid port %q: expected PORT or LOCAL:PORT up to 65535, such as 5432 or 15432:5432", ports)
	}
	return portForward{service, f.number, int(local), int(port)}, nil
}

func (a invocation) dialForward(ctx context.Context, c *api.Client, f portForward) (api.PortStream, error) {
	for began := time.Now(); ; {
		attempt, cancel := context.WithTimeout(ctx, min(a.Timeout, forwardTimeout))
		stream, err := c.Forward(attempt, f.service, f.number, f.port)
		timedOut := err != nil && errors.Is(attempt.Err(), context.DeadlineExceeded)
		cancel()
		if !timedOut || time.Since(began) >= forwardWaitLimit(ctx, c, f.service) {
			return stream, err
		}
	}
}

// forwardWaitLimit returns how long a node may hold a connection to a service.
func forwardWaitLimit(ctx context.Context, c *api.Client, service string) time.Duration {
	ctx, cancel := context.WithTimeout(ctx, nodeCheckTimeout)
	defer cancel()
	projects, err := c.Projects(ctx)
	if err != nil {
		return 0 // a node that does not respond is not waited for
	}
	if slices.ContainsFunc(projects, func(p api.ProjectInfo) bool {
		return p.PreviewOf != "" && slices.ContainsFunc(p.Services, func(s api.ProjectService) bool { return s.Name == service })
	}) {
		return forwardWakeTimeout
	}
	return forwardPauseTimeout
}

// serveForward returns nil when ctx is done, and an error when the user has lost access.
func (a invocation) serveForward(
	interrupt context.Context, first *api.Client, listener *net.TCPListener, f portForward,
) error {
	ctx, stop := context.WithCancelCause(interrupt)
	context.AfterFunc(ctx, func() { listener.Close() })
	var client atomic.Pointer[api.Client]
	client.Store(first)

	var output sync.Mutex
	var tasks sync.WaitGroup
	tasks.Go(func() { stop(a.watchAccess(ctx, &client)) })

	for ctx.Err() == nil {
		conn, err := listener.AcceptTCP()
		if err != nil {
			stop(err)
			break
		}

		tasks.Go(func() {
			defer conn.Close()
			c := client.Load()
			stream, err := a.dialForward(ctx, c, f)
			if next := client.Load(); err != nil && next != c {
				stream, err = a.dialForward(ctx, next, f)
			}
			if err == nil {
				api.JoinStreams(ctx, conn, stream)
			} else if ctx.Err() == nil {
				output.Lock()
				defer output.Unlock()
				fmt.Fprintln(a.Stderr, "warning: a connection failed:", err)
			}
		})
	}
	tasks.Wait()

	client.Load().Close()
	if interrupt.Err() != nil {
		return nil
	}

	return context.Cause(ctx)
}

// watchAccess returns when the user has lost access. It changes to another node if one stops responding.
func (a invocation) watchAccess(ctx context.Context, client *atomic.Pointer[api.Client]) error {
	for {
		if err := watchNode(ctx, client.Load()); ctx.Err() != nil || hasLostAccess(err) {
			return err
		}
		client.Store(a.Reconnect(ctx, client.Load()))
	}
}

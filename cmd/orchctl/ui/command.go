package ui

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/cmd/orchctl/cli/connection"
	"orch/fsm"
)

// Commands creates the commands of this package.
type Commands struct {
	*cli.Session
	Connector *connection.Connector
}

// UI returns 'orchctl ui'.
func (a Commands) UI() *cobra.Command {
	var noOpen bool
	var port int
	cmd := &cobra.Command{
		Use: "ui", Short: "Open the dashboard in your browser", Args: cobra.NoArgs, SuggestFor: []string{"dashboard"},
		Long: `Serve the dashboard on 127.0.0.1 until Ctrl-C, and open it in your browser. It uses your own
certificate or socket, so it can do what your role allows.

The printed link logs in one browser, within 15 minutes. Press Enter for another link.`,
		Example: "  orchctl ui\n  ssh -t -L 7490:127.0.0.1:7490 node1 sudo orchctl ui --no-open --port 7490",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if port < 0 || port > 65535 {
				return fmt.Errorf("--port %d: expected 1 to 65535, or 0 for any free port", port)
			}

			defer a.Requests.Mute()() // the page shows what it waits for

			ctx := cmd.Context()
			cfg, err := a.Config(ctx)
			if err != nil {
				return err
			}

			listener, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port})
			if err != nil {
				return fmt.Errorf("%w: choose another port with --port", err)
			}
			defer listener.Close()

			server := New(cfg, listener)
			printLink := func() {
				link := server.NewLink()
				a.PrintResult(map[string]string{"url": link}, "Dashboard: %s", link)
			}

			return server.Run(ctx, func() {
				printLink()
				fmt.Fprintln(a.Stderr, "The link works once. Press Enter for a new link, or Ctrl-C to stop.")
				if !noOpen {
					go a.openBrowser(server)
				}
				go onEnter(ctx, cmd.InOrStdin(), printLink)
			})
		},
	}

	cmd.Flags().BoolVar(&noOpen, "no-open", false, "Only print the link")
	cmd.Flags().IntVar(&port, "port", 0, "Port on 127.0.0.1 (default: any free port)")
	return cmd
}

// Config selects the cluster as every command does, and lists all the ways to reach it.
func (a Commands) Config(ctx context.Context) (Config, error) {
	c, err := a.Connect(ctx)
	if err != nil {
		return Config{}, err
	}

	c.Close()
	cfg := Config{Timeout: a.Timeout, Addrs: []string{c.Addr()},
		Context: a.Connector.Context, ByAddr: a.Connector.Addr != ""}
	if b := a.Connector.ActiveBundle; b != nil {
		cfg.Addrs = append(cfg.Addrs, b.Addrs...)
		cfg.Connect = b.Client
		cfg.Remote = true

		// The API ports may be closed to this user.
		if public, _ := connection.ResolveAddrs(ctx, b.PublicAddrs); slices.Contains(public, c.Addr()) {
			cfg.Addrs, cfg.Remote = append(cfg.Addrs[:1], public...), false
		}

		cfg.User = b.Name
		cfg.Role = b.Role
		cfg.Expires = b.Until
		return cfg, nil
	}

	cfg.Addrs, cfg.Role = append(cfg.Addrs, devSockets(c.Addr())...), fsm.RoleAdmin
	cfg.Connect = func(socket string) (*api.Client, error) { return api.NewClient(socket, nil), nil }
	return cfg, nil
}

// devSockets returns the sockets of the development cluster that socket belongs to, if any. That
// includes the nodes that are stopped now.
func devSockets(socket string) (sockets []string) {
	nodeDir := filepath.Dir(socket)
	if filepath.Base(socket) != "orchd.sock" || !strings.HasPrefix(filepath.Base(nodeDir), "node") {
		return nil
	}
	dirs, _ := filepath.Glob(filepath.Join(filepath.Dir(nodeDir), "node[0-9]*"))
	for _, dir := range dirs {
		sockets = append(sockets, filepath.Join(dir, "orchd.sock"))
	}
	return sockets
}

func (a Commands) openBrowser(server *Server) {
	opener := browserCommand(server)
	if opener == nil {
		return
	}
	opener.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // Ctrl-C must not close the browser
	if err := opener.Run(); err != nil {
		fmt.Fprintf(a.Stderr, "Cannot start a browser (%v): open the link yourself.\n", err)
	}
}

// onEnter calls f for each line of the input.
func onEnter(ctx context.Context, in io.Reader, f func()) {
	// A background job that reads its terminal would be suspended. Now the read fails instead.
	signal.Ignore(syscall.SIGTTIN)
	for {
		lines := bufio.NewScanner(in)
		for lines.Scan() {
			f()
		}
		if !errors.Is(lines.Err(), syscall.EIO) {
			return
		}
		if await.Sleep(ctx, time.Second) != nil {
			return
		}
	}
}

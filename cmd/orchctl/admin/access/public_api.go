package access

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/fsm"
)

const publicAPIPoll = 200 * time.Millisecond

// API returns 'orchctl public'.
func (a Commands) API() *cobra.Command {
	var hosts []string
	public := &cobra.Command{
		Use: "public [on|off]", Short: "Serve the API to users on the HTTPS port too, or show whether it is",
		Long: `Serve the API to users on the HTTPS port (443) of every node too, or show whether it is.

Only users' certificates are accepted there: nodes join and talk to each other on port 7480.
Bundles that are granted afterwards have the nodes' public addresses, or those of --host.`,
		Example:   "  orchctl api public on\n  orchctl api public on --host orch.example.com\n  orchctl api public",
		ValidArgs: []string{"on", "off"}, Args: cobra.MatchAll(cobra.MaximumNArgs(1), cobra.OnlyValidArgs),
		RunE: func(cmd *cobra.Command, args []string) error {
			if hosts != nil && !slices.Contains(args, "on") {
				return errors.New("--host applies only to 'orchctl api public on'")
			}

			return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
				s, err := c.PublicAPI(ctx)
				switch {
				case err != nil:
					return err
				case len(args) == 0:
					result, text := describePublicAPI(s)
					return a.PrintResult(result, "%s", text)
				}

				want := fsm.PublicAPI{Enabled: args[0] == "on", Hosts: s.Hosts}
				if hosts != nil {
					want.Hosts = withHTTPSPort(hosts)
				}

				return a.setPublicAPI(ctx, c, want, want.Enabled == s.Enabled && slices.Equal(want.Hosts, s.Hosts))
			})
		},
	}

	public.Flags().StringArrayVar(&hosts, "host", nil, "HOST[:PORT] at which users reach the nodes (repeatable), or '' for the nodes' own addresses")
	return cli.ParentCommand("api", "Choose where users reach the API (public)", public)
}

func withHTTPSPort(hosts []string) (addrs []string) {
	for _, host := range hosts {
		if _, _, err := net.SplitHostPort(host); err == nil {
			addrs = append(addrs, strings.ToLower(host))
		} else if host != "" {
			addrs = append(addrs, net.JoinHostPort(strings.ToLower(strings.Trim(host, "[]")), "443"))
		}
	}
	return addrs
}

// setPublicAPI changes the setting, and waits until every live node serves the API.
func (a Commands) setPublicAPI(ctx context.Context, c *api.Client, want fsm.PublicAPI, unchanged bool) error {
	if err := c.SetPublicAPI(ctx, want); err != nil {
		return err
	}
	if !want.Enabled { // this connection may be about to close
		return a.printPublicAPI(unchanged, api.PublicAPIStatus{PublicAPI: want})
	}

	last := "no node has responded"
	for progress := await.NewProgress(a.Session); ; progress.Show(last) {
		switch s, err := c.PublicAPI(ctx); {
		case err != nil:
		case !s.Enabled:
			return errors.New("another command has turned the API on the HTTPS port off again")
		case len(s.Waiting) == 0:
			return a.printPublicAPI(unchanged, s)
		default:
			last = strings.Join(publicAPIWarnings(s), "; ")
		}

		if await.Sleep(ctx, publicAPIPoll) != nil {
			return fmt.Errorf("stopped waiting, but the setting is on: %s", last)
		}
	}
}

func (a Commands) printPublicAPI(unchanged bool, s api.PublicAPIStatus) error {
	result, text := describePublicAPI(s)
	return a.PrintState(unchanged, result, "%s", text)
}

// describePublicAPI returns the output as a value for JSON, and as text.
func describePublicAPI(s api.PublicAPIStatus) (result any, text string) {
	text = "the API is not served on the HTTPS port"
	if s.Enabled {
		text = "the API is served on the HTTPS port; new bundles get the addresses [" + strings.Join(s.Addrs, " ") + "]"
	}
	result = struct {
		Enabled bool `json:"enabled"` // also if it is false
		api.PublicAPIStatus
	}{s.Enabled, s}
	return result, strings.Join(append([]string{text}, publicAPIWarnings(s)...), "\nWarning: ")
}

func publicAPIWarnings(s api.PublicAPIStatus) (warnings []string) {
	if s.Private {
		warnings = append(warnings, "the nodes know only private addresses, so a bundle works only inside their network: "+
			"run 'orchctl api public on --host NAME' with a public name or address, and then grant it")
	}
	for _, node := range s.Waiting {
		warnings = append(warnings, "node "+node+" does not serve the API on its HTTPS port: see 'orchctl status' there, and check its --tls-addr")
	}
	for _, node := range s.Down {
		warnings = append(warnings, "node "+node+" is down, and its addresses are unknown until it is back")
	}
	return warnings
}

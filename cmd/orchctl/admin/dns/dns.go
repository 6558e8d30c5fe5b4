// Package dns implements 'orchctl dns', which manages the login to a DNS provider and the records that
// follow the nodes' health.
package dns

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/agent/lib/textfile"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
)

// Commands creates the commands of this package.
type Commands struct{ *cli.Session }

// DNS returns 'orchctl dns'.
func (a Commands) DNS() *cobra.Command {
	return cli.ParentCommand("dns", "Use Cloudflare's DNS for failover and wildcard certificates",
		a.dnsLoginCommand(), a.dnsStatusCommand(), a.dnsAddressCommand(), a.dnsLogoutCommand())
}

func (a Commands) dnsLoginCommand() *cobra.Command {
	login := api.DNSLoginRequest{Provider: "cloudflare"}
	var file string
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "login cloudflare", Short: "Store a Cloudflare API token", ValidArgs: []string{login.Provider},
		Args: func(_ *cobra.Command, args []string) error {
			if !slices.Equal(args, []string{login.Provider}) { // never print them, because one may be the token
				return errors.New("expected 'orchctl dns login cloudflare'; the token is read from a prompt, stdin or --token-file")
			}
			return nil
		},
		Long: `Store a Cloudflare API token, for DNS failover and wildcard certificates.

The token needs the permission Zone > DNS > Edit. It is read from a prompt, stdin or --token-file,
verified with a temporary TXT record in each zone, and stored encrypted.

Failover manages every name in these zones that has A or AAAA records for two or more nodes.
A node's records are removed while it is down or drained, and restored when it serves again.`,
		Example: "  orchctl dns login cloudflare\n  pass show cloudflare | orchctl dns login cloudflare --zone example.com",
		RunE: func(cmd *cobra.Command, _ []string) error {
			token, err := cli.PromptSecret(file, cmd.InOrStdin(), a.Stderr, "API token")
			if err != nil { // without the file name, in case the user passed the token itself
				return fmt.Errorf("--token-file: %w", cmp.Or(errors.Unwrap(err), err))
			}

			login.Token = textfile.TrimBOM(token)
			return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
				if err := c.DNSLogin(ctx, login); err != nil {
					return err
				}

				s, err := c.DNS(ctx)
				if wait > 0 {
					progress := func(now api.DNSStatus) (string, error) {
						if s = now; !s.Checked {
							return "the token is stored, but the leader has not read the zones yet", nil
						}
						return "", nil
					}
					err = await.Poll(cmd.Context(), a.Session, c, wait, (*api.Client).DNS, progress)
				}
				if err != nil {
					return err
				}

				return a.printDNSStatus(s)
			})
		},
	}

	cmd.Flags().StringVar(&file, "token-file", "", "File with the API token (- for stdin)")
	cmd.Flags().StringSliceVar(&login.Zones, "zone", nil, "Use only this zone of the token (repeatable)")
	cmd.Flags().StringVar(&login.URL, "api-url", "", "URL of a gateway or test server to use instead of Cloudflare's API")
	await.AddFlag(cmd, &wait, time.Minute, "the leader has read the zones")
	return cmd
}

func (a Commands) dnsStatusCommand() *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show the DNS records that follow the nodes' health", Args: cobra.NoArgs, Example: "  orchctl dns status",
		RunE: a.RunWithClient(func(ctx context.Context, c *api.Client, _ []string) error {
			s, err := c.DNS(ctx)
			if err != nil {
				return err
			}
			return a.printDNSStatus(s)
		}),
	}
}

func (a Commands) printDNSStatus(s api.DNSStatus) error {
	if s.Provider == "" {
		return a.PrintResult(s, "not logged in to a DNS provider: run 'orchctl dns login cloudflare'")
	}

	err := a.Print(s, func(w io.Writer) {
		cli.Fprintf(w, "Logged in to %s for %s.\n\n", s.Provider, strings.Join(s.Zones, ", "))
		switch {
		case !s.Checked:
			fmt.Fprintln(w, "The leader has not read the zones with the current settings yet.")
			return
		case len(s.Records) == 0:
			fmt.Fprintln(w, "No name has failover: create A or AAAA records for two or more nodes under one name.")
		default:
			fmt.Fprintln(w, "NAME\tADDRESS\tNODE\tPROXIED\tTTL\tSTATUS")
		}

		for _, r := range s.Records {
			ttl := "auto"
			if r.TTL > 1 {
				ttl = fmt.Sprintf("%ds", r.TTL)
			}
			cli.Fprintf(w, "%s\t%s\t%s\t%t\t%s\t%s\n", r.Name, r.Addr, r.Node, r.Proxied, ttl, r.Status)
		}

		for _, addr := range slices.Sorted(maps.Keys(s.Assigned)) {
			cli.Fprintf(w, "note: %s is assigned to %s\n", addr, s.Assigned[addr])
		}

		if len(s.Unlisted) > 0 {
			cli.Fprintf(w, "note: no managed record points to %s; for a node behind NAT, run 'orchctl dns address NODE IP'\n", strings.Join(s.Unlisted, ", "))
		}
	})

	if s.Problem != "" {
		return errors.New("the leader cannot update the records, and keeps trying: " + s.Problem)
	}

	return err
}

func (a Commands) dnsAddressCommand() *cobra.Command {
	return &cobra.Command{
		Use: "address NODE [IP…]", Short: "Set the public addresses of a node behind NAT, or clear them", Args: cobra.MinimumNArgs(1),
		Example: "  orchctl dns address n1 203.0.113.7",
		RunE: a.RunWithClient(func(ctx context.Context, c *api.Client, args []string) error {
			node, addrs := args[0], args[1:]
			unchanged, err := c.RunChange(ctx, func(ctx context.Context) error {
				return c.AssignAddresses(ctx, node, addrs)
			})
			if err != nil {
				return err
			}
			return a.PrintState(unchanged, map[string]any{"node": node, "addresses": addrs},
				"assigned to %s: %s", node, cmp.Or(strings.Join(addrs, ", "), "no addresses"))
		}),
	}
}

func (a Commands) dnsLogoutCommand() *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use: "logout", Short: "Remove the token, and leave the records as they are", Args: cobra.NoArgs, Example: "  orchctl dns logout",
		RunE: a.RunWithClient(func(ctx context.Context, c *api.Client, _ []string) error {
			unchanged, err := c.RunChange(ctx, func(ctx context.Context) error { return c.DNSLogout(ctx, force) })
			if err != nil {
				return err
			}
			return a.PrintState(unchanged, api.DNSStatus{}, "the cluster has no DNS login now; records are not updated, and wildcard certificates are not renewed")
		}),
	}
	cmd.Flags().BoolVar(&force, "force", false, "Log out even if withdrawn records are then never restored")
	return cmd
}

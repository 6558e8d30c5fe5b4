package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/agent/atomicfile"
	"orch/agent/pki"
	"orch/fsm"
)

func (a *app) grantCommand() *cobra.Command {
	var role, out string
	var ttl time.Duration
	cmd := &cobra.Command{
		Use: "grant NAME --role read|deploy|admin", Short: "Grant a user remote access by creating a login bundle",
		Args: cobra.ExactArgs(1),
		Long: `Grant a user remote access by creating a bundle for 'orchctl login'.

The read role can view the cluster. The deploy role can also change services. The admin role
can also change nodes, keys and grants. A new grant for the same name invalidates the previous
bundle. The bundle contains a private key, so treat it like a password.`,
		Example: "  orchctl grant bob --role read\n  orchctl grant ci --role deploy --ttl 720h --out ci.bundle",
		RunE: func(cmd *cobra.Command, args []string) error {
			if out == "" {
				out = args[0] + ".bundle"
			}
			if _, err := os.Lstat(out); err == nil && out != "-" {
				return fmt.Errorf("--out %q: the file already exists: move it, or choose another name", out)
			}
			key, err := pki.NewKey()
			if err != nil {
				return err
			}
			request, err := pki.NewCSR(key)
			if err != nil {
				return err
			}
			return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
				g, err := c.Grant(ctx, api.GrantRequest{Name: args[0], Role: fsm.Role(role), Request: request, TTLMS: ttl.Milliseconds()})
				if err != nil {
					return err
				}
				b := bundle{Version: bundleVersion, ClusterID: g.ClusterID, Name: g.Name, Role: g.Role, Addrs: g.Addrs,
					Certificate: g.Certificate, Authorities: g.Authorities, Until: g.Until}
				if b.Key, err = pki.EncodeKey(key); err != nil {
					return err
				}
				content, err := json.MarshalIndent(b, "", "  ")
				if err != nil {
					return err
				}
				if out == "-" {
					_, err := a.Stdout.Write(append(content, '\n'))
					return err
				}
				if err := atomicfile.WriteFile(out, append(content, '\n')); err != nil {
					return fmt.Errorf("--out %q: %w", out, err)
				}
				return a.PrintResult(map[string]string{"name": g.Name, "role": string(g.Role), "file": out},
					"Granted %s the role %s until %s. The bundle is in %s: give it to %s, who logs in with 'orchctl login %s'.",
					g.Name, g.Role, g.Until.Local().Format(time.DateTime), out, g.Name, filepath.Base(out))
			})
		},
	}
	cmd.Flags().StringVar(&role, "role", "", "Role to grant: read, deploy or admin")
	cmd.Flags().StringVar(&out, "out", "", "File to write, or - for stdout (default NAME.bundle)")
	cmd.Flags().DurationVar(&ttl, "ttl", 90*24*time.Hour, "How long the grant is valid (at most 8784h)")
	cmd.MarkFlagRequired("role")
	cmd.RegisterFlagCompletionFunc("role", completeRoles)
	return cmd
}

package access

import (
	"cmp"
	"context"
	"crypto/ecdsa"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/agent/cluster/pki"
	"orch/agent/lib/disk"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/connection"
	"orch/fsm"
	"orch/fsm/appspec"
)

// grantOptions are the flags of grant.
type grantOptions struct {
	role, out            string
	ttl                  time.Duration
	line                 bool
	projects, previewsOf []string
}

// Grant returns 'orchctl grant'.
func (a Commands) Grant() *cobra.Command {
	var o grantOptions
	cmd := &cobra.Command{
		Use: "grant NAME --role read|deploy|admin", Short: "Grant a user remote access by creating a login bundle",
		Args: cobra.ExactArgs(1),
		Long: `Grant a user remote access by creating a bundle for 'orchctl login'.

The read role can view the cluster. The deploy role can also change services. The admin role
can also change nodes, keys and grants. A new grant for the same name invalidates the previous
bundle. The bundle contains a private key, so treat it like a password.

With --project, the user sees and changes only those isolated projects. The admin role then adds
only removing, importing and restoring their volumes. That includes their previews; --previews-of
gives only the previews.

With --line, the bundle is printed as one line, for the variable $ORCH_BUNDLE.`,
		Example: "  orchctl grant bob --role read\n  orchctl grant ci --role deploy --project shop-staging --ttl 720h --out ci.bundle\n" +
			"  orchctl grant ci-pr --role deploy --previews-of shop-staging --line | gh secret set ORCH_BUNDLE",
		RunE: func(cmd *cobra.Command, args []string) error { return a.grant(cmd, args[0], o) },
	}

	cmd.Flags().StringVar(&o.role, "role", "", "Role to grant: read, deploy or admin")
	cmd.Flags().StringArrayVarP(&o.projects, "project", "p", nil, "Limit the user to this isolated project (repeatable)")
	cmd.Flags().StringVar(&o.out, "out", "", "File to write, or - for stdout (default NAME.bundle)")
	cmd.Flags().DurationVar(&o.ttl, "ttl", 90*24*time.Hour, "How long the grant is valid (at most 366d)")
	cmd.Flags().StringArrayVar(&o.previewsOf, "previews-of", nil, "Limit the user to the previews of this project (repeatable)")
	cmd.Flags().BoolVar(&o.line, "line", false, "Print the bundle as one line for $ORCH_BUNDLE, and write no file")
	cmd.MarkFlagsMutuallyExclusive("line", "out")
	cmd.MarkFlagRequired("role")
	cmd.RegisterFlagCompletionFunc("role", cli.CompleteRoles)
	return cmd
}

func (a Commands) grant(cmd *cobra.Command, name string, o grantOptions) error {
	if project, _ := a.ExplicitProject(); project != "" && len(o.projects)+len(o.previewsOf) == 0 {
		return fmt.Errorf("this would grant the whole cluster, although project %s is selected: add --project %[1]s, or unset $%s", project, cli.ProjectVariable)
	}

	for _, project := range slices.Concat(o.projects, o.previewsOf) { // an unset variable must not grant the whole cluster
		if err := fsm.ValidateProject(project, fsm.ProjectSettings{}); err != nil {
			return err
		}
	}

	for _, project := range o.previewsOf {
		o.projects = append(o.projects, appspec.PreviewsPrefix+project)
	}

	out, scope := cmp.Or(o.out, name+".bundle"), fsm.NewUserScope(o.projects...)
	if _, err := os.Lstat(out); err == nil && out != "-" && !o.line {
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
		g, err := c.Grant(ctx, api.GrantRequest{Name: name, Role: fsm.Role(o.role), Request: request, TTLMS: o.ttl.Milliseconds(), Projects: scope})
		if err != nil {
			return err
		}

		content, err := a.encodeBundle(g, key, o.line)
		if err != nil {
			return err
		}

		if scope != "" && g.Role != fsm.RoleRead {
			a.warnOfUnlistedHosts(ctx, c, g.Name, scope)
		}

		if out == "-" || o.line {
			_, err := a.Stdout.Write(append(content, '\n'))
			return err
		}
		if err := disk.WriteAtomically(out, append(content, '\n')); err != nil {
			return fmt.Errorf("--out %q: %w", out, err)
		}

		result, role := map[string]any{"name": g.Name, "role": g.Role, "file": out}, string(g.Role)
		if scope != "" {
			result["projects"], role = scope, role+" in "+scope.String()
		}

		return a.PrintResult(result, "Granted %s the role %s until %s. The bundle is in %s: give it to %s, who logs in with 'orchctl login %s'.",
			g.Name, role, g.Until.Local().Format(time.DateTime), out, g.Name, filepath.Base(out))
	})
}

// warnOfUnlistedHosts warns if a scoped user could not deploy the services that already run. It ignores
// errors, because the grant has succeeded and a refused apply gives the same advice.
func (a Commands) warnOfUnlistedHosts(ctx context.Context, c *api.Client, user string, scope fsm.UserScope) {
	projects, _ := c.Projects(ctx)
	status, _ := c.Status(ctx)
	for _, p := range projects {
		var hosts []string
		for _, sv := range status.Services {
			if scope.Has(p.Name) && slices.ContainsFunc(p.Services, func(own api.ProjectService) bool { return own.Name == sv.Name }) {
				hosts = append(hosts, sv.Hosts...)
			}
		}
		if command := p.AllowHostsCommand(p.Name, hosts); command != "" {
			fmt.Fprintf(a.Stderr, "Warning: %s cannot deploy project %s until you allow its hosts: %s\n", user, p.Name, command)
		}
	}
}

// encodeBundle returns the file or the line, and warns if its public addresses may not be enough.
func (a Commands) encodeBundle(g api.Granted, key *ecdsa.PrivateKey, line bool) (content []byte, err error) {
	b := connection.Bundle{Version: connection.BundleVersion, ClusterID: g.ClusterID, Name: g.Name, Role: g.Role,
		Addrs: g.Addrs, Certificate: g.Certificate, Authorities: g.Authorities, Until: g.Until}
	if b.Key, err = pki.EncodeKey(key); err != nil {
		return nil, err
	}

	if g.Public != nil {
		b.PublicAddrs = g.Public.Addrs
		for _, warning := range publicAPIWarnings(*g.Public) {
			fmt.Fprintln(a.Stderr, "Warning:", warning)
		}
	} else if line {
		fmt.Fprintln(a.Stderr, "Note: this bundle needs the nodes' API port. For port 443, run 'orchctl api public on', and then grant it again.")
	}

	if !line {
		return json.MarshalIndent(b, "", "  ")
	}

	content, err = json.Marshal(b)
	return base64.StdEncoding.AppendEncode(nil, content), err
}

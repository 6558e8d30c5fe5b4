// Package cert implements 'orchctl cert', which manages the TLS certificates of the services'
// hosts. The cluster's own certificate authority is in package access.
package cert

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
)

// Commands creates the commands of this package.
type Commands struct{ *cli.Session }

// Cert returns 'orchctl cert'.
func (a Commands) Cert() *cobra.Command {
	cmd := &cobra.Command{
		Use: "cert", Short: "Manage TLS certificates (ACME or your own)",
		Long: `Manage TLS certificates (ACME or your own).

Run 'orchctl cert auto letsencrypt' once to get a certificate for every name in the 'hosts'
of a service. Certificates are renewed automatically and served by every node, and HTTP
requests are redirected to HTTPS.`,
	}
	cmd.AddCommand(a.certAutoCommand(), a.certListCommand(), a.certPutCommand(), a.certOrderCommand(), a.certRemoveCommand())
	return cmd
}

func (a Commands) certAutoCommand() *cobra.Command {
	var mail, ca, eabKeyID, eabKeyFile string
	var agree bool
	cmd := &cobra.Command{
		Use: "auto SERVER", Short: "Issue and renew certificates automatically with ACME",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 1 {
				return errors.New("expected an ACME server: run 'orchctl cert auto letsencrypt', or pass the directory URL of another server")
			}
			return nil
		},
		Long: `Issue and renew certificates automatically with ACME.

SERVER is letsencrypt, letsencrypt-staging (for testing), or the directory URL of another
ACME server. The host names must resolve to the cluster's nodes, and port 80 must be publicly
reachable for the server's challenges. Pass 'off' as SERVER to disable ACME.

Some CAs, such as ZeroSSL and Google, require external account binding. Pass their key ID with
--eab-kid and their HMAC key in a file. The key is used once to register, and is not stored.`,
		Example: "  orchctl cert auto letsencrypt\n  orchctl cert auto https://ca.internal/acme/directory --ca root.pem --agree\n  orchctl cert auto off",
		RunE: func(cmd *cobra.Command, args []string) error {
			account := api.ACMEAccount{Server: args[0], Mail: mail, Agree: agree, EABKeyID: eabKeyID}
			var err error
			if account.EABHMACKey, err = readEABKey(eabKeyFile, cmd.InOrStdin()); err != nil {
				return err
			}

			if ca != "" {
				if account.Roots, err = readCertFile(ca); err != nil {
					return fmt.Errorf("--ca: %w", err)
				}
			}

			return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
				if args[0] == "off" {
					unchanged, err := c.RunChange(ctx, c.DisableACME)
					if err != nil {
						return err
					}
					return a.PrintState(unchanged, map[string]string{"acme": "off"},
						"ACME is disabled; existing certificates stay valid until they expire")
				}

				var i api.ACMEInfo
				var unchanged bool
				set := func() (err error) {
					unchanged, err = c.RunChange(ctx, func(ctx context.Context) (err error) {
						i, err = c.SetACME(ctx, account)
						return err
					})
					return err
				}

				err := set()
				if err == nil && !agree {
					if _, file := cmd.InOrStdin().(*os.File); file && !cli.StdinIsTerminal(cmd) && i.Terms != "" {
						return fmt.Errorf("nothing was done: pass --agree to accept the server's terms of service, %s", i.Terms)
					}
					if err := a.Confirm(cmd, i.Terms == "", fmt.Sprintf("Do you agree to the server's terms of service, %s?", i.Terms)); err != nil {
						return err
					}
					account.Agree = true
					err = set()
				}
				if err != nil {
					return err
				}

				return a.PrintState(unchanged, i, "%s will issue a certificate for every host of a service; see 'orchctl cert list'", i.Directory)
			})
		},
	}

	cmd.Flags().StringVar(&mail, "mail", "", "Contact email address for the ACME account")
	cmd.Flags().StringVar(&ca, "ca", "", "File with the CA certificate of a private ACME server")
	cmd.Flags().StringVar(&eabKeyID, "eab-kid", "", "Key ID for external account binding")
	cmd.Flags().StringVar(&eabKeyFile, "eab-key-file", "", "File with the HMAC key for external account binding (- for stdin)")
	cmd.Flags().BoolVar(&agree, "agree", false, "Accept the server's terms of service without prompting")
	return cmd
}

// readEABKey reads the HMAC key. No flag takes the key itself, because other users can read the
// arguments of a process.
func readEABKey(file string, stdin io.Reader) (string, error) {
	var key []byte
	var err error
	switch file {
	case "":
		return "", nil
	case "-":
		key, err = io.ReadAll(io.LimitReader(stdin, maxCertFileSize))
	default:
		key, err = readCertFile(file)
	}
	if path := (*os.PathError)(nil); errors.As(err, &path) {
		err = path.Err // omit the file name, in case the user passed the key itself
	}
	if err == nil && strings.TrimSpace(string(key)) == "" {
		err = errors.New("the file is empty")
	}
	if err != nil {
		return "", fmt.Errorf("--eab-key-file: %w; expected a file that contains the HMAC key", err)
	}

	return string(key), nil
}

// describeOverrides lists the hosts for which another uploaded certificate is served. It is empty
// if there are none.
func describeOverrides(i api.CertificateInfo) string {
	kind := "certificate"
	if !i.Uploaded {
		kind = "uploaded certificate"
	}

	var parts []string
	for _, o := range i.Overridden {
		parts = append(parts, fmt.Sprintf("%s gets the %s for %s", o.Name, kind, strings.Join(o.By, ", ")))
	}
	return strings.Join(parts, "; ")
}

// describeUnconfirmed names the nodes that have not reported what they serve. It is empty if there are none.
func describeUnconfirmed(nodes []string) string {
	if len(nodes) == 0 {
		return ""
	}
	return "not confirmed by " + strings.Join(nodes, ", ") + " (unreachable, behind, or of an older release)"
}

// describeUpload says where an uploaded certificate is served.
func describeUpload(i api.CertificateInfo) string {
	subject := fmt.Sprintf("the certificate for %s", strings.Join(i.Names, ", "))
	if len(i.Unserved) > 0 || len(i.Unconfirmed) > 0 {
		stored := fmt.Sprintf("stored %s, which expires at %s", subject, cli.FormatTime(i.Until))
		return joinClauses(stored, i.Reason, describeUnconfirmed(i.Unconfirmed), describeOverrides(i))
	}

	served := fmt.Sprintf("every node serves %s until %s", subject, cli.FormatTime(i.Until))
	if len(i.Overridden) > 0 {
		return served + ", except that " + describeOverrides(i)
	}
	return served
}

func joinClauses(clauses ...string) string {
	return strings.Join(slices.DeleteFunc(clauses, func(c string) bool { return c == "" }), "; ")
}

func (a Commands) certListCommand() *cobra.Command {
	return &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Short: "List certificates, their expiry, and hosts without one", Args: cobra.NoArgs,
		Example: "  orchctl cert list",
		RunE:    cli.Show(a.Session, (*api.Client).Certificates, certTable),
	}
}

func certTable(w io.Writer, list api.CertificateList) {
	switch {
	case len(list.Certificates) == 0 && list.ACME == nil:
		fmt.Fprintln(w, "No certificates.")
	case len(list.Certificates) == 0:
		fmt.Fprintln(w, "No certificates yet: each host of a service gets one, and 'orchctl cert order NAME' orders one for any other name.")
	default:
		fmt.Fprintln(w, "NAMES\tSTATE\tISSUER\tEXPIRES\tNEXT ORDER\tREASON")
	}

	for _, i := range list.Certificates {
		state := i.State
		if state == "ended" { // the API's value for an expired certificate
			state = "expired"
		}
		if i.Uploaded {
			state += " (uploaded)"
		}
		cli.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\n",
			strings.Join(i.Names, ", "), state, cli.OrDash(i.Issuer), cli.FormatTime(i.Until), cli.FormatTime(i.Next),
			joinClauses(i.Reason, describeOverrides(i)))
	}

	if len(list.Unconfirmed) > 0 {
		cli.Fprintf(w, "\nThis list is %s.\n", describeUnconfirmed(list.Unconfirmed))
	}

	switch {
	case list.ACME == nil:
		fmt.Fprintln(w, "\nACME is disabled: run 'orchctl cert auto letsencrypt' to issue certificates automatically.")
	default:
		cli.Fprintf(w, "\nACME server: %s\n", list.ACME.Directory)
	}
}

func (a Commands) certPutCommand() *cobra.Command {
	return &cobra.Command{
		Use: "put CERT.pem KEY.pem", Short: "Upload a TLS certificate and key",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 || len(args) > 4 {
				return errors.New("expected the certificate and key files: 'orchctl cert put CERT.pem KEY.pem'")
			}
			return nil
		},
		Long: `Upload a TLS certificate and key, to be served by every node.

The certificate is served for the names that it lists, and takes precedence over ACME
certificates. Files may be PEM or DER, in any order. The certificate, chain and key may be
in one file or in separate files. The key is stored encrypted. Include the intermediate
certificates, as in fullchain.pem: clients reject a certificate without them.

If several uploaded certificates list a name, the latest one is served. A wildcard does not
replace a certificate that lists the name itself.`,
		Example: "  orchctl cert put fullchain.pem privkey.pem",
		RunE: func(cmd *cobra.Command, args []string) error {
			var files [][]byte
			for _, name := range args {
				b, err := readCertFile(name)
				if err != nil {
					return err
				}
				files = append(files, b)
			}

			return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
				i, err := c.PutCertificate(ctx, files...)
				if err != nil {
					return err
				}

				if i.Warning != "" {
					cli.Fprintf(a.Stderr, "warning: %s\n", i.Warning)
				}
				return a.PrintResult(i, "%s", describeUpload(i))
			})
		},
	}
}

func (a Commands) certOrderCommand() *cobra.Command {
	return &cobra.Command{
		Use: "order NAME", Short: "Order a certificate with a new key now, even for a name that no service uses", Args: cobra.ExactArgs(1),
		Example: "  orchctl cert order www.example.com",
		RunE: a.RunWithClient(func(ctx context.Context, c *api.Client, args []string) error {
			if err := c.OrderCertificate(ctx, args[0]); err != nil {
				return err
			}
			return a.PrintResult(map[string]string{"ordered": args[0]},
				"certificate ordered; run 'orchctl cert list' to see the result")
		}),
	}
}

func (a Commands) certRemoveCommand() *cobra.Command {
	return &cobra.Command{
		Use: "rm NAME…", Short: "Remove the certificate and key for a name", Args: cobra.MinimumNArgs(1),
		Example: "  orchctl cert rm shop.example.com",
		RunE: a.RunWithClient(func(ctx context.Context, c *api.Client, args []string) error {
			i, err := c.RemoveCertificate(ctx, args...)
			if err != nil {
				return err
			}
			return a.PrintResult(i, "removed the certificate for %s", strings.Join(i.Names, ", "))
		}),
	}
}

// maxCertFileSize is an upper bound on a certificate with its chain and key, in bytes.
const maxCertFileSize = 256 << 10

// readCertFile reads a file of certificates or keys.
func readCertFile(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxCertFileSize+1))
	if err == nil && len(b) > maxCertFileSize {
		err = errors.New(name + " is too large for a certificate: expected files such as CERT.pem and KEY.pem")
	}
	return b, err
}

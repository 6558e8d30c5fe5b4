package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
)

func (a *app) certCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "cert", Short: "Certificates for HTTPS: made by themselves, or your own",
		Long: `Certificates for HTTPS: made by themselves, or your own.

'orchctl cert auto letsencrypt', once, and every name under 'hosts' of a service has one from
then on: it is renewed in time, shown by every node, and who comes by http is sent to https.`,
	}
	cmd.AddCommand(a.certAutoCommand(), a.certListCommand(), a.certPutCommand(), a.certOrderCommand(), a.certRemoveCommand())
	return cmd
}

func (a *app) certAutoCommand() *cobra.Command {
	var mail, ca, eabKeyID, eabKeyFile string
	var agree bool
	cmd := &cobra.Command{
		Use: "auto SERVER", Short: "Have an ACME server make a certificate for each name, and renew it",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 1 {
				return errors.New("name the server: 'orchctl cert auto letsencrypt', or the URL of another one's directory")
			}
			return nil
		},
		Long: `Have an ACME server make a certificate for each name, and renew it.

SERVER is letsencrypt, or letsencrypt-staging to try it, or the URL of another one's directory.
The names have to lead to these nodes, and port 80 has to be open to all: that is where the
server asks. 'off' in place of SERVER has none be asked any more.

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
			return a.withClient(cmd, func(ctx context.Context, c *api.Client) error {
				if args[0] == "off" {
					if err := c.DropACME(ctx); err != nil {
						return err
					}
					return a.printResult(map[string]string{"acme": "off"}, "no server is asked any more; the certificates that there are hold until their end")
				}
				i, err := c.SetACME(ctx, account)
				if err == nil && !agree {
					if _, file := cmd.InOrStdin().(*os.File); file && !stdinIsTerminal(cmd) && i.Terms != "" {
						return fmt.Errorf("nothing was done: give --agree if you agree to the terms of the server, %s", i.Terms)
					}
					if err := a.confirm(cmd, i.Terms == "", fmt.Sprintf("Do you agree to the terms of the server, %s?", i.Terms)); err != nil {
						return err
					}
					account.Agree = true
					i, err = c.SetACME(ctx, account)
				}
				if err != nil {
					return err
				}
				return a.printResult(i, "%s makes a certificate for each name in the hosts of a service; 'orchctl cert list' shows them", i.Directory)
			})
		},
	}
	cmd.Flags().StringVar(&mail, "mail", "", "address at which the server reaches you")
	cmd.Flags().StringVar(&ca, "ca", "", "file with the CA of a server that is not known to everybody")
	cmd.Flags().StringVar(&eabKeyID, "eab-kid", "", "key ID for external account binding")
	cmd.Flags().StringVar(&eabKeyFile, "eab-key-file", "", "file with the HMAC key for external account binding; - reads standard input")
	cmd.Flags().BoolVar(&agree, "agree", false, "agree to the server's terms without being asked")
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
		err = path.Err // without the name, which may be the key, given by mistake
	}
	if err == nil && strings.TrimSpace(string(key)) == "" {
		err = errors.New("it is empty")
	}
	if err != nil {
		return "", fmt.Errorf("--eab-key-file: %w; expected a file that contains the HMAC key", err)
	}
	return string(key), nil
}

// describeOverrides names the hosts that get another own certificate; empty if there are none.
func describeOverrides(i api.CertificateInfo) string {
	var parts []string
	for _, o := range i.Overridden {
		parts = append(parts, fmt.Sprintf("%s gets the certificate for %s", o.Name, strings.Join(o.By, ", ")))
	}
	return strings.Join(parts, "; ")
}

func (a *app) certListCommand() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "The certificates, until when they hold, and the names that have none", Args: cobra.NoArgs, Example: "  orchctl cert list",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.withClient(cmd, func(ctx context.Context, c *api.Client) error {
				list, err := c.Certificates(ctx)
				if err != nil {
					return err
				}
				return a.print(list, func(w io.Writer) { certTable(w, list) })
			})
		},
	}
}

func certTable(w io.Writer, list api.CertificateList) {
	if len(list.Certificates) == 0 {
		fmt.Fprintln(w, "there is none yet: a service gets one for each name under its hosts, 'orchctl cert order NAME' has one made for another")
	} else {
		fmt.Fprintln(w, "NAMES\tSTATE\tISSUER\tUNTIL\tNEXT ORDER\tWHY")
	}
	for _, i := range list.Certificates {
		state := i.State
		if i.Own {
			state += ", your own"
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\n", strings.Join(i.Names, ", "), state, orDash(i.Issuer), formatTime(i.Until), formatTime(i.Next), cmp.Or(i.Reason, describeOverrides(i)))
	}
	switch {
	case list.ACME == nil:
		fmt.Fprintln(w, "\nNo ACME server is asked: 'orchctl cert auto letsencrypt' has one make them.")
	default:
		fmt.Fprintf(w, "\nMade by %s\n", list.ACME.Directory)
	}
}

func orDash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}

func formatTime(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.Local().Format(time.DateTime)
}

func (a *app) certPutCommand() *cobra.Command {
	return &cobra.Command{
		Use: "put CERT.pem KEY.pem", Short: "Have every node show a certificate of your own",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 || len(args) > 4 {
				return errors.New("name the files: 'orchctl cert put CERT.pem KEY.pem'")
			}
			return nil
		},
		Long: `Have every node show a certificate of your own.

It holds for the names in it, and goes before one that a server has made. The files are PEM or
DER, in any order; one file with both will do, and so will the chain in a file of its own. The
key is kept sealed. If several of your certificates list a name, the one that was put last is
served. A wildcard does not replace a certificate that lists the name itself.`,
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
			return a.withClient(cmd, func(ctx context.Context, c *api.Client) error {
				i, err := c.PutCertificate(ctx, files...)
				if err != nil {
					return err
				}
				except := ""
				if len(i.Overridden) > 0 {
					except = ", except that " + describeOverrides(i)
				}
				return a.printResult(i, "every node shows it for %s, until %s%s", strings.Join(i.Names, ", "), formatTime(i.Until), except)
			})
		},
	}
}

func (a *app) certOrderCommand() *cobra.Command {
	return &cobra.Command{
		Use: "order NAME", Short: "Have one made for a name at once, with a new key; also for a name that no service has", Args: cobra.ExactArgs(1), Example: "  orchctl cert order www.example.com",
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withClient(cmd, func(ctx context.Context, c *api.Client) error {
				if err := c.OrderCertificate(ctx, args[0]); err != nil {
					return err
				}
				return a.printResult(map[string]string{"ordered": args[0]}, "it is ordered; 'orchctl cert list' shows what comes of it")
			})
		},
	}
}

func (a *app) certRemoveCommand() *cobra.Command {
	return &cobra.Command{
		Use: "rm NAME…", Short: "Forget the certificate for a name, with its key", Args: cobra.MinimumNArgs(1), Example: "  orchctl cert rm shop.example.com",
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withClient(cmd, func(ctx context.Context, c *api.Client) error {
				i, err := c.RemoveCertificate(ctx, args...)
				if err != nil {
					return err
				}
				return a.printResult(i, "the certificate for %s is forgotten", strings.Join(i.Names, ", "))
			})
		},
	}
}

// maxCertFileSize is more than a certificate, its chain and a key take, in bytes.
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
		err = errors.New(name + " is too large for a certificate: name the files CERT.pem and KEY.pem")
	}
	return b, err
}

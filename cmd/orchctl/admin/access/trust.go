package access

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
)

// DescribeUnconfirmed lists the nodes that may still accept a revoked user or node.
func DescribeUnconfirmed(o api.RevocationResult) (text string) {
	for _, id := range o.Unconfirmed {
		text += fmt.Sprintf("\nnode %s did not confirm within 1 s; it will enforce the revocation as soon as it receives it", id)
	}
	return text
}

// Trust returns 'orchctl trust'.
func (a Commands) Trust() *cobra.Command {
	return &cobra.Command{
		Use: "trust", Short: "Show the CA, certificates, join token and users", Args: cobra.NoArgs, Example: "  orchctl trust",
		RunE: cli.Show(a.Session, (*api.Client).Trust, trustTable),
	}
}

func trustTable(w io.Writer, t api.Trust) {
	cli.Fprintf(w, "Certificate\tnode %s, expires at %s; renews automatically at %s\n",
		t.Node.Node, cli.FormatTime(t.Node.Until), cli.FormatTime(t.Node.Renew))

	for _, a := range t.Authorities {
		role := "trusted only"
		if a.Signs {
			role = "signing"
		}
		cli.Fprintf(w, "CA\t%.12s (%s), expires at %s\n", a.Digest, role, cli.FormatTime(a.Until))
	}

	for i, g := range t.Gossip {
		role := "decryption only"
		if i == 0 {
			role = "primary"
		}
		cli.Fprintf(w, "Gossip key\t%.8s (%s), since %s\n", g.ID, role, cli.FormatTime(g.Since))
	}

	if problem := tokenProblem(t.Token.Uses, t.Token.Expires); problem != "" {
		cli.Fprintf(w, "Join token\tno longer valid: %s\n", problem)
	} else {
		cli.Fprintf(w, "Join token\tadmits %s until %s\n", cli.Plural(t.Token.Uses, "node"), cli.FormatTime(t.Token.Expires))
	}

	if t.Pending != "" {
		cli.Fprintf(w, "Pending\t%s\n", t.Pending)
	}

	if len(t.Users) > 0 {
		fmt.Fprintln(w, "\nUSER\tROLE\tEXPIRES\tGRANTED BY\tPROJECTS")
	}
	for _, p := range t.Users {
		projects := cmp.Or(strings.Join(p.Projects.Projects(), ","), "(all)")
		by := p.By
		if p.ExposedTo != "" {
			by += " (" + p.ExposedTo + " may have a copy)"
		}
		cli.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", p.Name, p.Role, cli.FormatTime(p.Until), by, projects)
	}

	if len(t.Revoked) > 0 {
		fmt.Fprintln(w, "\nREVOKED\tSINCE (UNTIL THE NEXT CA ROTATION)")
	}
	for _, r := range t.Revoked {
		cli.Fprintf(w, "node %s\t%s\n", r.Node, cli.FormatTime(r.Since))
	}
}

package selection

import (
	"cmp"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"orch/cmd/orchctl/cli"
)

// outsideName describes a name that the user may have typed in the wrong directory.
type outsideName struct {
	reason  string // why the directory's project did not decide it
	meaning string // such as "service db of project shop"
	owner   string // that project, or ""
}

func (n outsideName) refusal(obstacle string) error {
	return fmt.Errorf("%s, and %s: if you mean %s, pass -p %s", n.reason, obstacle, n.meaning, cmp.Or(n.owner, "''"))
}

// Always is the Rule.Destroys of a command whose flags make no difference.
func Always() bool { return true }

// checkTarget refuses to destroy something outside the directory's project. --yes does not allow that, because
// the user has confirmed it for the project that they believe to be in.
func (r Rule) checkTarget(t Target) error {
	if t.outside == nil || r.Destroys == nil || !r.Destroys() {
		return nil
	}
	return t.outside.refusal("this command deletes or replaces what it names")
}

// confirmOutside asks in a terminal before a change outside the directory's project. A script goes on, also one
// that was started from a terminal and would hide the question.
func (a Invocation) confirmOutside(cmd *cobra.Command, meanings []string) error {
	_, isFile := a.Stderr.(*os.File)
	isRedirected := isFile && !cli.IsTerminal(a.Stderr)
	if len(meanings) == 0 || isRedirected || !cli.StdinIsTerminal(cmd) {
		return nil
	}

	yes, _ := cmd.Flags().GetBool("yes")
	return a.Confirm(cmd, yes, "Continue with "+strings.Join(meanings, " and ")+"?")
}

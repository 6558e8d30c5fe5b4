package selection

import (
	"cmp"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
)

// outsideName describes a name that the user may have typed in the wrong directory.
type outsideName struct {
	reason  string // why the directory's project did not decide it
	meaning string // such as "service db of project shop"
	owner   string // that project, or ""
	// readOnly is set if no command may change it without -p.
	readOnly bool
}

// foreign handles a name that the directory's file lacks, and that another project has in its own file. A name with
// that project's prefix is no mistake, and does not come here.
func (p Project) foreign(kind, name string, owner api.ProjectInfo) Target {
	if p.Name == "" || p.Name == owner.Name {
		return Target{Name: name}
	}

	outside := &outsideName{
		reason:  fmt.Sprintf("project %s (%s) has no %s %s", p.Name, p.Origin, kind, name),
		meaning: fmt.Sprintf("%s %s of project %s", kind, name, owner.Name),
		owner:   owner.Name, readOnly: owner.Isolated, // scripts rely on the names of open projects
	}
	warning := fmt.Sprintf("%s; using %s (choose the project with -p)", outside.reason, outside.meaning)
	return Target{Name: name, Warning: warning, outside: outside}
}

func (n outsideName) refusal(obstacle string) error {
	return fmt.Errorf("%s, and %s: if you mean %s, pass -p %s", n.reason, obstacle, n.meaning, cmp.Or(n.owner, "''"))
}

// Always is the Rule.Destroys of a command whose flags make no difference.
func Always() bool { return true }

// checkTarget refuses to destroy something outside the directory's project. --yes does not allow that, because
// the user has confirmed it for the project that they believe to be in.
func (r Rule) checkTarget(t Target) error {
	if t.outside != nil && t.outside.readOnly && r.Changes {
		return t.outside.refusal("project " + t.outside.owner + " is isolated")
	}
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

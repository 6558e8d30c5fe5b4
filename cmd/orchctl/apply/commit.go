package apply

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"orch/cmd/orchctl/compose"
	"orch/fsm"
)

// commitHashRE captures the short form of a hash.
var commitHashRE = regexp.MustCompile(`^([0-9a-f]{7})[0-9a-f]*$`)

// readCommit returns the HEAD of the repository that has the first file, and its subject. If Git cannot say, as when
// a CI job's container does not own the checkout, it returns the commit of the job, or "".
func (a *applier) readCommit(in compose.Input) (commit, subject string) {
	if !a.recordsCommit {
		return "", ""
	}

	ctx, cancel := a.requestContext()
	defer cancel()

	git := func(args ...string) (string, error) {
		cmd := exec.CommandContext(ctx, "git", args...)
		cmd.Dir = filepath.Dir(in.Files[0].Name)
		out, err := cmd.Output()
		return strings.TrimSpace(string(out)), err
	}

	head, err := git("-c", "log.showSignature=false", "log", "-1", "--format=%h %s")
	if err != nil {
		return commitOfCI()
	}

	commit, subject, _ = strings.Cut(head, " ")

	// An untracked file reaches an image or a mounted directory like any other.
	changes, err := git("--no-optional-locks", "status", "--porcelain", "--untracked-files=normal")
	if err != nil || changes != "" {
		commit += fsm.DirtySuffix
	}

	return commit, shortenSubject(subject)
}

// commitOfCI returns the commit of a job in GitHub Actions or GitLab CI. Only the latter has the subject.
func commitOfCI() (commit, subject string) {
	match := commitHashRE.FindStringSubmatch(cmp.Or(os.Getenv("GITHUB_SHA"), os.Getenv("CI_COMMIT_SHA")))
	if match == nil {
		return "", ""
	}
	return match[1], shortenSubject(os.Getenv("CI_COMMIT_TITLE"))
}

// shortenSubject keeps a subject within the limit of the header that carries it.
func shortenSubject(subject string) string { return fmt.Sprintf("%.*s", fsm.MaxReason, subject) }

package connection

import (
	"context"
	"errors"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"orch/cmd/orchctl/cli"
)

// diagnosisTimeout is short, because the command has failed already.
const diagnosisTimeout = 5 * time.Second

// stoppedScript prints a line if systemd should run orchd, but does not. The line has the error with which orchd last
// exited, if the user can read the journal.
const stoppedScript = `systemctl -q is-enabled orchd || exit 0
case $(systemctl is-active orchd) in
inactive) echo orchd-stopped= ;;
activating | failed)
	echo "orchd-stopped=$(journalctl -b -u orchd -n 20 -o cat | sed -n 's/^orchd: //p' | tail -n 1 | cut -c -500)" ;;
esac
`

// whyStopped explains why the installed orchd does not run on the machine on which a command starts a shell. It
// returns "" if orchd runs, or if the machine does not tell.
func whyStopped(ctx context.Context, shell ...string) string {
	ctx, cancel := context.WithTimeout(ctx, diagnosisTimeout)
	defer cancel()

	cmd := exec.CommandContext(ctx, shell[0], shell[1:]...)
	cmd.Stdin = strings.NewReader(stoppedScript)
	cmd.WaitDelay = time.Second // a jump host's ssh may keep the pipes open
	out, _ := cmd.Output()      // a failure prints no result

	_, exitError, stopped := strings.Cut(strings.TrimSpace(string(out)), "orchd-stopped=")
	if !stopped {
		return ""
	}
	if exitError == "" {
		return "see why with 'sudo journalctl -u orchd', and start it with 'sudo systemctl start orchd'"
	}

	return string(cli.Sprintf("it exited with: %s", exitError))
}

// unreachableAdvice suggests new addresses only if no machine is found at the old ones.
func (b *Bundle) unreachableAdvice(ctx context.Context, err error) string {
	if errors.Is(err, syscall.ECONNREFUSED) {
		return "The machine responds, but orchd does not listen there: see why with 'sudo journalctl -u orchd' on it."
	}
	if len(b.SSH) == 0 {
		return b.movedAdvice()
	}

	target := b.SSH[b.Addrs[0]].Target // the node that responded last
	cause := whyStopped(ctx, "ssh", "-T", "-o", "BatchMode=yes", "-o", "ClearAllForwardings=yes",
		"-o", "RemoteCommand=none", "--", target, "sh")
	if cause == "" {
		return b.movedAdvice()
	}

	return "orchd is not running on " + target + ": " + cause
}

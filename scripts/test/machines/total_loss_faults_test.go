package machines_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
)

// restorePhase is the steps of a restore whose lines of progress have one prefix.
type restorePhase struct {
	prefix string
	// victims are the programs that are still to be killed, each in another step.
	victims []string
}

// killableRestore kills orchctl when its standard input ends, which is faster than another docker exec.
const killableRestore = restoreCommand + ` 2>&1 </dev/null &
pid=$!
exec 3<&0
{ cat <&3; kill -KILL $pid; } >/dev/null 2>&1 &
wait $pid`

// slowCommits delays the writes to a node's Raft log. A step that only commits would otherwise end before the kill.
const slowCommits = `systemctl start orchd; rm -f /run/delayed
systemd-run -q --collect -u slow-commits -p KillSignal=KILL strace -qq -f -o /run/delayed -e signal=none -e trace=fdatasync \
  -e inject=fdatasync:delay_enter=100ms -p $(systemctl show -P MainPID orchd)`

// killRestic waits for a restic of orchd or its restore helper that runs the command $command, and kills it.
const killRestic = `while [ $SECONDS -lt 120 ]; do
  parents=$(systemctl show -P MainPID orchd 'orchd-restore@*' | grep '^[1-9]' | paste -sd,)
  if pid=$(pgrep -o -P $parents -f "^\S*restic .*\b$command\b") && kill -KILL $pid; then echo killed $pid; exit; fi
  sleep 0.05
done`

// interruptRestore repeats the restore until it has been killed in each phase. No attempt may end the
// restore, or change the repository's files.
func (s *lossScenario) interruptRestore(files []string) {
	phases := []*restorePhase{
		{"restoring the projects", []string{"orchctl"}},
		{"restoring service ", []string{"restic", "orchd"}},
		{"restoring service shop-web", []string{"orchctl"}},
		{"restoring volume ", []string{"restic", "orchd"}}, // both steps go on without orchctl, so they may never be repeated
		{"restoring the settings", []string{"orchctl"}},
		{"starting service ", []string{"orchctl"}},
		{"restoring image ", []string{"orchctl"}},
	}
	for len(phases[len(phases)-1].victims) > 0 {
		s.eventually(newHosts[0], "orchctl node ls")
		s.run(newHosts[0], slowCommits)
		killed, err := s.attemptRestore(phases)
		s.run(newHosts[0], "if systemctl -q is-active slow-commits; then systemctl stop slow-commits; fi") // it ends with orchd
		if !killed || err == nil {
			s.t.Errorf("an attempt was killed: %v, and failed with: %v; want both", killed, err)
			break
		}
		now := s.repositoryFiles()
		if !slices.Equal(now, files) {
			s.t.Errorf("the repository has changed before the restore has ended; new or changed: %q",
				slices.DeleteFunc(slices.Clone(now), func(file string) bool { return slices.Contains(files, file) }))
		}
		files = now
	}
	for _, phase := range phases {
		if len(phase.victims) > 0 {
			s.t.Errorf("%v were not killed while %s", phase.victims, phase.prefix)
		}
	}
}

// attemptRestore runs the restore, and kills the next victim of each step. Only the loss of restic lets it go on.
func (s *lossScenario) attemptRestore(phases []*restorePhase) (killed bool, err error) {
	ctx, cancel := context.WithTimeout(s.ctx, commandTimeout)
	defer cancel()
	cmd := s.command(ctx, "client", killableRestore)
	input, err := cmd.StdinPipe()
	s.must(err)
	output, err := cmd.StdoutPipe()
	s.must(err)
	s.must(cmd.Start())
	for lines, ended := bufio.NewScanner(output), false; lines.Scan(); {
		s.logProgress("| " + lines.Text())
		if strings.HasPrefix(lines.Text(), "The restore has ended") { // it exits with 1 even then, for the database
			s.t.Error("an attempt has ended the restore, want that it is interrupted")
		}
		i := slices.IndexFunc(phases, func(p *restorePhase) bool { return strings.HasPrefix(lines.Text(), p.prefix) && len(p.victims) > 0 })
		if i < 0 || ended {
			continue
		}
		victim := phases[i].victims[0]
		s.kill(victim, lines.Text(), input)
		s.logProgress(fmt.Sprintf("killed %s while %s", victim, lines.Text()))
		phases[i].victims, killed, ended = phases[i].victims[1:], true, victim != "restic"
	}
	return killed, cmd.Wait()
}

// kill kills a program that takes part in a step. The first of the new machines serves the restore.
func (s *lossScenario) kill(victim, step string, orchctlInput io.Closer) {
	switch _, node, ofVolume := strings.Cut(step, " on "); {
	case victim == "orchctl":
		s.must(orchctlInput.Close())
	case victim == "orchd":
		s.run(newHosts[0], "kill -KILL $(systemctl show -P MainPID orchd)")
	case ofVolume:
		s.run(node, "command=restore; "+killRestic, "killed")
	default:
		s.run(newHosts[0], "command=dump; "+killRestic, "killed")
	}
}

// repositoryFiles includes the times of the directories, which show even a lock that was removed again.
func (s *lossScenario) repositoryFiles() []string {
	return strings.Split(string(s.read(storageHost, "find "+repositoryDir+` -printf '%P %s %T@\n' | sort`)), "\n")
}

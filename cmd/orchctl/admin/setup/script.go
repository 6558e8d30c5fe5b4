package setup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"regexp"
	"strings"
	"time"

	"orch/cmd/orchctl/cli/ssh"
)

// quote makes s one word for a POSIX shell.
func quote(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }

// outputMarker separates a script's output from whatever the user's login scripts print.
const outputMarker = "orch-setup-output"

// scriptTimeout bounds each script. The longest one uploads and installs packages.
const scriptTimeout = 30 * time.Minute

// command prepares a bash script to run on the machine. The script travels on standard input,
// ahead of its own input, so it needs no quoting for the login shell and is in no process list.
func (m *machine) command(ctx context.Context, script string, args ...string) (*exec.Cmd, io.Reader) {
	shell := `bash -c 'read -r -d "" script && eval "$script"'`
	if m.sudo {
		shell = "sudo -n " + shell
	}
	header := "export LC_ALL=C PATH=$PATH:/usr/sbin:/sbin; echo " + outputMarker + "; echo " + outputMarker + " >&2; set --"
	for _, arg := range args {
		header += " " + quote(arg)
	}
	// All scripts share one connection, so the user authenticates once.
	cmd := ssh.Command(ctx, "-o", "ControlMaster=auto", "-o", "ControlPersist=300", "-S", m.controlPath, "--", m.target, shell)
	return cmd, strings.NewReader(header + "\n" + script + "\x00")
}

// run runs a script and returns its output, which never becomes part of the error. input may be nil.
func (m *machine) run(ctx context.Context, input io.Reader, script string, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, scriptTimeout)
	defer cancel()

	cmd, stdin := m.command(ctx, script, args...)
	if input != nil {
		stdin = io.MultiReader(stdin, input)
	}

	var stdout, stderr ssh.Output
	cmd.Stdin = stdin
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr

	err := cmd.Run()
	_, result, started := bytes.Cut(stdout.Data, []byte(outputMarker+"\n"))
	failedWithoutOutput := err != nil && len(stdout.Data) == 0
	switch {
	case started && (err == nil || errors.Is(err, exec.ErrWaitDelay)):
		return result, nil
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case started || exitCode(err) == exitSSHFailed || failedWithoutOutput:
		return nil, sshError(err, &stderr)
	}

	if user := otherUserRE.FindSubmatch(stdout.Data); user != nil {
		return nil, fmt.Errorf("the machine refuses this user: name it as %s", targetUserRE.ReplaceAllString(m.target, "${1}"+string(user[1])+"@"))
	}

	stdout.Write(stderr.Data)
	return nil, fmt.Errorf("this user cannot run commands: %s", stdout.LastLines())
}

var (
	// otherUserRE matches what cloud-init prints instead of running a command as root.
	otherUserRE  = regexp.MustCompile(`Please login as the user "(\w[\w.-]*)"`)
	targetUserRE = regexp.MustCompile(`^(ssh://)?(.*@)?`)
)

// exitSSHFailed is the exit code for failures of ssh itself.
const exitSSHFailed = 255

// exitCode returns 0 for an error that is not the exit of a process.
func exitCode(err error) int {
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return exit.ExitCode()
	}
	return 0
}

// sshError leaves out what login scripts have printed before a script started.
func sshError(err error, stderr *ssh.Output) error {
	_, own, started := bytes.Cut(stderr.Data, []byte(outputMarker+"\n"))
	if started {
		stderr = &ssh.Output{Data: own}
	}
	switch text := strings.TrimPrefix(stderr.LastLines(), "orchctl: "); {
	case exitCode(err) == exitSSHFailed && (started || text == ""):
		return errors.New(strings.TrimSuffix("the ssh connection was lost: "+text, ": "))
	case exitCode(err) == exitLocked:
		return fmt.Errorf("%s (%w)", text, err)
	case text != "":
		return errors.New(text)
	}
	return err
}

// orchctlScript runs the machine's orchctl against its own node.
const orchctlScript = `orchctl --addr /run/orchd/orchd.sock "$@"`

func (m *machine) orchctl(ctx context.Context, input io.Reader, args ...string) ([]byte, error) {
	return m.run(ctx, input, orchctlScript, args...)
}

// disconnect ends the shared connection. If that fails, the connection ends when it is idle.
func (m *machine) disconnect() {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	ssh.Command(ctx, "-S", m.controlPath, "-O", "exit", "--", m.target).Run()
}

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
	"unicode"
)

// targetRE excludes what ssh would read as an option, or a ProxyCommand's shell would expand.
var targetRE = regexp.MustCompile(`^(\w[\w.@-]*|(\w[\w.-]*@)?[0-9a-fA-F]*:[0-9a-fA-F]*:[0-9a-fA-F:]*|ssh://\w[\w.@-]*(:\d+)?)$`)

func checkTarget(target string) error {
	if !targetRE.MatchString(target) {
		return fmt.Errorf("invalid machine %q: expected USER@HOST, ssh://USER@HOST:PORT, or a host of your ssh configuration", target)
	}
	return nil
}

// sshCommand leaves authentication and host key checking to the user's configuration.
func sshCommand(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "ssh", append([]string{"-T", "-o", "ConnectTimeout=10", "-o", "ServerAliveInterval=10",
		"-o", "ClearAllForwardings=yes", "-o", "RemoteCommand=none"}, args...)...)
	cmd.WaitDelay = time.Second // a jump host's ssh may keep the pipes open
	return cmd
}

// quote makes s one word for a POSIX shell.
func quote(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }

// maxOutput is how many bytes are kept of each output stream of ssh.
const maxOutput = 4 << 20

// output collects a stream up to maxOutput.
type output struct{ data []byte }

func (o *output) Write(b []byte) (int, error) {
	o.data = append(o.data, b[:min(len(b), maxOutput-len(o.data))]...)
	return len(b), nil
}

// maxErrorLines is enough for ssh's warning about a changed host key.
const maxErrorLines = 20

// lastLines returns the end of the output, without control characters.
func (o *output) lastLines() string {
	lines := strings.Split(strings.TrimSpace(printable(string(o.data))), "\n")
	return strings.Join(lines[max(0, len(lines)-maxErrorLines):], "\n    ")
}

func printable(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) && r != '\n' {
			return -1
		}
		return r
	}, s)
}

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
	cmd := sshCommand(ctx, "-o", "ControlMaster=auto", "-o", "ControlPersist=300", "-S", m.controlPath, "--", m.target, shell)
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

	var stdout, stderr output
	cmd.Stdin = stdin
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr

	err := cmd.Run()
	_, result, started := bytes.Cut(stdout.data, []byte(outputMarker+"\n"))
	failedWithoutOutput := err != nil && len(stdout.data) == 0
	switch {
	case started && (err == nil || errors.Is(err, exec.ErrWaitDelay)):
		return result, nil
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case started || exitCode(err) == exitSSHFailed || failedWithoutOutput:
		return nil, sshError(err, &stderr)
	}

	if user := otherUserRE.FindSubmatch(stdout.data); user != nil {
		return nil, fmt.Errorf("the machine refuses this user: name it as %s", targetUserRE.ReplaceAllString(m.target, "${1}"+string(user[1])+"@"))
	}

	stdout.Write(stderr.data)
	return nil, fmt.Errorf("this user cannot run commands: %s", stdout.lastLines())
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
func sshError(err error, stderr *output) error {
	_, own, started := bytes.Cut(stderr.data, []byte(outputMarker+"\n"))
	if started {
		stderr = &output{own}
	}
	switch text := strings.TrimPrefix(stderr.lastLines(), "orchctl: "); {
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
	sshCommand(ctx, "-S", m.controlPath, "-O", "exit", "--", m.target).Run()
}

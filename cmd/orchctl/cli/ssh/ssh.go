// Package ssh runs the ssh program of the system, with the configuration of the user, and connects to the API of a
// node through it.
package ssh

import (
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"time"
	"unicode"
)

// targetRE excludes what ssh would read as an option, or a ProxyCommand's shell would expand.
var targetRE = regexp.MustCompile(`^(\w[\w.@-]*|(\w[\w.-]*@)?[0-9a-fA-F]*:[0-9a-fA-F]*:[0-9a-fA-F:]*|ssh://\w[\w.@-]*(:\d+)?)$`)

// CheckTarget refuses a destination that is not safe to pass to ssh.
func CheckTarget(target string) error {
	if !targetRE.MatchString(target) {
		return fmt.Errorf("invalid machine %q: expected USER@HOST, ssh://USER@HOST:PORT, or a host of your ssh configuration", target)
	}
	return nil
}

// Command leaves authentication and host key checking to the user's configuration.
func Command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "ssh", append([]string{"-T", "-o", "ConnectTimeout=10", "-o", "ServerAliveInterval=10",
		"-o", "ClearAllForwardings=yes", "-o", "RemoteCommand=none"}, args...)...)
	cmd.WaitDelay = time.Second // a jump host's ssh may keep the pipes open
	return cmd
}

// maxOutput is how many bytes are kept of each output stream of ssh.
const maxOutput = 4 << 20

// Output collects a stream up to maxOutput.
type Output struct{ Data []byte }

func (o *Output) Write(b []byte) (int, error) {
	o.Data = append(o.Data, b[:min(len(b), maxOutput-len(o.Data))]...)
	return len(b), nil
}

// LastLines returns the end of the output, without control characters.
func (o *Output) LastLines() string {
	lines := strings.Split(strings.TrimSpace(Printable(string(o.Data))), "\n")
	return strings.Join(lines[max(0, len(lines)-maxErrorLines):], "\n    ")
}

// maxErrorLines is enough for ssh's warning about a changed host key.
const maxErrorLines = 20

// Printable removes the control characters of a text, except for its line ends.
func Printable(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) && r != '\n' {
			return -1
		}
		return r
	}, s)
}

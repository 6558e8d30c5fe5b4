package firewall

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"
)

const (
	// commandTimeout kills a command that hangs. A command normally takes a few milliseconds.
	commandTimeout = 10 * time.Second
	// lockWaitSeconds is how long iptables waits for another process that is changing the rules.
	lockWaitSeconds = "5"
)

// families are the name prefixes of the iptables and ip6tables commands.
var families = []string{"ip", "ip6"}

// family returns the family of this node's address.
func (f *Firewall) family() string {
	if f.cfg.Address.Is6() {
		return "ip6"
	}
	return "ip"
}

// readTable lists the filter table of a family.
func (f *Firewall) readTable(ctx context.Context, family string) (filterTable, error) {
	out, err := runIptables(ctx, "", family+"tables-save", "-t", "filter")
	f.lastListing = listingCache{nftables: usesNftables(out)}
	if err != nil {
		return nil, err
	}
	return parseTable(bytes.NewReader(out))
}

// restore applies an iptables-restore script atomically.
func (f *Firewall) restore(ctx context.Context, family, script string) error {
	_, err := runIptables(ctx, script, family+"tables-restore", "-w", lockWaitSeconds, "--noflush")
	return err
}

// runIptables runs an iptables command. On failure, the error is the first line of stderr that is
// not a warning.
func runIptables(ctx context.Context, stdin, name string, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()

	cmd := exec.CommandContext(ctx, name, args...)
	cmd.WaitDelay = time.Second
	cmd.Stdin = strings.NewReader(stdin)

	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr

	err := cmd.Run()
	switch {
	case err == nil:
		return stdout.Bytes(), nil
	case errors.Is(err, exec.ErrNotFound):
		return nil, fmt.Errorf("%w: %s was not found in the daemon's $PATH (apt-get install iptables)", errNotInstalled, name)
	case ctx.Err() != nil:
		return nil, fmt.Errorf("%s: %w", name, context.Cause(ctx))
	}

	for line := range strings.Lines(stderr.String()) {
		if line = strings.TrimSpace(line); line != "" && !strings.HasPrefix(line, "#") {
			return nil, fmt.Errorf("%s: %s", name, strings.TrimPrefix(line, name+" "))
		}
	}

	return nil, fmt.Errorf("%s: %w", name, err)
}

// errNotInstalled is wrapped by the error for a missing iptables command.
var errNotInstalled = errors.New("not installed")

package firewall

import (
	"context"
	"strings"
	"sync/atomic"
	"time"

	"orch/agent/internal/sleep"
)

// dockerCheckInterval is also the time that Docker gets to restore its rules, as it does when it
// restarts and after a reload of firewalld.
const dockerCheckInterval = 10 * time.Second

// DockerRules notices when Docker's own rules are gone, as after a firewall reload. It changes no
// rule, because only Docker can restore them.
type DockerRules struct {
	// Needed reports whether the engine is up, and depends on iptables rules in this network namespace.
	Needed func(context.Context) bool

	lastListing  listingCache
	firstMissed  time.Time // zero unless the last check missed the rules
	missingSince atomic.Pointer[time.Time]
}

// Run checks the rules until ctx is done.
func (d *DockerRules) Run(ctx context.Context) error {
	for sleep.For(ctx, dockerCheckInterval) {
		d.check(ctx)
	}
	return nil
}

// Missing reports whether the last two checks missed the rules, and since when they are gone.
func (d *DockerRules) Missing() (since time.Time, missing bool) {
	if at := d.missingSince.Load(); at != nil {
		return *at, true
	}
	return time.Time{}, false
}

func (d *DockerRules) check(ctx context.Context) {
	unchanged, generation := d.lastListing.unchanged()
	switch {
	case unchanged || !d.Needed(ctx) || !d.areGone(ctx, generation):
		d.firstMissed = time.Time{}
		d.missingSince.Store(nil)
	case d.firstMissed.IsZero():
		d.firstMissed = time.Now()
	default:
		d.missingSince.Store(new(d.firstMissed))
	}
}

// areGone is false if the rules cannot be listed, as without root.
func (d *DockerRules) areGone(ctx context.Context, generation uint32) bool {
	out, err := runIptables(ctx, "", "iptables-save")
	d.lastListing = listingCache{nftables: usesNftables(out)}
	if err != nil {
		return false
	}
	if !lacksDockerRules(string(out)) {
		d.lastListing.generation = generation
		return false
	}
	// An engine that brings its own iptables may use the other backend.
	for _, program := range []string{"iptables-legacy-save", "iptables-nft-save"} {
		if out, err := runIptables(ctx, "", program); err == nil && !lacksDockerRules(string(out)) {
			return false
		}
	}
	return true
}

// lacksDockerRules reports whether the nat or the filter table of a listing has no jump to Docker's chain.
func lacksDockerRules(listing string) bool {
	hasJump := map[string]bool{}
	table := ""
	for line := range strings.SplitSeq(listing, "\n") {
		switch {
		case strings.HasPrefix(line, "# Table "): // stands for a table that only nft can list
			return false
		case strings.HasPrefix(line, "*"):
			table = line[1:]
		case strings.HasSuffix(line, " -j DOCKER"):
			hasJump[table] = true
		}
	}
	return !hasJump["nat"] || !hasJump["filter"]
}

package firewall

import (
	"context"
	"strings"
	"sync/atomic"
	"time"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"orch/agent/lib/backoff"
)

// dockerCheckInterval is also the time that Docker gets to restore its rules, as it does when it
// restarts and after a reload of firewalld.
const dockerCheckInterval = 10 * time.Second

// DockerRules notices when Docker's own rules are gone, as after a firewall reload. It changes no
// rule, because only Docker can restore them.
type DockerRules struct {
	// Needed reports whether the engine is up, and depends on its rules in this network namespace.
	Needed func(context.Context) bool
	// UsesNftables reports whether the engine has its nftables backend instead of iptables. It may be nil.
	UsesNftables func() bool

	lastListing  listingCache
	firstMissed  time.Time // zero unless the last check missed the rules
	missingSince atomic.Pointer[time.Time]
}

// Run checks the rules until ctx is done.
func (d *DockerRules) Run(ctx context.Context) error {
	for backoff.Sleep(ctx, dockerCheckInterval) {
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
	if d.UsesNftables != nil && d.UsesNftables() {
		return d.areNftablesRulesGone(generation)
	}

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

// dockerTable has the IPv4 rules of Docker's nftables backend.
const dockerTable = "docker-bridges"

// areNftablesRulesGone asks the kernel, so it needs no nft program. A table that is missing has no rules either.
func (d *DockerRules) areNftablesRulesGone(generation uint32) bool {
	req := nl.NewNetlinkRequest(unix.NFNL_SUBSYS_NFTABLES<<8|unix.NFT_MSG_GETRULE, unix.NLM_F_DUMP)
	req.AddData(&nl.Nfgenmsg{NfgenFamily: unix.NFPROTO_IPV4, Version: unix.NFNETLINK_V0})
	req.AddData(nl.NewRtAttr(unix.NFTA_RULE_TABLE, nl.ZeroTerminated(dockerTable)))
	rules, err := req.Execute(unix.NETLINK_NETFILTER, unix.NFNL_SUBSYS_NFTABLES<<8|unix.NFT_MSG_NEWRULE)

	d.lastListing = listingCache{nftables: true}
	if len(rules) > 0 {
		d.lastListing.generation = generation
	}
	return err == nil && len(rules) == 0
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

package firewall

import (
	"bytes"
	"context"
	"slices"
)

const chainPrerouting = "PREROUTING"

// preroutingChain is an IPv4 chain that the PREROUTING chain of its table jumps to.
type preroutingChain struct {
	table, name string

	applied     appliedChain
	lastListing listingCache
}

// ensure sets the chain's rules and the jump to it, unless they are in place.
func (c *preroutingChain) ensure(ctx context.Context, rules []string) error {
	unchanged, generation := c.lastListing.unchanged()
	applied := slices.Equal(c.applied.rules, rules)
	if unchanged && applied {
		return nil
	}
	t, err := c.list(ctx)
	if err != nil {
		return err
	}
	hasJump := t.reaches(chainPrerouting, c.name) && t.countJumps(chainPrerouting, c.name) == 1
	if applied && hasJump && slices.Equal(c.applied.listed, t[c.name]) {
		c.lastListing.generation = generation
		return nil
	}
	script := ":" + c.name + " - [0:0]\n"
	for _, rule := range rules {
		script += "-A " + c.name + " " + rule + "\n"
	}
	if !hasJump {
		script += c.deleteJumps(t) + "-I " + chainPrerouting + " 1 -j " + c.name + "\n"
	}
	c.applied = appliedChain{}
	if err := c.restore(ctx, script); err != nil {
		return err
	}
	if t, err = c.list(ctx); err == nil && len(t[c.name]) == len(rules) { // otherwise the next check applies them again
		c.applied = appliedChain{rules: rules, listed: t[c.name]}
	}
	return err
}

func (c *preroutingChain) remove(ctx context.Context) error {
	c.applied = appliedChain{}
	t, err := c.list(ctx)
	if _, exists := t[c.name]; err != nil || !exists {
		return ctx.Err()
	}
	return c.restore(ctx, c.deleteJumps(t)+"-F "+c.name+"\n-X "+c.name+"\n")
}

func (c *preroutingChain) deleteJumps(t filterTable) (script string) {
	for range t.countJumps(chainPrerouting, c.name) {
		script += "-D " + chainPrerouting + " -j " + c.name + "\n"
	}
	return script
}

func (c *preroutingChain) list(ctx context.Context) (filterTable, error) {
	out, err := runIptables(ctx, "", "iptables-save", "-t", c.table)
	c.lastListing = listingCache{nftables: usesNftables(out)}
	if err != nil {
		return nil, err
	}
	return parseTable(bytes.NewReader(out))
}

func (c *preroutingChain) restore(ctx context.Context, script string) error {
	_, err := runIptables(ctx, "*"+c.table+"\n"+script+"COMMIT\n", "iptables-restore", "-w", lockWaitSeconds, "--noflush")
	return err
}

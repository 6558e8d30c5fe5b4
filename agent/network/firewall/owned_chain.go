package firewall

import (
	"bytes"
	"context"
	"fmt"
	"slices"
)

const chainPrerouting = "PREROUTING"

// ownedChain is a chain that a built-in chain of its table, the parent, jumps to.
type ownedChain struct {
	table, parent, name string
	ipv6                bool
	// protects, if set, is a chain before whose first bypass a new jump goes, instead of at the top.
	protects string
	// staysFirst keeps the jump ahead of every rule of the parent, except for the jumps of other nodes.
	staysFirst bool

	applied     appliedChain
	lastListing listingCache
}

// ensure sets the chain's rules and the jump to it, unless they are in place.
func (c *ownedChain) ensure(ctx context.Context, rules []string) error {
	unchanged, generation := c.lastListing.unchanged()
	applied := slices.Equal(c.applied.rules, rules)
	if unchanged && applied {
		return nil
	}

	t, err := c.list(ctx)
	if err != nil {
		return err
	}

	bypassed := t.firstBypass(c.parent, c.name) > 0 || (c.staysFirst && !t.isFirst(c.parent, c.name))
	hasJump := t.reaches(c.parent, c.name) && t.countJumps(c.parent, c.name) == 1 && !bypassed
	if applied && hasJump && slices.Equal(c.applied.listed, t[c.name]) {
		c.lastListing.generation = generation
		return nil
	}

	script := ":" + c.name + " - [0:0]\n"
	for _, rule := range rules {
		script += "-A " + c.name + " " + rule + "\n"
	}

	if !hasJump {
		script += c.deleteJumps(t) + fmt.Sprintf("-I %s %d -j %s\n", c.parent, c.jumpPosition(t), c.name)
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

func (c *ownedChain) jumpPosition(t filterTable) int {
	if c.staysFirst {
		return 1
	}
	if c.protects != "" && t.countJumps(c.parent, c.name) == 0 {
		return t.jumpPosition(c.parent, c.protects)
	}
	return t.jumpPosition(c.parent, c.name)
}

func (c *ownedChain) remove(ctx context.Context) error {
	c.applied = appliedChain{}
	t, err := c.list(ctx)
	if _, exists := t[c.name]; err != nil || !exists {
		return ctx.Err()
	}
	return c.restore(ctx, c.deleteJumps(t)+"-F "+c.name+"\n-X "+c.name+"\n")
}

func (c *ownedChain) deleteJumps(t filterTable) (script string) {
	for range t.countJumps(c.parent, c.name) {
		script += "-D " + c.parent + " -j " + c.name + "\n"
	}
	return script
}

func (c *ownedChain) list(ctx context.Context) (filterTable, error) {
	out, err := runIptables(ctx, "", c.program()+"-save", "-t", c.table)
	c.lastListing = listingCache{nftables: usesNftables(out)}
	if err != nil {
		return nil, err
	}
	return parseTable(bytes.NewReader(out))
}

func (c *ownedChain) restore(ctx context.Context, script string) error {
	script = "*" + c.table + "\n" + script + "COMMIT\n"
	_, err := runIptables(ctx, script, c.program()+"-restore", "-w", lockWaitSeconds, "--noflush")
	return err
}

func (c *ownedChain) program() string {
	if c.ipv6 {
		return "ip6tables"
	}
	return "iptables"
}

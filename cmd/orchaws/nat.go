package main

import (
	"context"
	"fmt"
	"net"
	"os/exec"
	"slices"
	"strings"

	"orch/cmd/orchaws/aws"
)

// natComment marks the iptables rules that orchaws owns.
const natComment = "orchaws"

// ensureNAT makes an instance with a secondary private address behave as if it had only a primary.
func ensureNAT(ctx context.Context, secondary aws.SecondaryAddress) error {
	// orchd listens only on the primary address.
	inbound := []string{
		"PREROUTING", "-d", secondary.Private + "/32", "-m", "comment", "--comment", natComment,
		"-j", "DNAT", "--to-destination", secondary.Primary,
	}
	if natCommand(ctx, "-C", inbound) != nil {
		if err := natCommand(ctx, "-I", inbound); err != nil {
			return err
		}
	}
	return ensureSourceNAT(ctx, secondary.Primary)
}

// ensureSourceNAT makes the primary address the source of containers' outbound traffic. Docker's
// MASQUERADE rule uses the interface's first address. After a boot that is the secondary one, which
// cannot reach the internet unless an Elastic IP happens to be associated with it.
func ensureSourceNAT(ctx context.Context, primary string) error {
	listing, err := exec.CommandContext(ctx, "iptables", "-w", "-t", "nat", "-S", "POSTROUTING").CombinedOutput()
	if err != nil {
		return fmt.Errorf("list the NAT rules: %w: %s", err, strings.TrimSpace(string(listing)))
	}

	rules := strings.Split(string(listing), "\n")
	ours := slices.IndexFunc(rules, func(rule string) bool { return strings.Contains(rule, "--comment "+natComment+" ") })
	masquerades := func(rule string) bool { return strings.Contains(rule, "-j MASQUERADE") }
	if ours >= 0 && !slices.ContainsFunc(rules[:ours], masquerades) {
		return nil
	}

	device, err := interfaceWithAddress(primary)
	if err != nil {
		return err
	}

	rule := []string{
		"POSTROUTING", "-o", device, "-m", "addrtype", "!", "--src-type", "LOCAL", "-m", "comment", "--comment", natComment,
		"-j", "SNAT", "--to-source", primary,
	}

	if ours >= 0 { // Docker inserts its rule at the top when it starts or creates a network
		if err := natCommand(ctx, "-D", rule); err != nil {
			return err
		}
	}

	return natCommand(ctx, "-I", rule)
}

func natCommand(ctx context.Context, operation string, rule []string) error {
	return runCommand(ctx, append([]string{"iptables", "-w", "-t", "nat", operation}, rule...)...)
}

func interfaceWithAddress(address string) (string, error) {
	devices, err := net.Interfaces()
	if err != nil {
		return "", fmt.Errorf("list the network interfaces: %w", err)
	}
	for _, device := range devices {
		addrs, _ := device.Addrs() // a container's interface may have disappeared
		for _, a := range addrs {
			if n, ok := a.(*net.IPNet); ok && n.IP.String() == address {
				return device.Name, nil
			}
		}
	}
	return "", fmt.Errorf("no network interface has the primary address %s", address)
}

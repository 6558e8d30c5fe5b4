package specfile

import (
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"orch/fsm/appspec"
)

// Validate is [appspec.Spec.Validate] with a check of the addresses in allow and deny.
func Validate(s appspec.Spec) error {
	var faults appspec.SpecError
	if err := s.Validate(); err != nil && !errors.As(err, &faults) {
		return err
	}

	faults = append(faults, checkAddresses("allow", s.Allow)...)
	faults = append(faults, checkAddresses("deny.addresses", s.Deny.Addresses)...)
	if len(faults) == 0 {
		return nil
	}

	return faults
}

func checkAddresses(key string, entries []string) (faults []appspec.Fault) {
	for i, p := range parsePrefixes(entries) {
		f := appspec.Fault{Key: fmt.Sprintf("%s[%d]", key, i), Value: strconv.Quote(entries[i])}
		switch {
		case !p.IsValid():
			f.Want = "an IP address or a prefix, such as 192.0.2.7 or 10.0.0.0/8"
		case p != p.Masked():
			f.Want = fmt.Sprintf("%s for the network, or %s for one address", p.Masked(), p.Addr())
		default:
			continue
		}

		faults = append(faults, f)
	}
	return faults
}

// AllowedPrefixes returns s.Allow as prefixes. An invalid entry becomes a prefix that contains no
// address, because leaving it out could empty the list, which allows everyone.
func AllowedPrefixes(s appspec.Spec) []netip.Prefix { return parsePrefixes(s.Allow) }

// DeniedPrefixes returns s.Deny.Addresses as prefixes.
func DeniedPrefixes(s appspec.Spec) []netip.Prefix { return parsePrefixes(s.Deny.Addresses) }

func parsePrefixes(entries []string) (prefixes []netip.Prefix) {
	for _, entry := range entries {
		prefixes = append(prefixes, parsePrefix(entry))
	}
	return prefixes
}

// parsePrefix parses an address or a prefix, and converts an IPv4-mapped one to IPv4.
func parsePrefix(entry string) netip.Prefix {
	var p netip.Prefix
	if strings.Contains(entry, "/") {
		p, _ = netip.ParsePrefix(entry) // zero on error
	} else if a, err := netip.ParseAddr(entry); err == nil && a.Zone() == "" {
		p = netip.PrefixFrom(a, a.BitLen())
	}
	if p.Addr().Is4In6() {
		return netip.PrefixFrom(p.Addr().Unmap(), p.Bits()-96)
	}
	return p
}

// protectionExamples has the keys that restrict clients or guard an update.
var protectionExamples = map[string]string{
	"allow":      "[10.0.0.0/8]",
	"basic_auth": "{USER: HASH}",
	"deny":       "{agents: [ExampleBot], addresses: [203.0.113.0/24]}",
	"rate_limit": "{requests: 100, per: 1s}",

	"deny.addresses":     "[203.0.113.0/24]",
	"deny.agents":        "[ExampleBot]",
	"rollout.max_errors": "5%",
}

// checkProtection rejects such a key without a value, which would look like a protection and be
// none. It also rejects lines of htpasswd, without repeating them.
func (c *documentChecker) checkProtection(n *yaml.Node, path string) (ok bool) {
	switch example := protectionExamples[path]; {
	case example != "" && n.ShortTag() == "!!null":
		key := path[strings.LastIndexByte(path, '.')+1:]
		c.rejectValue(n, path, "", "has no value: write '"+key+": "+example+"', or remove it")
	case path == "basic_auth" && n.Kind != yaml.MappingNode:
		c.rejectValue(n, path, "", "expected a mapping such as "+example+": write each line of 'htpasswd -nB -C 10 USER' with a space after the colon and no dash")
	default:
		return true
	}
	return false
}

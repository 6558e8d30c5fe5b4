package setup

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// checkFirewall reads the rules for ports 80 and 443, which ufw and firewalld block unlike those
// that Docker publishes. A probe would not do, because a port may be open only to a load balancer.
func (m *machine) checkFirewall() {
	var ufw, firewalld []string
	for _, port := range []int{80, 443} {
		if port == 443 && m.option("--tls-addr") != "" {
			continue
		}
		if command := m.ufwCommand(port); command != "" {
			ufw = append(ufw, command)
		}
		if m.zone != "" && !slices.ContainsFunc(m.zonePorts, func(ports string) bool { return hasTCPPort(ports, port) }) {
			firewalld = append(firewalld, fmt.Sprintf("--add-port=%d/tcp", port))
		}
	}

	const blocks = "%s blocks HTTP or HTTPS: run %s, or allow only some clients (docs/install.md#host-firewalls)"
	if len(ufw) > 0 {
		m.report(blocks, "ufw", m.asRoot(ufw...))
	}
	if len(firewalld) > 0 {
		m.report(blocks, "firewalld", m.firewalldCommand(m.zone, firewalld...))
	}
}

// checkNftables warns of a unit that removes Docker's rules, which only a restart of Docker restores.
func (m *machine) checkNftables() {
	if len(m.nftablesFlushes) == 0 {
		return
	}

	m.warn("a restart, reload or upgrade of nftables can cut the containers off, because 'flush ruleset' in %s "+
		"also removes Docker's rules: delete only your own tables there (docs/troubleshooting.md#flushed-docker-rules)",
		strings.Join(m.nftablesFlushes, " and "))
}

var ufwRuleRE = regexp.MustCompile(`^(.*?) +(ALLOW|LIMIT|DENY|REJECT) IN +(\S+)`)

// ufwCommand returns the command that opens a port, or "" if it is open to some clients. A rule
// for all ports from one source does not count, because it is usually meant for another node.
func (m *machine) ufwCommand(port int) string {
	for _, line := range m.ufw {
		rule := ufwRuleRE.FindStringSubmatch(line)
		if rule == nil || strings.Contains(rule[1], "(v6)") {
			continue
		}

		to := rule[1]
		allows := rule[2] == "ALLOW" || rule[2] == "LIMIT"
		everyone := rule[3] == "Anywhere"
		allPorts := to == "Anywhere" || to == "Anywhere on "+m.defaultInterface
		matches := hasTCPPort(to, port) || (everyone && allPorts)
		switch {
		case matches && allows:
			return ""
		case matches && everyone && to != fmt.Sprint(port, "/tcp"): // ufw allow replaces only the same rule
			return fmt.Sprintf("ufw prepend allow %d/tcp", port)
		case matches && everyone:
			return fmt.Sprintf("ufw allow %d/tcp", port)
		}
	}

	if len(m.ufw) == 0 || slices.ContainsFunc(m.ufw, func(line string) bool { return strings.HasPrefix(line, "Default: allow") }) {
		return ""
	}

	return fmt.Sprintf("ufw allow %d/tcp", port)
}

var portListRE = regexp.MustCompile(`^([\d,:-]+)(/tcp)?$`)

// hasTCPPort reports whether a word such as 80, 80,443/tcp, 1:1024/tcp or 1-1024/tcp includes port.
func hasTCPPort(words string, port int) bool {
	for word := range strings.FieldsSeq(words) {
		if list := portListRE.FindStringSubmatch(word); list != nil {
			for ports := range strings.SplitSeq(strings.ReplaceAll(list[1], ":", "-"), ",") {
				from, to, _ := strings.Cut(ports, "-")
				first, _ := strconv.Atoi(from)
				if last, _ := strconv.Atoi(cmp.Or(to, from)); first <= port && port <= last {
					return true
				}
			}
		}
	}
	return false
}

func (m *machine) firewalldCommand(zone string, flags ...string) string {
	return m.asRoot("firewall-cmd --permanent --zone="+zone+" "+strings.Join(flags, " "), "firewall-cmd --reload")
}

// allowPeerAdvice says how to let another node through the machine's firewall.
func (m *machine) allowPeerAdvice(ip string) string {
	const provider = ", and check the provider's firewall"
	switch {
	case len(m.ufw) > 0:
		return "run " + m.asRoot("ufw allow from "+ip) + provider
	case m.zone != "":
		return "run " + m.firewalldCommand("trusted", "--add-source="+ip) + provider
	}
	return "allow this in the firewall"
}

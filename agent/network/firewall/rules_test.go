package firewall

import (
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"testing"
)

func parseAddrs(s ...string) (out []netip.Addr) {
	for _, a := range s {
		out = append(out, netip.MustParseAddr(a))
	}
	return out
}

func testFirewall(t *testing.T, edit func(*Config)) *Firewall {
	t.Helper()
	cfg := Config{Cluster: "c", Node: "n1", Address: netip.MustParseAddr("10.0.0.1"), Logger: slog.New(slog.DiscardHandler)}
	if edit != nil {
		edit(&cfg)
	}
	f, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func TestNewRejectsInvalidConfig(t *testing.T) {
	for name, edit := range map[string]func(*Config){
		"no cluster":          func(c *Config) { c.Cluster = "" },
		"no node":             func(c *Config) { c.Node = "" },
		"no address":          func(c *Config) { c.Address = netip.Addr{} },
		"unspecified address": func(c *Config) { c.Address = netip.IPv4Unspecified() },
		"no logger":           func(c *Config) { c.Logger = nil },
		"empty range":         func(c *Config) { c.Ports = Ports{9000, 8000} },
		"port 0":              func(c *Config) { c.Ports = Ports{0, 8000} },
	} {
		cfg := Config{Cluster: "c", Node: "n1", Address: netip.MustParseAddr("10.0.0.1"), Logger: slog.New(slog.DiscardHandler)}
		edit(&cfg)
		if _, err := New(cfg); err == nil {
			t.Errorf("%s: New succeeded, want an error", name)
		}
	}
}

// Two clusters or two nodes on one host get separate chains, with names that iptables accepts.
func TestChainNamesAreUnique(t *testing.T) {
	seen := map[string]bool{}
	for _, c := range []string{"a", "b"} {
		for _, n := range []string{"n1", "n2"} {
			f := testFirewall(t, func(cfg *Config) { cfg.Cluster, cfg.Node = c, n })
			if seen[f.Chain()] || len(f.Chain()) > 28 {
				t.Errorf("chain %s of %s/%s is a duplicate or too long", f.Chain(), c, n)
			}
			seen[f.Chain()] = true
		}
	}
}

func TestSameFamilyFiltersAndSorts(t *testing.T) {
	got := sameFamily(parseAddrs("10.0.0.3", "::ffff:10.0.0.2", "2001:db8::1", "10.0.0.3", "0.0.0.0"), netip.MustParseAddr("10.0.0.1"))
	if want := parseAddrs("10.0.0.2", "10.0.0.3"); !slices.Equal(got, want) {
		t.Errorf("sameFamily = %v, want %v", got, want)
	}
	if got := sameFamily(parseAddrs("10.0.0.3", "2001:db8::1"), netip.MustParseAddr("2001:db8::9")); !slices.Equal(got, parseAddrs("2001:db8::1")) {
		t.Errorf("sameFamily for IPv6 = %v, want only the IPv6 address", got)
	}
}

func TestRulesInOrder(t *testing.T) {
	f := testFirewall(t, func(c *Config) {
		c.PublicPorts, c.BlockedAddrs = []uint16{80, 8080}, parseAddrs("169.254.169.254", "fd00:ec2::254")
	})
	want := []string{
		"-i docker0+ -d 169.254.169.254 -p tcp ! --dport 53 -j DROP",
		"-s 10.0.0.2 -j RETURN",
		"-s 10.0.0.3 -j RETURN",
		"-i docker0+ -j RETURN",
		"-p tcp -m conntrack --ctorigdst 10.0.0.1 --ctorigdstport 8080 --ctdir ORIGINAL -j RETURN",
		"-d 172.17.0.2 -p tcp -m conntrack --ctorigdst 172.17.0.2 --ctdir ORIGINAL -m addrtype ! --src-type LOCAL -j DROP",
		"-p tcp -m conntrack --ctorigdst 10.0.0.1 --ctorigdstport 8000:8999 --ctdir ORIGINAL -m addrtype ! --src-type LOCAL -j DROP",
	}
	if got := f.rules(parseAddrs("10.0.0.2", "10.0.0.3"), parseAddrs("172.17.0.2"), nil); !slices.Equal(got, want) {
		t.Errorf("got\n%s", strings.Join(got, "\n"))
	}
}

func TestApplyScriptChangesOnlyOwnRules(t *testing.T) {
	f := testFirewall(t, nil)
	for name, c := range map[string]struct {
		rules  string // the other chains, as iptables-save prints them; CHAIN stands for ours
		script []string
	}{
		"with Docker": {":DOCKER-USER - [0:0]\n-A FORWARD -j DOCKER-USER\n-A DOCKER-USER -j RETURN\n",
			[]string{"-I INPUT 1 -j CHAIN", "-I DOCKER-USER 1 -j CHAIN"}},
		"without Docker": {"", []string{"-I INPUT 1 -j CHAIN", "-I FORWARD 1 -j CHAIN"}},
		"Docker started": {":DOCKER-USER - [0:0]\n-A INPUT -j CHAIN\n-A FORWARD -j DOCKER-USER\n-A FORWARD -j CHAIN\n",
			[]string{"-D FORWARD -j CHAIN", "-I DOCKER-USER 1 -j CHAIN"}},
		"no jump to DOCKER-USER": {":DOCKER-USER - [0:0]\n-A INPUT -j CHAIN\n-A DOCKER-USER -j CHAIN\n",
			[]string{"-I FORWARD 1 -j CHAIN", "-D DOCKER-USER -j CHAIN"}},
		"all in place":                  {"-A INPUT -j CHAIN\n-A FORWARD -j CHAIN\n", nil},
		"after a conditional rule":      {"-A INPUT -s 10.9.0.0/16 -j ACCEPT\n-A INPUT -j CHAIN\n-A FORWARD -j CHAIN\n", nil},
		"after an unconditional ACCEPT": {"-A INPUT -j ACCEPT\n-A INPUT -j CHAIN\n-A FORWARD -j CHAIN\n", []string{"-D INPUT -j CHAIN", "-I INPUT 1 -j CHAIN"}},
		"after another node's chain":    {"-A ORCHD-2 -j ACCEPT\n-A INPUT -j ORCHD-2\n-A INPUT -j CHAIN\n-A FORWARD -j CHAIN\n", nil},
		"after a chain that blocks":     {"-A ban -j DROP\n-A INPUT -j ban\n-A INPUT -j CHAIN\n-A FORWARD -j CHAIN\n", nil},
		"duplicate jump":                {"-A INPUT -j CHAIN\n-A INPUT -j CHAIN\n-A FORWARD -j CHAIN\n", []string{"-D INPUT -j CHAIN", "-D INPUT -j CHAIN", "-I INPUT 1 -j CHAIN"}},
		"chain with a similar name":     {"-A INPUT -j CHAIN-2\n-A FORWARD -j CHAIN\n", []string{"-I INPUT 1 -j CHAIN"}},
		"conditional jump":              {"-A INPUT -i eth1 -j CHAIN\n-A FORWARD -j CHAIN\n", []string{"-I INPUT 1 -j CHAIN"}},
	} {
		listing := "# a comment\n*filter\n:INPUT ACCEPT [1:2]\n:FORWARD DROP [0:0]\n" + strings.ReplaceAll(c.rules, "CHAIN", f.Chain()) + "COMMIT\n"
		tab, err := parseTable(strings.NewReader(listing))
		if err != nil {
			t.Fatal(err)
		}
		want := "*filter\n:CHAIN - [0:0]\n-A CHAIN -j DROP\n"
		for _, line := range c.script {
			want += line + "\n"
		}
		want = strings.ReplaceAll(want+"COMMIT\n", "CHAIN", f.Chain())
		if got := f.applyScript(tab, []string{"-j DROP"}); got != want {
			t.Errorf("%s: got\n%swant\n%s", name, got, want)
		}
	}
}

func TestIsUpToDateDetectsChanges(t *testing.T) {
	f := testFirewall(t, nil)
	rules := []string{"-s 10.0.0.2 -j RETURN", "-j DROP"}
	listed := []string{"-s 10.0.0.2/32 -j RETURN", "-j DROP"}
	good := func() filterTable {
		jump := []string{"-j " + f.Chain()}
		return filterTable{"INPUT": jump, "FORWARD": jump, f.Chain(): slices.Clone(listed)}
	}
	f.applied = appliedChain{rules: rules, listed: listed}
	if !f.isUpToDate(good(), rules) {
		t.Fatal("isUpToDate = false for the table as it was listed")
	}
	for name, edit := range map[string]func(t filterTable){
		"a rule is gone":      func(t filterTable) { t[f.Chain()] = listed[:1] },
		"a rule has changed":  func(t filterTable) { t[f.Chain()][0] = "-s 10.0.0.9/32 -j RETURN" },
		"flushed":             func(t filterTable) { t[f.Chain()] = []string{} },
		"the chain is gone":   func(t filterTable) { delete(t, f.Chain()) },
		"INPUT was flushed":   func(t filterTable) { t["INPUT"] = nil },
		"FORWARD was flushed": func(t filterTable) { t["FORWARD"] = nil },
		"Docker started":      func(t filterTable) { t["FORWARD"], t["DOCKER-USER"] = []string{"-j DOCKER-USER"}, []string{} },
	} {
		tab := good()
		edit(tab)
		if f.isUpToDate(tab, rules) {
			t.Errorf("%s: isUpToDate = true, want false", name)
		}
	}
	if f.isUpToDate(good(), rules[1:]) {
		t.Error("isUpToDate = true for different peers, want false")
	}
}

func FuzzParse(f *testing.F) {
	f.Add("*filter\n:INPUT ACCEPT [0:0]\n-A INPUT -j X\nCOMMIT\n")
	f.Add("-A \n:\n-A X")
	f.Fuzz(func(t *testing.T, s string) {
		tab, err := parseTable(strings.NewReader(s))
		if err != nil {
			return
		}
		f := testFirewall(t, nil)
		if n := strings.Count(f.applyScript(tab, nil), "COMMIT\n"); n < 1 {
			t.Errorf("the script for %q has no COMMIT", s)
		}
	})
}

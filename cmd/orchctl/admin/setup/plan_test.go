package setup

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
)

var testRelease = release{"2", map[platform]string{{"deb", "amd64"}: "orch_2_amd64.deb"}}

const bareFacts = `system=Linux
processor=x86_64
hostname=n%[1]d
time=1800000000
disk=images 9000 /
format=deb
default_ip=10.0.0.%[1]d
ip=10.0.0.%[1]d
ip=192.168.0.%[1]d
listener=tcp 127.0.0.1:80 nginx
wireguard=ready
status=
`

// newMachine returns a bare machine. The lines in overrides take precedence.
func newMachine(t *testing.T, n int, overrides string) *machine {
	t.Helper()
	f, err := parseFacts(overrides + "\n" + fmt.Sprintf(bareFacts, n))
	if err != nil {
		t.Fatal(err)
	}
	return &machine{target: "root@" + f.hostname, facts: f, inspected: true}
}

func newMember(t *testing.T, n int, installed, running string) *machine {
	m := newMachine(t, n, `identity={"cluster_id":"ours"}`)
	m.installed, m.status = installed, &api.Status{Nodes: []api.NodeInfo{{ID: m.hostname, Version: running}}}
	return m
}

func TestPlanReportsProblems(t *testing.T) {
	for facts, want := range map[string]string{
		"system=FreeBSD":                   "needs Linux",
		"processor=riscv64":                "needs amd64 or arm64",
		"processor=aarch64":                "no .deb package for arm64",
		"missing=systemd":                  "missing: systemd",
		"disk=state 100 /srv":              "100 MiB free",
		"newer=yes":                        "newer than 2",
		"listener=tcp [::]:443 caddy":      "443/tcp is in use by caddy",
		"hostname=N1":                      "same host name",
		"hostname=a_b":                     "not a valid node name",
		`options="--addr=10.0.0.1"`:        "same address",
		`options="--data-dir /srv"`:        "sets --data-dir",
		`identity={"cluster_id":"theirs"}`: "another cluster",
		`status={"cluster_id":"theirs"}`:   "another cluster",
	} {
		for _, first := range []*machine{newMachine(t, 1, ""), newMember(t, 1, "2", "2")} {
			m := newMachine(t, 2, facts)
			makePlan([]*machine{first, m}, testRelease, Config{})
			if len(first.problems) > 0 || !strings.Contains(fmt.Sprint(m.problems), want) {
				t.Errorf("%s: problems = %q and %q, want none and %q", facts, first.problems, m.problems, want)
			}
		}
	}
}

func TestPlanReportsAllProblemsOfAMachine(t *testing.T) {
	m := newMachine(t, 1, "")
	m.clockOffset, m.wireGuardSupport = time.Hour, ""
	makePlan([]*machine{m}, testRelease, Config{WireGuard: "on"})
	if len(m.problems) != 2 {
		t.Errorf("problems = %q, want the clock and WireGuard", m.problems)
	}
}

func TestPlanContinuesAnInterruptedRun(t *testing.T) {
	all := []*machine{newMember(t, 1, "2", "2"), newMember(t, 2, "2", "1"), newMember(t, 3, "1", "1"), newMachine(t, 4, "installed=2")}
	if p := makePlan(all, testRelease, Config{}); !slices.Equal(p.upgrade, all[1:3]) || !slices.Equal(p.add, all[3:]) {
		t.Errorf("plan = %+v, want to upgrade n2 and n3 and add n4", p)
	}
}

func TestPlanContinuesInAnotherOrder(t *testing.T) {
	waiting, member, foreign := newMachine(t, 1, "installed=2"), newMember(t, 2, "2", "2"), newMember(t, 3, "2", "2")
	foreign.clusterID = "theirs"
	all := []*machine{waiting, member, foreign}
	p := makePlan(all, testRelease, Config{})
	if all[0] != member || !slices.Equal(p.add, []*machine{waiting}) || len(member.problems) > 0 || len(foreign.problems) != 1 {
		t.Errorf("first = %s, problems = %q and %q, want n1 to join n2, and n3 refused", all[0].target, member.problems, foreign.problems)
	}
}

func TestPlanChoosesAddressAndWireGuard(t *testing.T) {
	for _, c := range []struct {
		facts, flag, addr, options string
		wireGuard                  bool
	}{
		{"", "auto", "", "", false},
		{"", "on", "", "", true},
		{`tunnel={"mode":"starting"}`, "auto", "", "", true},
		{"default_ip=100.64.0.1", "auto", "", "", false},
		{"default_ip=203.0.113.1", "auto", "", "", true},
		{"default_ip=203.0.113.1", "off", "", "", false},
		{"default_ip=203.0.113.1", "auto", "192.168.0.1", "--addr 192.168.0.1 --proxy-addr 203.0.113.1:80", false},
		{"", "auto", "203.0.113.1", "--advertise-addr 203.0.113.1", true},
		{`options="--advertise-addr 203.0.113.1"`, "auto", "203.0.113.1", "", true},
	} {
		m := newMachine(t, 1, c.facts)
		p := makePlan([]*machine{m}, testRelease, Config{WireGuard: c.flag, NodeAddrs: map[string]string{"n1": c.addr}})
		want := strings.Fields(c.options + " --profile cloud")
		if p.wireGuard != c.wireGuard || !slices.Equal(m.newOptions, want) || len(m.problems) > 0 {
			t.Errorf("%+v: got WireGuard %t, options %q, problems %q", c, p.wireGuard, m.newOptions, m.problems)
		}
		if p.plainText != (c.flag == "off") {
			t.Errorf("%+v: runs 'wireguard off': %t, want that only for --wireguard off", c, p.plainText)
		}
	}
}

func FuzzFacts(f *testing.F) {
	f.Add(fmt.Sprintf(bareFacts, 1))
	f.Add("time=1\ndisk=images 1 /\nufw=80,1:9/tcp DENY IN Anywhere\nzone=a\nzone_ports=1-\nsystem=\x1b[2J\nlistener=:\noptions=--addr\nstatus={}")
	f.Fuzz(func(t *testing.T, text string) {
		parsed, err := parseFacts(text)
		m := &machine{facts: parsed, inspected: err == nil}
		makePlan([]*machine{m}, testRelease, Config{})
		if strings.Contains(fmt.Sprint(m.problems), "\x1b") {
			t.Errorf("problems = %q, want no escape sequence", m.problems)
		}
	})
}

func FuzzPackageName(f *testing.F) {
	for name, want := range map[string]platform{
		"orch_1.0~rc1+ab_amd64.deb": {"deb", "amd64"}, "orch-1.0+ab-1.aarch64.rpm": {"rpm", "arm64"}, "orchd_1_amd64.cdx.json": {},
	} {
		if _, got := parsePackageName(name); got != want {
			f.Errorf("%s: platform = %v, want %v", name, got, want)
		}
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		if version, p := parsePackageName(name); (version == "") != (p.arch == "") || !strings.HasSuffix(name, p.format) {
			t.Errorf("%q: got version %q for %v", name, version, p)
		}
	})
}

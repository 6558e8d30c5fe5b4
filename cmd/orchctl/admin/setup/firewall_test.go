package setup

import (
	"fmt"
	"strings"
	"testing"
)

const (
	ufwActive = `Status: active
Logging: on (low)
Default: deny (incoming), allow (outgoing), disabled (routed)
New profiles: skip

To                         Action      From
--                         ------      ----
22/tcp (OpenSSH)           ALLOW IN    Anywhere
`
	zoneDefault = "public\n  target: default\n  services: ssh\n  ports: \n  source-ports: 80/tcp\n  rich rules: \n"
)

func TestUFWRules(t *testing.T) {
	const allow = "ufw allow 80/tcp"
	for rules, want := range map[string]string{
		"Default: allow (incoming)":                            "",
		"80,443/tcp ALLOW IN 127.0.0.1":                        "",
		"80 LIMIT IN Anywhere":                                 "",
		"80,443/tcp (Nginx Full) ALLOW IN Anywhere":            "",
		"10.0.0.1 1:1024/tcp ALLOW IN 10.0.0.0/8":              "",
		"Anywhere on eth0 ALLOW IN Anywhere":                   "",
		"Anywhere DENY IN 192.0.2.7\n80/tcp ALLOW IN Anywhere": "",
		"Anywhere on tailscale0 ALLOW IN Anywhere":             allow,
		"Anywhere ALLOW IN 10.0.0.2":                           allow,
		"8080/tcp ALLOW IN Anywhere # not 80":                  allow,
		"80/udp ALLOW IN Anywhere":                             allow,
		"80/tcp ALLOW OUT Anywhere":                            allow,
		"80/tcp (v6) ALLOW IN Anywhere (v6)":                   allow,
		"Default: allow (incoming)\n80/tcp DENY IN Anywhere":   allow,
		"80 DENY IN Anywhere":                                  "ufw prepend allow 80/tcp",
	} {
		m := &machine{facts: facts{defaultInterface: "eth0", ufw: strings.Split(ufwActive+rules, "\n")}}
		if got := m.ufwCommand(80); got != want {
			t.Errorf("%q: command = %q, want %q", rules, got, want)
		}
	}
}

func TestFirewalldZones(t *testing.T) {
	for _, c := range []struct {
		files files
		want  string
	}{
		{files{"zone-public": "  services: http ssh\n  ports: 400-500/tcp\n"}, "[]"},
		{files{"eth0-zone": "trusted", "zone-trusted": "  target: ACCEPT\n"}, "[]"},
		{files{"eth0-zone": "dmz", "zone-dmz": "  services: http\n"}, "--zone=dmz --add-port=443/tcp &&"},
		{files{"source-zones": "lb\n  sources: 10.0.0.9\n", "zone-lb": "  services: http https\n"}, "[]"},
		{files{"source-zones": "trusted\n  sources: 10.0.0.2\n", "zone-trusted": "  target: ACCEPT\n"}, "80/tcp --add-port=443"},
		{files{"zone-public": "\trule service name=\"http\" accept\n\trule port port=\"443\" protocol=\"tcp\" accept\n"}, "[]"},
	} {
		s := newStandIn(t, "Rocky 9", files{"zone-public": zoneDefault})
		s.write(c.files)
		var m machine
		m.inspect(t.Context(), "2")
		if m.checkFirewall(); !strings.Contains(fmt.Sprint(m.problems), c.want) {
			t.Errorf("%q: problems = %q, want %q", c.files, m.problems, c.want)
		}
	}
}

func TestClosedClusterPortNamesTheFirewallCommand(t *testing.T) {
	for facts, want := range map[string]string{"ufw=Status: active": "'ufw allow from 10.0.0.2'", "zone=public": "--zone=trusted --add-source=10.0.0.2 "} {
		m := newMachine(t, 1, facts)
		m.reportClosedPorts([]*machine{m, newMachine(t, 2, "")}, clusterPorts(false), nil)
		if !strings.Contains(fmt.Sprint(m.problems), want) {
			t.Errorf("%s: problems = %q, want %q", facts, m.problems, want)
		}
	}
}

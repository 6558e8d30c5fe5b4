package compose

import (
	"slices"
	"strings"
	"testing"

	"orch/fsm"
)

const traefikService = "  proxy: {image: 'traefik:3', volumes: ['/var/run/docker.sock:/var/run/docker.sock']}\n"

// readWithTraefik reads a service with the given keys, in which Traefik's labels are abbreviated.
func readWithTraefik(t *testing.T, keys, otherServices string) (Project, error) {
	t.Helper()
	keys = strings.NewReplacer("R.", "traefik.http.routers.", "S.", "traefik.http.services.",
		".PORT", ".loadBalancer.server.port").Replace(keys)
	content := "services:\n  web: {image: traefik/whoami, " + keys + "}\n" + otherServices
	return Read(t.Context(), writeProject(t, nil), []byte(content), map[string]string{"DOMAIN": "a.test"})
}

func TestRefusalShowsHostsForTraefikRules(t *testing.T) {
	const rule = "'R.a.rule=Host(`a.test`)'"
	for _, c := range []struct{ name, keys, want, uncovered string }{
		{"list", "labels: [" + rule + "]", "hosts: [a.test]", ""},
		{"map", "labels: {R.a.rule: 'Host(`${DOMAIN}`)', S.x.PORT: 81}", "hosts: [a.test], container_port: 81", ""},
		{"Swarm", "deploy: {labels: [" + rule + "]}", "hosts: [a.test]", ""},
		{"several hosts", "labels: ['R.a.rule=(Host(`c.test`, `B.test`) || Host(\"a.test\"))']",
			"hosts: [c.test, b.test, a.test]", ""},
		{"HTTP and HTTPS", "labels: [" + rule + ", 'R.b.rule=Host(`a.test`)']", "hosts: [a.test]", ""},
		{"invalid port", "labels: [" + rule + ", S.x.PORT=70000]", "hosts: [a.test]", ""},
		{"two ports", "labels: [" + rule + ", R.a.service=y@docker, 'R.b.rule=Host(`b.test`)', R.b.service=x, " +
			"S.x.PORT=81, S.y.PORT=82]", "hosts: [a.test], container_port: 82", "router b"},
		{"another rule", "labels: [" + rule + ", 'R.b.rule=Path(`/b`)']", "hosts: [a.test]", "router b"},
		{"middlewares", "labels: [" + rule + ", R.a.middlewares=auth]", "hosts: [a.test]", "the middlewares of router a"},
	} {
		t.Run(c.name, func(t *testing.T) {
			line := "x-orch: {" + c.want + "}"
			want := "write '" + line + "' instead"
			if c.uncovered != "" {
				want += ". That does not replace " + c.uncovered
			}
			_, err := readWithTraefik(t, c.keys, traefikService)
			if err == nil || !strings.Contains(err.Error(), want+"\n") || !strings.Contains(err.Error(), ":2: services.web.") {
				t.Errorf("error = %v, want line 2 and %q", err, want)
			}
			p, err := readWithTraefik(t, c.keys, "")
			if err != nil || !strings.Contains(strings.Join(p.Notes, "\n"), want) {
				t.Errorf("without Traefik: notes = %q, error = %v, want the note %q", p.Notes, err, want)
			}
			p, err = readWithTraefik(t, c.keys+", "+line, "")
			if err != nil || !p.Specs[0].Public() || !slices.Contains(p.Specs[0].Hosts, "a.test") {
				t.Errorf("with the advice: specs = %+v, error = %v, want a.test to be served", p.Specs, err)
			}
		})
	}
}

func TestOtherTraefikRulesGetNoHosts(t *testing.T) {
	for _, keys := range []string{
		"labels: ['R.a.rule=Host(`a.test`) && PathPrefix(`/api`)']",
		"labels: ['R.a.rule=(Host(`a.test`) || Host(`b.test`)) && ClientIP(`10.0.0.0/8`)']",
		"labels: ['R.a.rule=!Host(`a.test`)']",
		"labels: ['R.a.rule=HostRegexp(`a.test`)']",
		"labels: ['R.a.rule=Host(`${UNSET:-}`)']",
		"labels: ['R.a.rule=Host(`a.test`)', traefik.enable=false]",
		"labels: ['R.a.rule=Host(`a.test`)', R.a.service=api@internal]",
		"labels: ['R.a.rule=Host(`a.test`)'], x-orch: {hosts: [a.test]}",
	} {
		_, err := readWithTraefik(t, keys, traefikService)
		if err == nil || strings.Contains(err.Error(), "services.web") {
			t.Errorf("%s: error = %v, want only that of the socket", keys, err)
		}
	}
}

func FuzzParseHostRule(f *testing.F) {
	f.Add("(Host(`a.test`, `b.test`) || Host(\"c.test\"))")
	f.Add("Host(`a.test`) && !Path(`/`)")
	f.Fuzz(func(t *testing.T, rule string) {
		for _, host := range parseHostRule(rule) {
			if !fsm.ValidHost(host) || strings.ContainsAny(rule, "&!") {
				t.Errorf("rule %q gives the host %q, want none", rule, host)
			}
		}
	})
}

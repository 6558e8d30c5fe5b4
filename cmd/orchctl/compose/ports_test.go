package compose

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

// convertServices converts a file with one service on each line, starting at line 2. A line that
// starts with ^ is a top-level key.
func convertServices(t *testing.T, cluster Cluster, lines ...string) (Project, error) {
	t.Helper()
	text := strings.ReplaceAll("services:\n  "+strings.Join(lines, "\n  ")+"\n", "  ^", "")
	return readFor(t.Context(), writeProject(t, nil), []byte(text), nil, cluster)
}

func mustConvertServices(t *testing.T, cluster Cluster, lines ...string) Project {
	t.Helper()
	p, err := convertServices(t, cluster, lines...)
	if err != nil {
		t.Fatalf("%q: %v", lines, err)
	}
	return p
}

// runningCluster returns an upgraded cluster that runs a project with the defaults of a level.
func runningCluster(p Project, defaultsLevel int) Cluster {
	c := Cluster{Running: map[string]appspec.Spec{}, PortOwners: map[int]string{}}
	for _, s := range p.Specs {
		s, _ = s.MapSecrets(func(_, _, _ string) (string, error) { return "sealed", nil })
		s.DefaultsLevel = defaultsLevel
		c.Running[s.Name], c.PortOwners[s.PublicPort] = s, s.Name
		for _, port := range s.Ports {
			c.PortOwners[port.Public] = s.Name
		}
		if servesRoot(s) {
			c.RootOwner = s.Name
		}
	}
	return c
}

// exposures summarizes each spec as its protocol and container port, its routes, and its published
// ports.
func exposures(p Project) string {
	var out []string
	for _, s := range p.Specs {
		words := append([]string{fmt.Sprintf("%s=%s/%d", s.Name, cmp.Or(s.Protocol, appspec.HTTP), s.ContainerPort)}, s.Hosts...)
		words = append(words, s.Routes...)
		if s.PublicPort != 0 {
			words = append(words, fmt.Sprintf("public_port:%d", s.PublicPort))
		}
		for _, port := range s.Ports {
			words = append(words, strings.TrimPrefix(fmt.Sprintf("%s:%d:%d", port.Address, port.Public, port.Container), ":"))
		}
		out = append(out, strings.Join(words, " "))
	}
	slices.Sort(out)
	return strings.Join(out, ", ")
}

func TestPublishedPortsStayWhereTheFileSays(t *testing.T) {
	for services, want := range map[string]string{
		"a: {image: x, ports: ['3000:3000', '222:22']}":                                                                         "a=http/3000 3000:3000 222:22",
		"a: {image: x, ports: ['80:1234']}":                                                                                     "a=http/1234 /",
		"a: {image: x, ports: ['0.0.0.0:8080:80', '[::]:8080:80']}":                                                             "a=http/80 8080:80",
		"a: {image: x, ports: ['127.0.0.1:3100:8080', '[::1]:3100:8080']}":                                                      "a=http/8080 127.0.0.1:3100:8080",
		"a: {image: x, ports: ['7000-7002:7100-7102']}":                                                                         "a=tcp/7100 public_port:7000 7001:7101 7002:7102",
		"a: {image: x, ports: ['8000:5432']}":                                                                                   "a=tcp/5432 8000:5432",
		"a: {image: x, ports: ['443:443', '80:80']}":                                                                            "a=http/80 / 443:443",
		"a: {image: x, ports: ['443:443']}":                                                                                     "a=tcp/443 443:443",
		"a: {image: x, ports: ['80']}":                                                                                          "a=http/80 30000:80",
		"a: {image: x, ports: ['5432']}":                                                                                        "a=tcp/5432 public_port:5432",
		"a: {image: x, ports: ['9100-9105:3000']}":                                                                              "a=http/3000 9100:3000",
		"a: {image: x, ports: ['80']}|b: {image: x, ports: ['0:80']}":                                                           "a=http/80 30000:80, b=http/80 30001:80",
		"a: {image: x, ports: ['3000']}|b: {image: x, ports: ['3000:3000']}":                                                    "a=http/3000 30000:3000, b=http/3000 3000:3000",
		"a: {image: x, ports: ['3001:8080']}|b: {image: x, ports: ['80:8080']}":                                                 "a=http/8080 3001:8080, b=http/8080 /",
		"a: {image: x, ports: ['8081:80']}|b: {image: x, ports: ['8082:80']}":                                                   "a=http/80 8081:80, b=http/80 8082:80",
		"a: {image: x, ports: ['80:80'], x-orch: {private: true}}":                                                              "a=http/80",
		"a: {image: x, ports: ['81:80', '443:443'], x-orch: {routes: []}}":                                                      "a=http/80 81:80 443:443",
		"a: {image: x, ports: ['5432:5432'], x-orch: {routes: []}}":                                                             "a=tcp/5432 public_port:5432",
		"a: {image: x, ports: ['81:80'], x-orch: {routes: []}}|b: {image: x, ports: ['82:80']}":                                 "a=http/80 81:80, b=http/80 82:80",
		"a: {image: x, ports: ['81:80'], x-orch: {protocol: tcp, public_port: 82}}":                                             "a=tcp/80 public_port:82",
		"a: {image: x, ports: ['80:80', '443:443'], x-orch: {hosts: [a.example]}}":                                              "a=http/80 a.example /",
		"a: {image: x, ports: ['81:80'], x-orch: {hosts: [a.example]}}|b: {image: x, ports: ['81:80'], x-orch: {routes: [/b]}}": "a=http/80 a.example / 81:80, b=http/80 /b",
		"a: {image: x, ports: ['81:80'], networks: [n]}|^networks: {n: {internal: true}}":                                       "a=tcp/8000",
	} {
		lines := strings.Split(services, "|")
		p := mustConvertServices(t, Cluster{}, lines...)
		if got := exposures(p); got != want {
			t.Errorf("%s: got %s, want %s", services, got, want)
		}
		if got := exposures(mustConvertServices(t, runningCluster(p, appspec.ComposeLevel), lines...)); got != want {
			t.Errorf("%s: applied again, got %s, want %s", services, got, want)
		}
	}
}

func TestProtocolAndHealthTypeNeedEvidence(t *testing.T) {
	for services, want := range map[string]string{
		"a: {image: x}":                       "tcp none",
		"a: {image: x, ports: ['2283:2283']}": "tcp tcp",
		"a: {image: x, ports: ['3310:3310']}": "tcp tcp",
		"a: {image: x, ports: ['8443:8443']}": "tcp tcp",
		"a: {image: x, ports: ['8200:8200'], environment: {URL: 'http://localhost:8200'}}": "http tcp",
		"a: {image: x, ports: ['8080:8080'], environment: {GRPC_PORT: '8080'}}":            "tcp tcp",
		"a: {image: x, ports: ['8080:8080']}|b: {image: x, command: 'https://a:8080'}":     "tcp tcp",
		"a: {image: x}|b: {image: x, command: 'http://a:4317'}":                            "tcp tcp",
		"a: {image: x}|b: {image: x, command: 'uwsgi_pass a:8000'}":                        "tcp tcp",
		"a: {image: x, container_name: api}|b: {image: x, command: 'http://api:8000'}":     "http tcp",
		"a: {image: x}|b: {image: x, command: 'http://data:8000'}":                         "tcp none",
		"a: {image: x, expose: [3000], command: work}":                                     "http none",
		"a: {image: x, ports: ['3000'], command: work}|b: {image: x, ports: ['3000']}":     "http none",
		"a: {image: postgres}":                            "tcp tcp",
		"a: {image: postgres, command: psql}":             "tcp none",
		"a: {image: postgres, environment: {PGPORT: 77}}": "tcp none",
		"a: {image: x, x-orch: {health: {path: /up}}}":    "http http",
	} {
		a := findSpec(t, mustConvertServices(t, Cluster{}, strings.Split(services, "|")...), "a")
		if got := cmp.Or(a.Protocol, appspec.HTTP) + " " + a.HealthType(); got != want {
			t.Errorf("%s: protocol and health type are %s, want %s", services, got, want)
		}
	}
}

func TestNetworkingErrors(t *testing.T) {
	for services, want := range map[string][]string{
		"a:|  image: x|  ports:|  - 10-12:10-12|  - 20-22:20-22/udp":                                                 {":6: services.a.ports[1]: the nodes publish only TCP, not UDP"},
		"a: {image: x, ports: ['192.0.2.1:81:80']}":                                                                  {":2: services.a.ports[0]: ", "192.0.2.1: remove the address"},
		"a: {image: x, ports: ['81:80']}|b: {image: x, ports: ['81:22']}":                                            {":3: services.b.ports[0]: port 81 is already published by ", ":2: services.a.ports[0]"},
		"a: {image: x, ports: ['80:80']}|b: {image: x, ports: ['80:81']}":                                            {":3: services.b.ports[0]: port 80 is already published by ", "hosts"},
		"a: {image: x, ports: ['127.0.0.1:80:80']}":                                                                  {"such as 8080:80"},
		"a: {image: postgres, ports: ['80:5432']}":                                                                   {"only plain HTTP"},
		"a: {image: x, ports: ['1000-1200:1000-1200']}":                                                              {"at most 128 ports"},
		"a_b: {image: x}|a.b: {image: x}":                                                                            {":3: services.a.b: its name in the cluster would be a-b", ":2: services.a_b"},
		"a: {image: x, hostname: h}|b: {image: x, hostname: h}|c: {image: x, command: 'ping h'}":                     {":3: services.b.hostname: the name h can lead to only one service"},
		"a: {image: x}|b: {image: x}|c: {image: x, links: ['a:b']}":                                                  {":4: services.c.links[0]: the name b"},
		"a: {image: x, external_links: ['other_db_1:db']}":                                                           {"use its service name"},
		"a: {image: x, scale: 2}|b: {image: x, command: demo-a-2}|^name: demo":                                       {"replicas have no names"},
		"a: {image: x, networks: {default: {ipv4_address: 172.20.0.2}}}|b: {image: x, command: 'dns 172.20.0.2#53'}": {"ipv4_address: b uses the address 172.20.0.2"},
		"a: {image: x, networks: [lan]}|^networks: {lan: {driver: macvlan}}":                                         {"services.a.networks.lan: ", "macvlan"},
	} {
		_, err := convertServices(t, Cluster{}, strings.Split(services, "|")...)
		for _, w := range want {
			if err == nil || !strings.Contains(err.Error(), w) || strings.Contains(err.Error(), "\n") {
				t.Errorf("%s: error = %v, want only one, with %q", services, err, w)
			}
		}
	}
}

func TestNetworkingNotes(t *testing.T) {
	for services, want := range map[string]string{
		"a: {image: x, networks: [m, n]}|b: {image: x, networks: [n]}|^networks: {m: {}, n: {}}": "",
		"a: {image: x, networks: [m]}|b: {image: x, networks: [n]}|^networks: {m: {}, n: {}}":    "",
		"a: {image: x, networks: [n]}|^networks: {n: {internal: true}}":                          "",
		"a: {image: x, networks: [n]}|^networks: {n: {external: true}}":                          "--share",
		"a: {image: x, networks: {default: {ipv4_address: 172.20.0.2}}}":                         "",
		"a: {image: x, expose: [514/udp]}":                                                       "only TCP",
		"a: {image: x}|b: {image: x, command: 'udp://a:514'}":                                    "only TCP",
		"a: {image: x, environment: [A, B]}|b: {image: x, environment: [B, C]}":                  "or in .env: A, B, C",
	} {
		notes := mustConvertServices(t, Cluster{}, strings.Split(services, "|")...).Notes
		if want == "" && len(notes) > 0 || want != "" && (len(notes) != 1 || !strings.Contains(notes[0], want)) {
			t.Errorf("%s: notes = %q, want %q", services, notes, want)
		}
	}
}

func TestPort80StaysWithItsOwner(t *testing.T) {
	const a, b = "a: {image: x, ports: ['8081:80']}", "b: {image: x, ports: ['8082:80']}"
	cluster := runningCluster(mustConvertServices(t, Cluster{}, withPort80(b)), appspec.ComposeLevel)
	if got, want := exposures(mustConvertServices(t, cluster, a, b)), "a=http/80 8081:80, b=http/80 / 8082:80"; got != want {
		t.Errorf("with a second web service: got %s, want %s", got, want)
	}
	cluster.Running = nil
	p := mustConvertServices(t, cluster, a)
	if got, want := exposures(p), "a=http/80 8081:80"; got != want || len(p.Notes) != 1 || !strings.Contains(p.Notes[0], "service b has it") {
		t.Errorf("in a second project: got %s with notes %q, want %s and a note", got, p.Notes, want)
	}
}

func TestPort443WithCertificates(t *testing.T) {
	const edge = "a: {image: x, ports: ['80:80', '443:443']}"
	if _, err := convertServices(t, Cluster{HasCertificates: true}, edge); err == nil || !strings.Contains(err.Error(), "x-orch: {hosts:") {
		t.Errorf("new service: error = %v, want advice to use hosts", err)
	}
	cluster := runningCluster(mustConvertServices(t, Cluster{Level: appspec.ComposeLevel - 1}, edge), 0)
	cluster.HasCertificates = true
	if got := exposures(mustConvertServices(t, cluster, edge)); got != "a=http/80 /" {
		t.Errorf("running service: got %s, want only port 80", got)
	}
}

// The first results are those of the release before appspec.ComposeLevel.
func TestEarlierServicesKeepTheirAddressesAndContainers(t *testing.T) {
	for services, want := range map[string][2]string{
		"a: {image: x, container_name: cc, ports: ['3310:3310', '53:53/udp', '222:22']}": {"a=http/3310 /", "a=http/3310 / 3310:3310 222:22"},
		"a: {image: x, ports: ['192.0.2.1:5432:5432']}":                                  {"a=tcp/5432 public_port:5432", "a=tcp/5432 public_port:5432"},
		"a: {image: x, ports: ['6000-6005:5432']}":                                       {"a=tcp/5432 public_port:5432", "a=tcp/5432 public_port:5432"},
		"a: {image: x, ports: ['127.0.0.1:81:80']}":                                      {"a=http/80", "a=http/80 127.0.0.1:81:80"},
		"a: {image: x, ports: ['50051:50051']}":                                          {"a=http2/50051 /", "a=http2/50051 / 50051:50051"},
		"a: {image: x}|b: {image: x, command: 'http://a:7000'}":                          {"a=http/7000, b=http/8000", "a=http/7000, b=http/8000"},
		"a_b: {image: x, x-orch: {name: ab}}":                                            {"ab=http/8000", "ab=http/8000"},
	} {
		lines := strings.Split(services, "|")
		stored := lines
		if strings.HasSuffix(want[0], " /") {
			stored = []string{withPort80(services)}
		}
		before := mustConvertServices(t, Cluster{Level: appspec.ComposeLevel - 1}, stored...)
		after := mustConvertServices(t, runningCluster(before, appspec.ComposeLevel-1), lines...)
		if got := [2]string{exposures(before), exposures(after)}; got != want {
			t.Errorf("%s: before and after the upgrade: got %q, want %q", services, got, want)
		}
		for i, s := range before.Specs {
			if level, key := fsm.RequiredLevel(fsm.PutService{Spec: s}); level >= appspec.ComposeLevel {
				t.Errorf("%s: %s needs level %d", services, key, level)
			}
			if !appspec.SameContainers(s, after.Specs[i]) {
				t.Errorf("%s: the upgrade changes\n%+v to\n%+v", services, s, after.Specs[i])
			}
		}
	}
	for _, services := range []string{"a_b: {image: x}", "a: {image: x, ports: ['81:80']}|b: {image: x, ports: ['80:80']}"} {
		_, err := convertServices(t, Cluster{Level: appspec.ComposeLevel - 1}, strings.Split(services, "|")...)
		if err == nil || !strings.Contains(err.Error(), "orchctl upgrade --finish") {
			t.Errorf("%s: error = %v, want advice to finish the upgrade", services, err)
		}
	}
}

func TestNamesBecomeAliases(t *testing.T) {
	long := strings.Repeat("x", 40)
	p := mustConvertServices(t, Cluster{},
		"Main_DB: {image: x}", "2fa.web: {image: x, hostname: mail, domainname: example.org}", long+": {image: x, scale: 2}",
		"pages: {image: x, container_name: site_pages, networks: {default: {aliases: [content, both]}}}",
		"kafka: {image: x, container_name: broker, environment: {DIR: /kafka, LISTENERS: 'plain://broker:9092'}}",
		"asker: {image: x, links: ['pages:origin'], command: demo-Main_DB-1, networks: {default: {aliases: [both]}}}", "^name: demo")
	for name, want := range map[string]string{
		"main-db": "main-db [demo-main_db-1 main_db]", "s-2fa-web": "mail [2fa.web mail mail.example.org]",
		long[:24] + "-bd913f": " [" + long + "]", "pages": "pages [content origin site_pages]", "kafka": "broker [broker]", "asker": "asker []",
	} {
		if s := findSpec(t, p, name); fmt.Sprint(s.Hostname, " ", s.Aliases) != want {
			t.Errorf("%s: host name and aliases are %s %s, want %s", name, s.Hostname, s.Aliases, want)
		}
	}
}

func TestSummaryNamesOnlyOpenPorts(t *testing.T) {
	for ports, want := range map[string]string{
		"[]":                              "a: HTTP on the hosts and routes in x-orch, reachable by name",
		"[{public: 2222, container: 22}]": "a: HTTP on the hosts and routes in x-orch, on the ports in x-orch, reachable by name",
	} {
		p := mustConvertServices(t, Cluster{}, "a: {image: x, ports: ['3000:3000'], x-orch: {hosts: [a.example], ports: "+ports+"}}")
		if !slices.Equal(p.Chosen, []string{want}) {
			t.Errorf("ports: %s: summary = %q, want %q", ports, p.Chosen, want)
		}
	}
}

package compose

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"orch/agent/api/specfile"
	"orch/fsm"
	"orch/fsm/appspec"
)

// convertWeb converts a file whose service web has the given keys, in flow style. others are more
// lines under services.
func convertWeb(t *testing.T, cluster Cluster, keys string, others ...string) (Project, error) {
	t.Helper()
	content := "services:\n  web: {image: web, " + keys + "}\n  " + strings.Join(others, "\n  ")
	return readFor(t.Context(), writeProject(t, map[string]string{"compose.yaml": content}), []byte(content), nil, cluster)
}

func mustConvertWeb(t *testing.T, cluster Cluster, keys string, others ...string) (appspec.Spec, Project) {
	t.Helper()
	p, err := convertWeb(t, cluster, keys, others...)
	if err != nil {
		t.Fatalf("%s: %v", keys, err)
	}
	return findSpec(t, p, "web"), p
}

const dockerOptions = `extra_hosts: ["host.docker.internal:host-gateway", "v6=[::1]"], tty: true, stdin_open: true, group_add: [44, video],
    dns_search: corp.example, sysctls: {net.core.somaxconn: 1024}, entrypoint: "", command: [], platform: linux/amd64,
    logging: {driver: json-file}, tmpfs: ["/run", "/tmp:size=1g,exec"], volumes: [{type: tmpfs, target: /c, tmpfs: {size: 1m, mode: 0o750}}],
    deploy: {placement: {constraints: [node.role == manager]}}, ports: ["80:80"]`

func TestNewServiceGetsDockersDefaultsAndOptions(t *testing.T) {
	got, p := mustConvertWeb(t, Cluster{}, dockerOptions)
	want := got
	want.ExtraHosts, want.DNSSearch = []string{"host.docker.internal:host-gateway", "v6:::1"}, []string{"corp.example"}
	want.GroupAdd, want.Sysctls = []string{"44", "video"}, map[string]string{"net.core.somaxconn": "1024"}
	want.Entrypoint, want.Command = []string{""}, nil
	want.TTY, want.StdinOpen, want.ImageTmp, want.AllowSetuid, want.ExposeInternal = true, true, true, true, true
	want.TmpfsOptions = map[string]string{"/run": "rw", "/tmp": "size=1g,exec", "/c": "size=1048576,mode=750"}
	want.Resources = appspec.Resources{MemoryMiB: appspec.Unlimited, CPUs: appspec.Unlimited, Pids: defaultPids}
	want.MaxBody, want.Timeout = appspec.Unlimited, appspec.Duration(time.Hour)
	if !reflect.DeepEqual(got, want) || len(p.Notes) > 0 {
		t.Errorf("web is\n%+v, want\n%+v\nand no notes, got %q", got, want, p.Notes)
	}
	if line := p.Limits(); !strings.Contains(line, "16384 processes") || !strings.Contains(line, "10 minutes") || strings.Contains(line, "\n") {
		t.Errorf("limits = %q, want one line with the process limit and the start deadline", line)
	}
	got.Source = appspec.SpecSource{}
	if _, err := specfile.Marshal(got); err != nil {
		t.Errorf("the spec cannot be exported: %v", err)
	}
}

func TestEarlierServiceKeepsItsContainers(t *testing.T) {
	before := specfile.Normalize(appspec.Spec{Name: "web", Image: "web", ContainerPort: 80, ReadOnly: new(false), Capabilities: []string{"default"},
		Tmpfs: []string{"/run", "/tmp", "/c"}, Health: appspec.Health{Type: appspec.HealthTCP}, Resources: appspec.Resources{MemoryMiB: 1024, Pids: 1024}})
	running := Cluster{Running: map[string]appspec.Spec{"web": before}}
	for name, cluster := range map[string]Cluster{"running": running,
		"not upgraded": {Level: appspec.ComposeLevel - 1}} {
		got, p := mustConvertWeb(t, cluster, dockerOptions+", healthcheck: {disable: false}")
		if !appspec.SameContainers(got, before) || got.MaxBody != before.MaxBody {
			t.Errorf("%s: web is\n%+v, want the containers of\n%+v", name, got, before)
		}
		if level, key := fsm.RequiredLevel(fsm.PutService{Spec: got}); name != "running" &&
			level >= appspec.ComposeLevel {
			t.Errorf("%s: needs level %d for %s", name, level, key)
		}
		if notes := strings.Join(p.Notes, "\n"); !strings.Contains(notes, "set extra_hosts under x-orch") || !strings.Contains(p.Limits(), "1024 MiB") {
			t.Errorf("%s: notes = %s, limits = %q; want what is ignored and what is limited", name, notes, p.Limits())
		}
	}
	got, _ := mustConvertWeb(t, running, "x-orch: {resources: {memory_mib: unlimited}, max_body: unlimited}")
	if got.Resources.MemoryMiB != appspec.Unlimited || got.MaxBody != appspec.Unlimited {
		t.Errorf("resources = %+v, max_body = %d; want x-orch to lift the limits", got.Resources, got.MaxBody)
	}
}

func TestNamedLimitsHaveDockersMeaning(t *testing.T) {
	const none = appspec.Unlimited
	for keys, want := range map[string]appspec.Resources{
		"mem_limit: 100m":                      {MemoryMiB: 100, SwapMiB: 100, CPUs: none, Pids: defaultPids},
		"mem_limit: 100m, memswap_limit: 100m": {MemoryMiB: 100, CPUs: none, Pids: defaultPids},
		"mem_limit: 100m, memswap_limit: -1":   {MemoryMiB: 100, SwapMiB: none, CPUs: none, Pids: defaultPids},
		"cpu_quota: 50000, pids_limit: -1":     {MemoryMiB: none, CPUs: 0.5, Pids: maxPids},
	} {
		if got, _ := mustConvertWeb(t, Cluster{}, keys); got.Resources != want {
			t.Errorf("%s: resources = %+v, want %+v", keys, got.Resources, want)
		}
	}
}

func TestHealthChecksOfNewServices(t *testing.T) {
	const waits = "app: {image: app, depends_on: {web: {condition: service_healthy}}}"
	for _, tc := range []struct{ keys, other, want string }{
		{"", "", "type: tcp"},
		{"", waits, "type: image, fallback: tcp, interval: 30s, timeout: 30s, failures: 3"},
		{"healthcheck: {disable: false}", "", "type: image, fallback: tcp, interval: 30s, timeout: 30s, failures: 3, ignore_after: 90s"},
		{"healthcheck: {disable: true}", "", "type: none"},
		{"healthcheck: {test: [CMD, a], retries: 5000, interval: 500ms, timeout: 2h, start_period: 1h}", waits,
			"type: command, command: [a], fallback: tcp, interval: 1s, timeout: 2h, failures: 5000, start_timeout: 1h41m40s"},
		{"healthcheck: {test: [CMD, a], retries: 99999999999, interval: 100h, timeout: 1ms}", "",
			"type: command, command: [a], fallback: tcp, interval: 24h, timeout: 50ms, failures: 1000000, start_timeout: 24h, ignore_after: 5m"},
	} {
		if !strings.Contains(tc.want, "start_timeout") {
			tc.want += ", start_timeout: 10m"
		}
		want, err := specfile.Parse("want", []byte("{name: a, image: a, health: {silence: 5m, "+tc.want+"}}"))
		if err != nil {
			t.Fatal(err)
		}
		if got, _ := mustConvertWeb(t, Cluster{}, "ports: ['80:80'], "+tc.keys, tc.other); !reflect.DeepEqual(got.Health, want[0].Health) {
			t.Errorf("%s %s: health = %+v, want %s", tc.keys, tc.other, got.Health, tc.want)
		}
	}
}

func TestPrivilegesAreRefusedOrNoted(t *testing.T) {
	for keys, want := range map[string]string{
		"cap_add: [NET_ADMIN]":              "services.web.cap_add[0]: NET_ADMIN is not granted",
		"network_mode: host":                "publish ports with ports:",
		"security_opt: ['seccomp=my.json']": "services.web.security_opt[0]: containers run with",
		"sysctls: [net.ipv4.ip_forward=1]":  "sysctls.net.ipv4.ip_forward: not allowed",
		"tmpfs: ['/a:rbind']":               `services.web.tmpfs: expected mount options`,
		"platform: wasi/wasm":               "only Linux containers",
	} {
		if _, err := convertWeb(t, Cluster{}, keys); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error = %v, want %q", keys, err, want)
		}
	}
	got, p := mustConvertWeb(t, Cluster{}, "cap_add: [SYS_NICE], security_opt: ['no-new-privileges:true'], labels: {orch.a: b, c: d}")
	if got.AllowSetuid || len(got.Capabilities) != 1 || len(got.Labels) != 1 || len(p.Notes) != 2 {
		t.Errorf("web = %+v, notes = %q; want no new privileges, and notes on the capability and the label", got, p.Notes)
	}
}

func TestServiceWithoutReplicasIsSkipped(t *testing.T) {
	_, p := mustConvertWeb(t, Cluster{}, "depends_on: [tool]", "tool: {image: tool, deploy: {replicas: 0}}")
	if len(p.Specs) != 1 || len(p.Notes) != 1 || !strings.Contains(p.Notes[0], "0 replicas") {
		t.Errorf("got %d services and notes %q, want only web and a note", len(p.Specs), p.Notes)
	}
}

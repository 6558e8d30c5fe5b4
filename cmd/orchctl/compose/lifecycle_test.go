package compose

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"orch/fsm/appspec"
)

func TestRestartAndDependsOn(t *testing.T) {
	const awaited = "\n  b: {image: x, depends_on: {a: {condition: service_completed_successfully}}}"
	earlier, notUpgraded := Cluster{Running: map[string]appspec.Spec{"a": {}}}, Cluster{Level: appspec.ComposeLevel - 1}
	for _, c := range []struct {
		services string // a's keys, and further services
		cluster  Cluster
		want     string // a's run_once, restart and depends_on, or an error
		note     string
	}{
		{services: "}", want: `false "on-failure" map[]`},
		{services: "restart: always}", want: `false "" map[]`},
		{services: "restart: unless-stopped}", want: `false "" map[]`},
		{services: "restart: on-failure}", want: `false "on-failure" map[]`},
		{services: "restart: no}", want: `false "no" map[]`},
		{services: "restart: 'no'}", want: `false "no" map[]`},
		{services: "restart: 'on-failure:3'}", want: `false "on-failure:3" map[]`},
		{services: "restart: 'on-failure:0'}", want: `false "on-failure" map[]`},
		{services: "deploy: {restart_policy: {condition: none}}}", want: `false "no" map[]`},
		{services: "deploy: {restart_policy: {condition: on-failure, max_attempts: 2}}}", want: `false "on-failure:2" map[]`},
		{services: "deploy: {restart_policy: {condition: any, max_attempts: 2}}}", want: `false "" map[]`, note: "limits only on-failure"},
		{services: "restart: no}", cluster: Cluster{Level: 22}, want: `false "on-failure" map[]`, note: "apply this file again after"},
		{services: "restart: on-failure}", cluster: Cluster{Level: 22}, want: `false "on-failure" map[]`},
		{services: "deploy: {restart_policy: {delay: 1s}}}", want: `false "" map[]`},
		{services: "restart: always, deploy: {restart_policy: {condition: on-failure}}}", want: `false "on-failure" map[]`},
		{services: "restart: sometimes}", want: `:2: services.a.restart: expected no, always`},
		{services: "}", cluster: earlier, want: `false "" map[]`},
		{services: "restart: no}", cluster: earlier, want: `false "no" map[]`},
		{services: "restart: on-failure}", cluster: earlier, want: `false "" map[]`, note: "created by an earlier release"},
		{services: "ports: ['80:80'], healthcheck: {test: [CMD, check]}}" + awaited, want: `true "" map[]`, note: "not published"},
		{services: "restart: 'on-failure:3'}" + awaited, want: `true "on-failure:3" map[]`},
		{services: "restart: always}" + awaited, want: `true "on-failure" map[]`, note: "only after a failure"},
		{services: "deploy: {mode: replicated-job, replicas: 2}}", want: `true "" map[]`},
		{services: "deploy: {mode: global-job}}", want: "services.a.deploy.mode: global-job is not supported"},
		{services: "x-orch: {run_once: true}}", want: `true "" map[]`},
		{services: "}" + awaited, cluster: notUpgraded, want: "orchctl upgrade --finish"},
		{services: "depends_on: [b]}\n  b: {image: x}", cluster: notUpgraded, want: `false "" map[]`, note: "apply the file again"},
		{services: "depends_on: [b]}\n  b: {image: x}", cluster: earlier, want: `false "" map[b:started]`},
		{services: "links: [b], depends_on: {c: {condition: service_healthy}}}\n  b: {image: x}\n  c: {image: x}",
			want: `false "on-failure" map[b:started c:healthy]`},
		{services: "depends_on: {b: {condition: service_healthy, required: false}}}\n  b: {image: x}", want: `map[b:healthy:optional]`},
		{services: "depends_on: {b: {condition: service_healthy, required: false}}}\n  b: {image: x}", cluster: Cluster{Level: 17},
			want: `map[b:healthy]`, note: "apply this file again after"},
		{services: "depends_on: {b: {condition: service_completed_successfully, required: false}}}\n  b: {image: x, profiles: [extra]}",
			want: `false "on-failure" map[]`, note: "profiles"},
	} {
		content := "services:\n  a: {image: x, " + c.services + "\n"
		p, err := readFor(t.Context(), filepath.Join(t.TempDir(), "compose.yaml"), []byte(content), nil, c.cluster)
		got, notes := fmt.Sprint(err), strings.Join(p.Notes, "\n")
		if err == nil {
			a := findSpec(t, p, "a")
			got = fmt.Sprintf("%t %q %v", a.RunOnce, a.Restart, a.DependsOn)
		}
		if !strings.Contains(got, c.want) || !strings.Contains(notes, c.note) || c.note == "" && notes != "" {
			t.Errorf("%sgot %s with notes %q, want %s with note %q", content, got, notes, c.want, c.note)
		}
	}
}

func TestOptionalWaitEndsWhenDockerWouldReportUnhealthy(t *testing.T) {
	for required, want := range map[string]time.Duration{"false": 7 * time.Second, "true": 0} {
		p := mustConvertServices(t, Cluster{}, "db: {image: x, healthcheck: {test: check, start_period: 1s, interval: 2s, retries: 3}}",
			"a: {image: x, depends_on: {db: {condition: service_healthy, required: false}}}",
			"b: {image: x, depends_on: {db: {condition: service_healthy, required: "+required+"}}}")
		if got := time.Duration(findSpec(t, p, "db").Health.IgnoreAfter); got != want {
			t.Errorf("required: %s: ignore_after = %s, want %s", required, got, want)
		}
	}
}

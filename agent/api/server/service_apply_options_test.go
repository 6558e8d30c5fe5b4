package server

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/agent/api/specfile"
	"orch/fsm"
	"orch/fsm/appspec"
)

func parseWeb(t *testing.T, keys string, compose bool) appspec.Spec {
	t.Helper()
	specs, err := specfile.Parse("web.yaml", []byte("name: web\nimage: web:1\nroutes: [/web]\n"+keys))
	if err != nil {
		t.Fatal(err)
	}
	specs[0].Source.Compose = compose
	return specs[0]
}

func raiseLevel(t *testing.T, n *fakeNode, level int) {
	t.Helper()
	if _, err := n.ProposeHere(t.Context(), fsm.SetLevel{Level: level, Seen: n.View().Applied}); err != nil {
		t.Fatal(err)
	}
}

func wantNoChange(t *testing.T, c *api.Client, what string, spec appspec.Spec) {
	t.Helper()
	if p, err := c.Plan(t.Context(), spec, api.ApplyOptions{}); err != nil || !p.Idle() {
		t.Errorf("%s: changes %+v, %v; want none", what, p.Changes, err)
	}
}

// applyWeb applies a spec, checks that neither it nor the output of get is a change afterwards,
// and describes container 2.
func applyWeb(t *testing.T, n *fakeNode, c *api.Client, spec appspec.Spec, o api.ApplyOptions) string {
	t.Helper()
	if err := c.Apply(t.Context(), spec, o); err != nil {
		t.Fatal(err)
	}
	wantNoChange(t, c, "the same file", spec)
	got, err := c.Spec(t.Context(), "web", 0)
	asYAML, yamlErr := specfile.Marshal(got)
	asJSON, jsonErr := json.Marshal(got)
	if err := errors.Join(err, yamlErr, jsonErr); err != nil {
		t.Fatal(err)
	}
	for _, file := range [][]byte{asYAML, asJSON} {
		back, err := specfile.Parse("get", file)
		if err != nil {
			t.Fatalf("%v\n%s", err, file)
		}
		wantNoChange(t, c, string(file), back[0])
	}
	sv, _ := n.View().Service("web")
	return fmt.Sprintf("hostname=%s init=%t", sv.Spec.HostnameOf(2), sv.Spec.HasInit())
}

func TestOnlyNewServicesGetHostnameAndInit(t *testing.T) {
	for _, tc := range []struct {
		name              string
		existing, compose bool
		steps             [][2]string // keys of the file, and the result
	}{
		{name: "new", steps: [][2]string{
			{"", "hostname=web-2 init=true"}, {"init: false\nhostname: shop", "hostname=shop init=false"}, {"", "hostname=web-2 init=true"},
		}},
		{name: "new from Compose", compose: true, steps: [][2]string{
			{"", "hostname=web-2 init=false"}, {"init: true", "hostname=web-2 init=true"}, {"", "hostname=web-2 init=false"},
		}},
		{name: "existing", existing: true, steps: [][2]string{
			{"env: {A: b}", "hostname= init=false"}, {"init: true\nhostname: shop", "hostname=shop init=true"}, {"hostname: shop", "hostname=shop init=false"},
		}},
		{name: "existing from Compose", existing: true, compose: true, steps: [][2]string{
			{"", "hostname= init=false"}, {"init: true", "hostname= init=true"},
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			n, c := atVolumeLevel(t)
			if tc.existing {
				applyWeb(t, n, c, parseWeb(t, "", tc.compose), api.ApplyOptions{})
			}
			raiseLevel(t, n, appspec.ContainerOptionsLevel)
			if tc.existing {
				wantNoChange(t, c, "the file from before the upgrade", parseWeb(t, "", tc.compose))
				wantNoChange(t, c, "init: false", parseWeb(t, "init: false", tc.compose))
			}
			for _, step := range tc.steps {
				if got := applyWeb(t, n, c, parseWeb(t, step[0], tc.compose), api.ApplyOptions{}); got != step[1] {
					t.Errorf("after %q: %s, want %s", step[0], got, step[1])
				}
			}
		})
	}
}

func TestRestoredServiceKeepsItsDefaults(t *testing.T) {
	for level, want := range map[int]string{0: "hostname= init=false", appspec.ContainerOptionsLevel: "hostname=web-2 init=true"} {
		n, c := atVolumeLevel(t)
		raiseLevel(t, n, appspec.ContainerOptionsLevel)
		spec := parseWeb(t, "", false)
		spec.DefaultsLevel = level
		if got := applyWeb(t, n, c, spec, api.ApplyOptions{Shadowed: true}); got != want {
			t.Errorf("with the defaults of level %d: %s, want %s", level, got, want)
		}
	}
}

func TestContainerOptionsNeedTheirLevel(t *testing.T) {
	const optionsIgnored = "hostname, init, shm_size, ulimits and file modes are ignored because the cluster has not " +
		"finished its upgrade. Apply this file again after 'orchctl upgrade --finish'"
	_, c := atVolumeLevel(t)
	for _, keys := range []string{"hostname: a", "init: true", "shm_size: 1g", "ulimits: {core: 0}", "files: [{target: /a, content: a, mode: 0600}]", "user: app", "user: 1:app"} {
		if _, err := c.Plan(t.Context(), parseWeb(t, keys, false), api.ApplyOptions{}); !errors.Is(err, fsm.ErrLevel) {
			t.Errorf("%s: %v, want %v", keys, err, fsm.ErrLevel)
		}
		if strings.HasPrefix(keys, "user") {
			continue // earlier releases refused it in a Compose file too
		}
		if p, err := c.Plan(t.Context(), parseWeb(t, keys, true), api.ApplyOptions{}); err != nil || !strings.Contains(p.Note, optionsIgnored) {
			t.Errorf("%s from Compose: note %q, %v; want it left out with a note", keys, p.Note, err)
		}
	}
}

func TestEqualContainerOptionsAreNoChange(t *testing.T) {
	n, c := atVolumeLevel(t)
	raiseLevel(t, n, appspec.ContainerOptionsLevel)
	const file = "user: app:www-data\nshm_size: %s\nulimits: {nofile: %s, core: 0, memlock: -1}\nfiles: [{target: /key, content: k, mode: %s}]"
	applyWeb(t, n, c, parseWeb(t, fmt.Sprintf(file, "1g", "4096", "0640"), false), api.ApplyOptions{})
	for _, values := range [][]any{{"1024MiB", "{soft: 4096, hard: 4096}", "0o640"}, {"1073741824", `"4096"`, `"640"`}} {
		wantNoChange(t, c, fmt.Sprint(values), parseWeb(t, fmt.Sprintf(file, values...), false))
	}
}

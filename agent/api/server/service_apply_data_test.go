package server

import (
	"cmp"
	"errors"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/agent/api/specfile"
	"orch/fsm"
	"orch/fsm/appspec"
)

// dataCase is a spec of the service db that is applied to a new cluster.
type dataCase struct {
	keys    string
	stored  []string // the keys of the service's revisions, none of which was checked
	manual  int
	compose bool
	options api.ApplyOptions
	level   int    // 0 is the newest
	refusal string // a part of it, or "" if the spec is accepted
}

func parseKeys(t *testing.T, keys string) appspec.Spec {
	t.Helper()
	specs, err := specfile.Parse("db.yaml", []byte("{name: db, image: 'db:1', private: true, "+keys+"}"))
	if err != nil {
		t.Fatal(err)
	}
	return specs[0]
}

// start serves a cluster whose images have those VOLUMEs.
func (c dataCase) start(t *testing.T, imageVolumes ...string) (*fakeNode, *api.Client) {
	t.Helper()
	n, _ := startLeader(t)
	commands := []fsm.Command{fsm.SetLevel{Level: cmp.Or(c.level, fsm.NewestLevel), Seen: n.View().Applied}}
	for _, keys := range c.stored {
		commands = append(commands, fsm.PutService{Spec: parseKeys(t, keys)})
	}
	if c.manual > 0 {
		commands = append(commands, fsm.ManualScale{Service: "db", Count: c.manual})
	}

	for _, command := range commands {
		if _, err := n.ProposeHere(t.Context(), command); err != nil {
			t.Fatal(err)
		}
	}
	return n, serve(t, nodeWithImageVolumes{fakeNode: n, paths: imageVolumes})
}

func (c dataCase) check(t *testing.T, imageVolumes ...string) {
	t.Helper()
	_, client := c.start(t, imageVolumes...)
	spec := parseKeys(t, c.keys)
	spec.Source.Compose = c.compose

	_, planErr := client.Plan(t.Context(), spec, c.options)
	for step, err := range map[string]error{"plan": planErr, "apply": client.Apply(t.Context(), spec, c.options)} {
		if c.refusal == "" && err != nil {
			t.Errorf("%s = %v, want no error", step, err)
		}
		isRefused := errors.Is(err, fsm.ErrVolumeConflict) && strings.Contains(err.Error(), c.refusal)
		if c.refusal != "" && !isRefused {
			t.Errorf("%s = %v, want a refusal with %q", step, err, c.refusal)
		}
	}
}

func TestImageVolumeNeedsAMountOrAScale(t *testing.T) {
	const refusal = "volumes: [{name: db-data, target: /data}]"
	for name, c := range map[string]dataCase{
		"a volume":          {keys: "volumes: [{name: data, target: /data}]"},
		"a tmpfs":           {keys: "tmpfs: [/data]"},
		"one container":     {keys: "scale: {max: 1}"},
		"the default range": {keys: "scale: {max: 10}"},
		"replicas":          {keys: "scale: {min: 2}"},
		"a target":          {keys: "scale: {cpu: 70}"},
		"another volume":    {keys: "volumes: [{name: config, target: /config}]"},
		"runs once":         {keys: "run_once: true"},
		"scaled by hand":    {stored: []string{""}, manual: 3},
		"restored":          {options: api.ApplyOptions{Shadowed: true}},
		"during an upgrade": {level: fsm.SafeDefaultsLevel - 1},

		"no scale":         {refusal: refusal},
		"only scale.min":   {keys: "scale: {min: 1}", refusal: refusal},
		"beside a cache":   {keys: "volumes: [{name: cache, target: /c, scope: node}]", refusal: refusal},
		"after an upgrade": {stored: []string{""}, refusal: refusal},
		"scale removed":    {stored: []string{"scale: {max: 1}"}, refusal: refusal},
	} {
		t.Run(name, func(t *testing.T) { c.check(t, "/data") })
	}

	t.Run("no VOLUME", func(t *testing.T) { dataCase{}.check(t) })
	t.Run("only scratch directories", func(t *testing.T) {
		dataCase{}.check(t, "/run", "/tmp", "/var/cache/nginx", "/var/log")
	})
}

// The output of 'orchctl get' states a scale.max of 10, although that is the default.
func TestImageVolumeAllowsTheOutputOfGet(t *testing.T) {
	n, client := dataCase{}.start(t, "/data")
	if err := client.Apply(t.Context(), parseKeys(t, "scale: {max: 10}"), api.ApplyOptions{}); err != nil {
		t.Fatal(err)
	}

	sv, _ := n.View().Service("db")
	file, err := specfile.Marshal(sv.Spec)
	if err != nil {
		t.Fatal(err)
	}
	specs, err := specfile.Parse("get", file)
	if err != nil {
		t.Fatal(err)
	}

	if p, err := client.Plan(t.Context(), specs[0], api.ApplyOptions{}); err != nil || !p.Idle() {
		t.Errorf("plan = %+v, %v; want no change for\n%s", p.Changes, err, file)
	}

	specs[0].Image = "db:2"
	if err := client.Apply(t.Context(), specs[0], api.ApplyOptions{}); err != nil {
		t.Errorf("apply with another image = %v, want no error for\n%s", err, file)
	}
}

func TestNewVolumeOfSeveralContainersNeedsAScope(t *testing.T) {
	const refusal = "scope: cluster"
	keys := func(volume string) string {
		return "scale: {max: 3}, volumes: [{name: data, target: /data" + volume + "}]"
	}
	unscoped := keys("")
	for name, c := range map[string]dataCase{
		"cluster":           {keys: keys(", scope: cluster")},
		"node":              {keys: keys(", scope: node")},
		"replica":           {keys: keys(", scope: replica")},
		"if_lost: begin":    {keys: keys(", if_lost: begin")},
		"if_lost: wait":     {keys: keys(", if_lost: wait")},
		"no scale":          {keys: "volumes: [{name: data, target: /data}]"},
		"one container":     {keys: "volumes: [{name: data, target: /data}], scale: {max: 1}"},
		"Compose":           {keys: unscoped, compose: true},
		"unchanged":         {keys: unscoped, stored: []string{unscoped}},
		"updated":           {keys: strings.Replace(unscoped, "3", "5", 1) + ", env: {A: b}", stored: []string{unscoped}},
		"restored":          {keys: unscoped, options: api.ApplyOptions{Shadowed: true}},
		"during an upgrade": {keys: unscoped, level: fsm.SafeDefaultsLevel - 1},

		"new service":     {keys: unscoped, refusal: refusal},
		"only scale.min":  {keys: strings.Replace(unscoped, "max", "min", 1), refusal: refusal},
		"new volume":      {keys: unscoped, stored: []string{"scale: {max: 3}"}, refusal: refusal},
		"scope removed":   {keys: unscoped, stored: []string{keys(", scope: node")}, refusal: refusal},
		"if_lost removed": {keys: unscoped, stored: []string{keys(", if_lost: wait")}, refusal: refusal},
	} {
		t.Run(name, func(t *testing.T) { c.check(t) })
	}
}

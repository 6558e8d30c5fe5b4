package server

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/agent/api/specfile"
	"orch/fsm"
	"orch/fsm/appspec"
)

func parseDB(t *testing.T, volume, rest string) appspec.Spec {
	t.Helper()
	specs, err := specfile.Parse("db.yaml", []byte("name: db\nimage: db:1\nroutes: [/db]\nvolumes: [{name: data, target: /data"+volume+"}]\n"+rest))
	if err != nil {
		t.Fatal(err)
	}
	return specs[0]
}

func atVolumeLevel(t *testing.T, commands ...fsm.Command) (*fakeNode, *api.Client) {
	t.Helper()
	n, c := startLeader(t)
	first := []fsm.Command{
		fsm.SetLevel{Level: fsm.VolumeLevel, Seen: n.View().Applied}, fsm.ReportVolumes{Node: "n1"},
		fsm.PutNode{Node: fsm.Node{ID: "n2", RaftAddr: "r2", APIAddr: "a2"}},
	}
	for _, command := range append(first, commands...) {
		if _, err := n.ProposeHere(t.Context(), command); err != nil {
			t.Fatal(err)
		}
	}
	return n, c
}

// applyAndDescribe applies a spec and describes what the state makes of it.
func applyAndDescribe(t *testing.T, n *fakeNode, c *api.Client, spec appspec.Spec) string {
	t.Helper()
	if err := c.Apply(t.Context(), spec, api.ApplyOptions{}); err != nil {
		t.Fatal(err)
	}
	if again, err := c.Plan(t.Context(), spec, api.ApplyOptions{}); err != nil || !again.Idle() {
		t.Errorf("the same file again: %+v, %v; want no change", again.Changes, err)
	}
	v := n.View()
	sv, _ := v.Service("db")
	file, err := specfile.Marshal(sv.Spec)
	if err != nil {
		t.Fatal(err)
	}
	back, _ := specfile.Parse("get", file)
	if again, err := c.Plan(t.Context(), back[0], api.ApplyOptions{}); err != nil || !again.Idle() {
		t.Errorf("the output of get: %+v, %v; want no change\n%s", again.Changes, err, file)
	}
	return fmt.Sprintf("scope=%s max=%d stop-first=%t", v.ScopeOf(sv.Spec.Volumes[0]), sv.Spec.Scale.Max, v.StopsFirst(sv.Spec))
}

func TestNewServiceGetsScope(t *testing.T) {
	for _, c := range []struct {
		volume, rest string
		compose      bool
		want         string
	}{
		{"", "", false, "scope=cluster max=1 stop-first=true"},
		{"", "scale: {min: 1, window: 1m}", false, "scope=cluster max=1 stop-first=true"},
		{", if_lost: wait", "", false, "scope=cluster max=1 stop-first=true"},
		{"", "scale: {max: 1}", false, "scope=cluster max=1 stop-first=true"},
		{"", "scale: {max: 10}", false, "scope= max=10 stop-first=false"},
		{"", "scale: {min: 2}", false, "scope= max=10 stop-first=false"},
		{", if_lost: begin", "", false, "scope= max=10 stop-first=false"},
		{", scope: node", "", false, "scope=node max=10 stop-first=false"},
		{", scope: cluster", "", false, "scope=cluster max=1 stop-first=true"},
		{", scope: cluster", "scale: {max: 10}", false, "scope=cluster max=10 stop-first=false"},
		{", scope: replica", "scale: {min: 3}", false, "scope=replica max=3 stop-first=true"},
		{"", "scale: {min: 3, max: 3}", true, "scope=cluster max=3 stop-first=true"},
	} {
		n, client := atVolumeLevel(t)
		spec := parseDB(t, c.volume, c.rest)
		spec.Source.Compose = c.compose
		if got := applyAndDescribe(t, n, client, spec); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestExistingServiceGetsAScopeOnlyWithDataOnOneNode(t *testing.T) {
	file := parseDB(t, "", "")
	running := []fsm.Command{fsm.PutService{Spec: file}, fsm.Place{Service: "db", Number: 1, Node: "n2", Port: 8100}}

	n, c := atVolumeLevel(t, running...)
	p, err := c.Plan(t.Context(), file, api.ApplyOptions{})
	if err != nil || planActions(p) != "1:keep" || p.Pause || !strings.Contains(p.Volumes[0].Note, "existing directory on n2") {
		t.Errorf("plan = %+v, %v; want the container kept and its directory adopted", p, err)
	}
	if got, want := applyAndDescribe(t, n, c, file), "scope=cluster max=1 stop-first=true"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if p, err := c.Plan(t.Context(), file, api.ApplyOptions{Restart: true}); err != nil || !p.Pause || planActions(p) != "1:renew" {
		t.Errorf("plan of a restart = %+v, %v; want a pause and no stand-in", p, err)
	}
	if err := c.Scale(t.Context(), "db", 2); err == nil || !strings.Contains(err.Error(), "scope: replica") {
		t.Errorf("scaling to 2 = %v, want an explanation", err)
	}

	for change, want := range map[[2]string]string{{", scope: cluster", "scale: {max: 2}"}: "write to it at once", {"", "nodes: {disk: ssd}"}: "orchctl volume move data"} {
		if p, err := c.Plan(t.Context(), parseDB(t, change[0], change[1]), api.ApplyOptions{}); err != nil || !p.Volumes[0].Warning || !strings.Contains(p.Volumes[0].Note, want) {
			t.Errorf("plan of %q = %+v, %v; want a warning with %q", change, p.Volumes, err, want)
		}
	}
	typo := parseDB(t, "", "")
	typo.Volumes[0].Name = "dtaa"
	if p, err := c.Plan(t.Context(), typo, api.ApplyOptions{}); err != nil || !strings.Contains(p.Note, "volume data is no longer mounted") {
		t.Errorf("plan with another volume = %+v, %v; want a note on the old one", p, err)
	}

	n, c = atVolumeLevel(t, append(running, fsm.ReportVolumes{Node: "n1", Directories: []fsm.FoundDirectory{{Key: "data"}}})...)
	if p, err := c.Plan(t.Context(), file, api.ApplyOptions{}); err != nil || !p.Idle() || !p.Volumes[0].Warning {
		t.Errorf("plan = %+v, %v; want no change, with a warning", p, err)
	}
	explicit := parseDB(t, ", scope: cluster", "")
	if _, err := c.Plan(t.Context(), explicit, api.ApplyOptions{}); !errors.Is(err, fsm.ErrVolumeAmbiguous) {
		t.Errorf("plan of scope: cluster = %v, want ErrVolumeAmbiguous", err)
	}
	explicit.Source.DataFrom = "n1"
	applyAndDescribe(t, n, c, explicit)
	if r, _ := n.View().Volume("data"); r.Node != "n1" {
		t.Errorf("record = %+v, want it on n1", r)
	}
}

func TestScopesAreLeftOutDuringAnUpgrade(t *testing.T) {
	spec := api.WithoutScopes(parseDB(t, ", scope: node", ""), fsm.VolumeLevel-1)
	if level, key := fsm.RequiredLevel(fsm.PutService{Spec: spec}); level >= fsm.VolumeLevel || spec.Volumes[0].IfLost != appspec.IfLostBegin {
		t.Errorf("spec = %+v needs level %d for %s; want if_lost: begin and an older level", spec.Volumes, level, key)
	}
	spec = api.WithoutScopes(parseDB(t, ", scope: node", ""), 1)
	if level, key := fsm.RequiredLevel(fsm.PutService{Spec: spec}); level > 1 {
		t.Errorf("spec = %+v needs level %d for %s; want one that the first release accepts", spec.Volumes, level, key)
	}
	n, c := startLeader(t)
	if got, want := applyAndDescribe(t, n, c, parseDB(t, "", "")), "scope= max=1"; !strings.HasPrefix(got, want) {
		t.Errorf("a file without scale: got %s, want %s", got, want)
	}
}

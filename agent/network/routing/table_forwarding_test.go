package routing

import (
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
	"orch/proxy"
	"orch/scripts/testkit/fixture"
)

func tableEntry(t *testing.T, v *fsm.State, name string) proxy.Service {
	t.Helper()
	for _, s := range Table(v, "n1", NewLocalRestarts(func() {})).Services {
		if s.Name == name {
			return s
		}
	}
	t.Fatalf("the table has no service %s", name)
	return proxy.Service{}
}

func TestForwardingDefaultsBeginWithTheirLevel(t *testing.T) {
	type forwarding struct{ buffer, keepAliveIfBusy, noKeepAlive bool }
	s := fixture.NewStore(t)
	put := func(keepAlive, buffer *bool) fsm.Command {
		spec := appspec.Spec{Name: "web", Image: "x", Private: true, KeepAlive: keepAlive, Buffer: buffer}
		return fsm.PutService{Spec: spec.WithDefaults()}
	}
	fixture.Apply(t, s, s.View().Applied+1, fsm.SetLevel{Level: fsm.SafeDefaultsLevel - 1, Seen: 1 << 20})

	for _, step := range []struct {
		name    string
		command fsm.Command
		want    forwarding
	}{
		{"keep_alive: false on 1.0.0", put(new(false), nil), forwarding{noKeepAlive: true}},
		{"no key on 1.0.0", put(nil, nil), forwarding{}},
		{"upgrade --finish", fsm.SetLevel{Level: fsm.SafeDefaultsLevel, Seen: 1 << 20},
			forwarding{buffer: true, keepAliveIfBusy: true}},
		{"keep_alive: true", put(new(true), nil), forwarding{buffer: true}},
		{"keep_alive: false", put(new(false), nil), forwarding{buffer: true, noKeepAlive: true}},
		{"buffer: false", put(nil, new(false)), forwarding{keepAliveIfBusy: true}},
		{"buffer: true", put(nil, new(true)), forwarding{buffer: true, keepAliveIfBusy: true}},
	} {
		fixture.Apply(t, s, s.View().Applied+1, step.command)

		web := tableEntry(t, s.View(), "web")
		if got := (forwarding{web.Buffer, web.KeepAliveIfBusy, web.NoKeepAlive}); got != step.want {
			t.Errorf("after %s: %+v, want %+v", step.name, got, step.want)
		}
	}
}

func TestOnlyAServiceThatStaysStoppedAnswersAtOnce(t *testing.T) {
	restoring := func(running ...string) fsm.ProjectHistory {
		return fsm.ProjectHistory{Rollback: fsm.DataRollback{Index: 7, Phase: fsm.RollbackRestoring, Running: running}}
	}
	deployedWithoutIt := fsm.ProjectHistory{Deployments: []fsm.Deployment{{Number: 1}}}

	for name, c := range map[string]struct {
		service fsm.Service
		history fsm.ProjectHistory
		want    bool
	}{
		"between two containers":   {service: fsm.Service{}},
		"stopped by a user":        {service: fsm.Service{Stopped: true}, want: true},
		"asleep":                   {service: fsm.Service{Stopped: true, Asleep: true}},
		"started later by apply":   {service: fsm.Service{Stopped: true, StartPending: true}},
		"removed by a rollback":    {fsm.Service{Stopped: true, StartPending: true}, deployedWithoutIt, true},
		"in a rollback with data":  {fsm.Service{Stopped: true}, restoring("web"), false},
		"stopped before that, too": {fsm.Service{Stopped: true}, restoring("db"), true},
	} {
		c.service.Name, c.history.Project = "web", "shop"
		c.service.Spec = appspec.Spec{Name: "web", Project: "shop"}.WithDefaults()
		v := &fsm.State{Level: fsm.NewestLevel, Services: []fsm.Service{c.service},
			Histories: []fsm.ProjectHistory{c.history}}

		if got := tableEntry(t, v, "web").Stopped; got != c.want {
			t.Errorf("%s: Stopped = %t, want %t", name, got, c.want)
		}
	}
}

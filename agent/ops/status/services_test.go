package status

import (
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestServiceWithoutHealthyContainerIsImpaired(t *testing.T) {
	const now = int64(1e12)
	longAgo := now - time.Hour.Milliseconds()
	noRows := func(v *fsm.State) { v.Containers = nil }
	for name, c := range map[string]struct {
		edit func(*fsm.State, *fsm.Service, *fsm.Container)
		want string // empty if it is not impaired
	}{
		"healthy":      {edit: func(_ *fsm.State, _ *fsm.Service, r *fsm.Container) { r.Status, r.Began = true, longAgo }},
		"first start":  {edit: func(*fsm.State, *fsm.Service, *fsm.Container) {}},
		"just applied": {edit: func(v *fsm.State, _ *fsm.Service, _ *fsm.Container) { noRows(v) }},
		"stop-first replacement": {edit: func(_ *fsm.State, _ *fsm.Service, r *fsm.Container) {
			r.Desired, r.DrainDeadline, r.Began = fsm.Stopped, now, longAgo
		}},
		"stopped":  {edit: func(_ *fsm.State, sv *fsm.Service, r *fsm.Container) { sv.Stopped, r.Failures = true, 1 }},
		"long run": {edit: func(_ *fsm.State, sv *fsm.Service, r *fsm.Container) { sv.Spec.RunOnce, r.Began = true, longAgo }},
		"completed": {edit: func(v *fsm.State, sv *fsm.Service, _ *fsm.Container) {
			noRows(v)
			sv.Spec.Restart, sv.Finished, sv.Revisions[0].At = appspec.RestartOnFailure, []fsm.FinishedContainer{{Build: 1, Number: 1}}, longAgo
		}},
		"crashing":      {func(_ *fsm.State, _ *fsm.Service, r *fsm.Container) { r.Failures, r.Reason = 1, "exit code 3" }, "exit code 3"},
		"never healthy": {func(_ *fsm.State, _ *fsm.Service, r *fsm.Container) { r.Began, r.Reason = longAgo, "refused" }, "refused"},
		"no node": {func(v *fsm.State, sv *fsm.Service, _ *fsm.Container) {
			noRows(v)
			sv.Spec.Nodes = map[string]string{"disk": "sdd"}
		}, "no node has disk=sdd"},
		"failed before command": {func(v *fsm.State, sv *fsm.Service, _ *fsm.Container) {
			noRows(v)
			sv.Revisions[0].Outcome, sv.Revisions[0].Reason = fsm.Failed, "the before command failed"
		}, "the before command failed"},
	} {
		spec := appspec.Spec{Name: "web", Image: "web:1"}.WithDefaults()
		v := &fsm.State{Level: fsm.NewestLevel, Nodes: []fsm.Node{{ID: "n1", Status: fsm.NodeAlive}},
			Services: []fsm.Service{{Name: "web", Spec: spec, Decision: fsm.Decision{Desired: 1},
				Revisions: []fsm.Revision{{Number: 1, Build: 1, Spec: spec, At: now, Outcome: fsm.Rolling}}}},
			Containers: []fsm.Container{{Service: "web", Number: 1, Build: 1, Node: "n1", Desired: fsm.Running, Observed: fsm.Running, Began: now}}}
		c.edit(v, &v.Services[0], &v.Containers[0])
		services, down := describeServices(v, now)
		if (len(down) > 0) != (c.want != "") || c.want != "" && !strings.Contains(down[0].Reason, "web has no healthy container: "+c.want) {
			t.Errorf("%s: impairments = %+v, want the cause %q", name, down, c.want)
		}
		if s := services[0]; c.want != "" && (s.State == api.StateUpdating || !strings.Contains(s.Cause, c.want)) {
			t.Errorf("%s: state = %s: %s, want a failure with the cause %q", name, s.State, s.Cause, c.want)
		}
		if name == "no node" && !strings.HasPrefix(services[0].ScaleReason, c.want) {
			t.Errorf("%s: reason = %q, want %q", name, services[0].ScaleReason, c.want)
		}
		if name == "no node" && (services[0].State != api.StateUnplaced || !strings.HasPrefix(services[0].Cause, c.want)) {
			t.Errorf("%s: state = %s: %s, want unplaced: %s", name, services[0].State, services[0].Cause, c.want)
		}
		if problems := observeProblems(v, nil, now).Problems; c.want != "" && len(problems) != 2 { // n1 has not responded
			t.Errorf("%s: problems to notify of = %+v, want one for web and one for n1", name, problems)
		}
	}
}

func TestBrokenPreviewIsNoProblemOfTheCluster(t *testing.T) {
	for parent, want := range map[string]int{"shop": 0, "": 3} {
		spec := appspec.Spec{Name: "shop-a-web", Project: "shop-a", Hosts: []string{"a-shop.example"}}.WithDefaults()
		v := &fsm.State{Level: fsm.NewestLevel, ACME: fsm.ACME{Directory: "https://acme.example"},
			Projects:     []fsm.Project{{Name: "shop-a", Isolated: true, Preview: fsm.Preview{Parent: parent}}},
			Separated:    []fsm.SeparatedProject{{Project: "shop-a", Names: appspec.Separated{Volumes: map[string]string{"data": "shop-a-data"}}}},
			Services:     []fsm.Service{{Name: spec.Name, Spec: spec, Decision: fsm.Decision{Desired: 1}, Revisions: []fsm.Revision{{Number: 1, Spec: spec}}}},
			Volumes:      []fsm.VolumeRecord{{Key: "shop-a-data", Missing: true}},
			Certificates: []fsm.Certificate{{Names: spec.Hosts, Reason: "rate limited"}}}
		services, down := describeServices(v, 1e12)
		impaired, problems := append(clusterImpairments(v, 1e12), down...), observeProblems(v, nil, 1e12).Problems
		if len(impaired) != want || len(problems) != want || services[0].Cause == "" {
			t.Errorf("parent %q: impairments = %+v, problems = %+v, cause = %q; want %d of each and a cause", parent, impaired, problems, services[0].Cause, want)
		}
	}
}

package fsm

import (
	"errors"
	"testing"

	"orch/fsm/appspec"
)

func storeForRun(spec appspec.Spec) PutService {
	return PutService{Spec: spec, Marks: appspec.SpecMarks{Compose: true, ForRun: true}}
}

func TestServiceForRunIsNoDeployment(t *testing.T) {
	c := newShop(t)
	c.do(SetLevel{Level: SafeDefaultsLevel, Seen: 1 << 20})
	c.deploy(DeploymentRequest{}, shopWeb(2))
	latest := c.latest().Number

	c.do(storeForRun(shopService("tools", 1)))
	c.wantNoChange(storeForRun(shopService("tools", 1)))
	c.do(storeForRun(shopService("tools", 2)))
	c.wantNoChange(StopService{Service: "tools"})
	c.wantNoChange(StopService{Service: "tools", IfPending: true})
	c.wantNoChange(StopService{Service: "tools", Stopped: true})
	if got := c.latest().Number; got != latest {
		t.Errorf("the latest deployment is %d, want still %d", got, latest)
	}

	c.deploy(DeploymentRequest{}, shopWeb(3))
	tools, _ := c.Service("tools")
	if _, listed := c.latest().Service("tools"); listed || !tools.Stopped || !tools.IsOnlyForRun() {
		t.Errorf("listed = %t, service = %+v; want it stopped and outside the deployment", listed, tools)
	}
}

func TestApplyDeploysAServiceForRun(t *testing.T) {
	c := newShop(t)
	c.do(SetLevel{Level: SafeDefaultsLevel, Seen: 1 << 20})
	spec := shopService("tools", 1)
	c.do(storeForRun(spec))

	c.do(PutService{Spec: spec})
	c.do(StopService{Service: "tools", IfPending: true})
	tools, _ := c.Service("tools")
	if entry, _ := c.latest().Service("tools"); !entry.Changed || tools.Stopped || tools.IsOnlyForRun() {
		t.Errorf("entry = %+v, service = %+v; want it started by a deployment", entry, tools)
	}

	if _, _, err := Apply(c.State, c.Applied+1, c.Term, c.Stamp, storeForRun(spec)); !errors.Is(err, ErrStale) {
		t.Errorf("storing the deployed service for run: err = %v, want %v", err, ErrStale)
	}
}

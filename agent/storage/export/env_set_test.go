package export

import (
	"testing"

	"orch/agent/cluster/pki"
	"orch/fsm"
	"orch/fsm/appspec"
)

// The rollout of a stopped service never ends, which must cost neither it nor the others their variables.
func TestSetVariablesReturnWithARestore(t *testing.T) {
	old, command := newState(t, oldCluster, "n1"), fsm.SetEnv{Request: "r1", By: "alice"}
	attachment := appspec.Attachment{Database: "shop", RestoreHint: "orchctl restore {time}"}
	for _, name := range []string{"web", "worker"} {
		old.do(fsm.PutService{Spec: service("shop", name)},
			fsm.EndRollout{Service: name, Revision: 1, Outcome: fsm.Good})
		sealed, err := pki.SealEnv(oldKey, name, "env_set=TOKEN", "plain token")
		if err != nil {
			t.Fatal(err)
		}
		command.Services = append(command.Services,
			fsm.ServiceEnv{Service: name, Base: 1, Values: map[string]string{"TOKEN": sealed},
				Attachments: map[string]appspec.Attachment{"TOKEN": attachment}})
	}
	old.do(fsm.StopService{Service: "worker", Stopped: true}, command,
		fsm.EndRollout{Service: "web", Revision: 2, Outcome: fsm.Good})
	e, err := exportOf(old.State).resealed(oldKey, newKey)
	if err != nil {
		t.Fatal(err)
	}
	s, _ := restore(t, e)
	for _, name := range []string{"web", "worker"} {
		sv, _ := s.Service(name)
		v := sv.Spec.EnvSet["TOKEN"]
		if text, err := pki.OpenEnv(newKey, name, "env_set=TOKEN", v.Value); text != "plain token" || v.By != "alice" {
			t.Errorf("TOKEN of %s = %q by %q, %v; want alice's value", name, text, v.By, err)
		}
		if v.Attachment != attachment {
			t.Errorf("attachment of %s = %+v, want %+v", name, v.Attachment, attachment)
		}
	}
}

func TestProjectWithOnlyKeptVariablesReturnsWithARestore(t *testing.T) {
	sealed, err := pki.SealEnv(oldKey, "web", "env_set=TOKEN", "plain token")
	if err != nil {
		t.Fatal(err)
	}
	old, put := newState(t, oldCluster, "n1"), fsm.PutService{Spec: service("shop", "web")}
	set := fsm.ServiceEnv{Service: "web", Base: 1, Values: map[string]string{"TOKEN": sealed}}
	old.do(put, fsm.SetEnv{By: "alice", Services: []fsm.ServiceEnv{set}}, fsm.RemoveService{Name: "web"})
	e, err := exportOf(old.State).resealed(oldKey, newKey)
	if err != nil {
		t.Fatal(err)
	}
	s, _ := restore(t, e)
	s.do(put)
	web, _ := s.Service("web")
	v := web.Spec.EnvSet["TOKEN"]
	if text, err := pki.OpenEnv(newKey, "web", "env_set=TOKEN", v.Value); text != "plain token" || v.By != "alice" {
		t.Errorf("TOKEN = %q by %q, %v; want alice's value", text, v.By, err)
	}
}

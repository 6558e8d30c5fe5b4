package export

import (
	"testing"

	"orch/agent/api/plan"
	"orch/fsm"
)

func TestRolledBackImageStaysHeldAfterARestore(t *testing.T) {
	old, spec := newState(t, oldCluster, "n1"), service("shop", "web")
	for i, key := range []string{"1:good", "1:bad"} {
		old.do(fsm.KeepImage{Key: key, Name: spec.Image}, fsm.PutService{Spec: spec, Fingerprint: key},
			fsm.EndRollout{Service: "web", Revision: uint64(i + 1), Outcome: fsm.Good})
	}
	old.do(fsm.RollBack{Service: "web", Left: 2, To: 1}, fsm.EndRollout{Service: "web", Revision: 3, Outcome: fsm.Good})

	s, p := restore(t, exportOf(old.State))
	for _, name := range p.names {
		s.do(name)
	}
	note := func() string {
		web, _ := s.Service("web")
		pushed, _ := s.PushedImage(spec.Image)
		return plan.HeldImageNote(web, spec.Image, fsm.Image{Fingerprint: pushed.Key}, 0)
	}
	wantText(t, "the note", note(), "keeps its running image", "(bad, before the restore)")
	if s.do(fsm.KeepImage{Key: "1:bad", Name: spec.Image}); note() != "" {
		t.Errorf("the note after a push = %q, want none", note())
	}
}

func TestImageNamesReturnToAClusterOfAnEarlierLevel(t *testing.T) {
	old, s := firstVersion(t), newState(t, "ffff0000", "a")
	old.Level, s.Level = fsm.ProjectLevel, fsm.ProjectLevel
	old.do(fsm.KeepImage{Key: "1:good", Name: "app"})
	p := &restorePlan{source: source{export: exportOf(old.State), exported: noon}, before: s.State}
	p.Attachments = map[string]attachment{"1:good": {}}
	if err := p.make(); err != nil {
		t.Fatal(err)
	}
	if want := (fsm.KeepImage{Key: "1:good", Name: "app"}); len(p.names) != 1 || p.names[0] != want {
		t.Errorf("names = %+v, want %+v", p.names, want)
	}
	if s.do(p.commands()...); len(s.Services) != 2 {
		t.Errorf("restored %d services, want 2", len(s.Services))
	}
}

package fsm

import (
	"testing"

	"orch/fsm/appspec"
)

func specMarksSnapshot() *State {
	spec := privateSpec("shop", "web")
	revision := Revision{Number: 1, Build: 1, Spec: spec, Marks: appspec.SpecMarks{Compose: true, GuessedCheck: true}}
	return &State{Level: DeploymentLevel, Applied: 9,
		Services: []Service{{Name: "web", Spec: spec, Revisions: []Revision{revision}}}}
}

func specMarksSamples() map[string]Command {
	r := specMarksSnapshot().Services[0].Newest()
	return map[string]Command{"05-put-service-level-19-marks": PutService{Spec: r.Spec, Marks: r.Marks}}
}

func TestMarksFollowTheirSpecAndMakeNoRevision(t *testing.T) {
	spec, changed := privateSpec("shop", "web"), privateSpec("shop", "web")
	changed.Timeout++
	marks, others := appspec.SpecMarks{Compose: true, GuessedCheck: true}, appspec.SpecMarks{Compose: true}
	marked, unmarked := PutService{Spec: spec, Marks: marks, Fingerprint: "1:a"}, PutService{Spec: spec}
	for name, tt := range map[string]struct {
		commands        []Command
		revision, build uint64
		want            appspec.SpecMarks
	}{
		"only marks are added":    {[]Command{unmarked, marked}, 1, 1, appspec.SpecMarks{}},
		"only marks are left out": {[]Command{marked, unmarked}, 1, 1, marks},
		"added with a change":     {[]Command{PutService{Spec: changed}, marked}, 2, 1, marks},
		"restart":                 {[]Command{marked, PutService{Spec: spec, Restart: "r"}}, 2, 2, marks},
		"restart with others":     {[]Command{marked, PutService{Spec: spec, Restart: "r", Marks: others}}, 2, 2, others},
		"new image without marks": {[]Command{marked, PutService{Spec: spec, Fingerprint: "1:b"}}, 2, 2, marks},
		"change without marks":    {[]Command{marked, PutService{Spec: changed}}, 2, 1, appspec.SpecMarks{}},
		"rollback": {[]Command{marked, PutService{Spec: changed, Marks: others}, RollBack{Service: "web", Left: 2, To: 1}},
			3, 1, marks},
	} {
		s := mustApply(t, &State{}, InitCluster{ClusterID: "c1", Level: DeploymentLevel})
		for _, c := range tt.commands {
			s = mustApply(t, s, c)
		}
		sv, _ := s.Service("web")
		if r := sv.Newest(); r.Number != tt.revision || r.Build != tt.build || r.Marks != tt.want {
			t.Errorf("%s: revision %d of build %d with %+v, want %d of %d with %+v",
				name, r.Number, r.Build, r.Marks, tt.revision, tt.build, tt.want)
		}
	}
}

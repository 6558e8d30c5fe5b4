package fsm

import (
	"bytes"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"orch/fsm/appspec"
)

// drawProjectCommand draws from names that collide: a-b is the b of project a, and a project too.
func drawProjectCommand(t *rapid.T, s *State) Command {
	project, name, volume := oneOf(t, "a", "a-b", "c"), oneOf(t, "x", "b-x", "a-x", "a-b-x"), oneOf(t, "v", "b-v", "a-v", "a-b-v")
	record, _ := s.Project(project)
	sv, _ := s.Service(oneOf(t, name, SeparatedName(project, name, 0)))
	switch drawUniform(t, 10) {
	case 0:
		return PutProject{Name: project, Isolated: true, Base: maybeStale(t, record.Index), Settings: ProjectSettings{Ports: oneOf(t, nil, []int{}, []int{80})}}
	case 1:
		return RemoveProject{Name: project}
	case 2:
		return DefineNames{Project: project, Names: []string{name}, Complete: oneOf(t, true, false),
			Deletable: map[string]bool{volume: oneOf(t, true, false)}, Volumes: oneOf(t, nil, []string{volume})}
	case 3:
		return oneOf[Command](t, RemoveService{Name: sv.Name}, RemoveVolume{Key: volume})
	case 4:
		return RollBack{Service: sv.Name, Left: sv.Newest().Number, To: max(1, sv.Newest().Number) - 1}
	}
	spec := mounting(privateSpec(oneOf(t, project, project, ""), name), volume)
	if drawUniform(t, 3) > 0 {
		spec = mounting(isolatedSpec(project, name), SeparatedName(project, volume, 0))
		spec.Separated.Volumes = map[string]string{volume: spec.Volumes[0].Name}
	}
	spec.Volumes[0].Scope, spec.SharedWith = oneOf(t, appspec.ScopeCluster, appspec.ScopeNode),
		oneOf(t, nil, []string{"a", "c"})
	return PutService{Spec: spec, KeepProject: oneOf(t, true, false)}
}

// Without Share, no command moves a service or begins to share a volume across an isolation. The
// commands are also idempotent, modify no published state, and do the same after a snapshot.
func TestIsolatedProjectsKeepWhatIsTheirs(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := &State{Level: ProjectLevel}
		for range 30 {
			c, before := drawProjectCommand(t, s), snapshotBytes(t, s)
			restored, err := ReadSnapshot(bytes.NewReader(before))
			if err != nil {
				t.Fatal(err)
			}
			next, _, _ := Apply(s, s.Applied+1, 1, 1, c)
			twice, _, _ := Apply(next, s.Applied+2, 1, 1, c)
			other, _, _ := Apply(restored, s.Applied+1, 1, 1, c)
			if !bytes.Equal(before, snapshotBytes(t, s)) || !sameContent(t, next, other) || !sameContent(t, next, twice) {
				t.Fatalf("%#v modifies its input, differs after a snapshot, or changes the state again:\n%s\n%s", c, snapshotBytes(t, next), snapshotBytes(t, twice))
			}
			for _, now := range next.Services {
				old, existed := s.Service(now.Name)
				crosses := func(project string) bool {
					return project != now.Spec.Project && (s.IsIsolated(project) || s.IsIsolated(now.Spec.Project))
				}
				if existed && crosses(old.Spec.Project) {
					t.Fatalf("%#v moves %s from project %q", c, now.Name, old.Spec.Project)
				}
				volume := now.Spec.Volumes[0].Name
				users := s.VolumeProjects(volume)
				if _, had := old.Spec.Volume(volume); !had && !slices.Contains(users, now.Spec.Project) && slices.ContainsFunc(users, crosses) {
					t.Fatalf("%#v mounts %s of %q", c, volume, users)
				}
			}
			s = next
		}
	})
}

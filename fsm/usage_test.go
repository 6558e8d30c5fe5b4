package fsm

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/fsm/appspec"
)

// sharedCluster has the isolated projects prod and stage. The user ci is scoped to stage, and pr to prod's previews.
func sharedCluster(t *testing.T, level int) *State {
	previews := ProjectSettings{Previews: PreviewSettings{Domain: "previews.example"}}
	return applyAll(t, &State{}, InitCluster{ClusterID: "c1", Level: level},
		PutProject{Name: "prod", Isolated: true, Settings: previews}, PutProject{Name: "stage", Isolated: true},
		Grant{User: User{Name: "ci", Role: RoleDeploy, Key: "a", Projects: "stage"}},
		Grant{User: User{Name: "pr", Role: RoleDeploy, Key: "b", Projects: appspec.PreviewsPrefix + "prod"}},
		PutPreview{Parent: "prod", Name: "a", Expires: 5}, PutPreview{Parent: "prod", Name: "b", Expires: 5})
}

func putScaled(by, project, name string, count int) PutService {
	spec := isolatedSpec(project, name)
	spec.Scale.Min, spec.Scale.Max = count, 500
	return PutService{Spec: spec, By: by}
}

func putReplicas(by, project, name string, count int) PutService {
	c := putScaled(by, project, name, count)
	volume := SeparatedName(project, name, 0)
	c.Spec.Volumes = []appspec.Volume{{Name: volume, Target: "/data", Scope: appspec.ScopeReplica}}
	c.Spec.Separated.Volumes = map[string]string{name: volume}
	return c
}

func putSized(by, project, name string, bytes int) PutService {
	spec := isolatedSpec(project, name)
	spec.Env = map[string]string{"A": strings.Repeat("x", bytes)}
	return PutService{Spec: spec, By: by, Stopped: true}
}

// tryLimited applies a command that may only be refused because of a limit.
func tryLimited(t *testing.T, s *State, c Command) (*State, error) {
	t.Helper()
	next, _, err := Apply(s, s.Applied+1, 1, s.Stamp+1, c)
	if err != nil && !errors.Is(err, ErrLimit) {
		t.Fatalf("%T: %v", c, err)
	}
	return next, err
}

func wantLimit(t *testing.T, s *State, c Command, want string) {
	t.Helper()
	_, err := tryLimited(t, s, c)
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("%T by %q: error = %v, want %q", c, Author(c), err, want)
	}
}

func TestShareAppliesThroughScopedUsers(t *testing.T) {
	s := mustApply(t, sharedCluster(t, NewestLevel), putScaled("ci", "stage", "web", 249))
	wantLimit(t, s, putScaled("ci", "stage", "more", 1), "")
	wantLimit(t, s, putScaled("ci", "stage", "more", 2), "project stage would use 251 container ports")
	wantLimit(t, s, ManualScale{Service: "stage-web", Count: 251, By: "ci"}, "limit for scoped users is 250")
	wantLimit(t, s, putReplicas("ci", "stage", "web", 250), "251 service addresses")
	wantLimit(t, s, putScaled("admin", "stage", "more", 300), "")

	p, _ := s.Project("stage")
	s = mustApply(t, s, PutProject{Name: "stage", Isolated: true, Base: p.Index,
		Settings: ProjectSettings{MaxShare: 50}})
	wantLimit(t, s, putScaled("ci", "stage", "more", 251), "")
	wantLimit(t, s, putScaled("ci", "stage", "more", 252), "limit for scoped users is 500")
}

func TestPreviewsShareHalfOfTheirProjectsShare(t *testing.T) {
	inPreview := func(project, name string) PutService {
		spec := isolatedSpec(project, name)
		spec.Resources.MemoryMiB = MaxPreviewMemoryMiB
		return PutService{Spec: spec, By: "pr"}
	}
	s := sharedCluster(t, NewestLevel)
	for n := range 125 {
		s = mustApply(t, s, inPreview("prod-a", fmt.Sprint("s", n)))
	}
	wantLimit(t, s, inPreview("prod-b", "web"), "the previews of project prod would use 126 service addresses")
	if got := s.Usages().Projects; got["prod"].Addresses != 125 || got["prod-a"].Addresses != 125 {
		t.Errorf("usages = %+v, want 125 addresses for the preview and for its parent", got)
	}
}

func TestProjectAboveItsShareCanBeUpdatedButNotGrow(t *testing.T) {
	s := mustApply(t, sharedCluster(t, ProjectLevel), putScaled("ci", "stage", "web", 300))
	for n := range 40 {
		s = mustApply(t, s, putSized("ci", "stage", fmt.Sprint("s", n), 60_000))
	}
	s = mustApply(t, s, SetLevel{Level: NewestLevel, Seen: s.Applied})
	for n := range 2 * MaxRevisions {
		update := putScaled("ci", "stage", "web", 300-n)
		update.Spec.Image = "web:" + strings.Repeat("1", n)
		s = mustApply(t, s, update)
	}
	s = mustApply(t, s, putSized("ci", "stage", "s0", 63_000))
	wantLimit(t, s, putScaled("ci", "stage", "web", 291), "container ports")
	wantLimit(t, s, putScaled("ci", "stage", "more", 1), "container ports")
	sv, _ := s.Service("stage-web")
	wantLimit(t, s, RollBack{Service: sv.Name, Left: sv.Newest().Number, To: sv.Revisions[1].Number, By: "ci"}, "")
}

func TestFullClusterNamesOnlyTheProjectsThatTheAuthorMaySee(t *testing.T) {
	for _, level := range []int{ProjectLevel, NewestLevel} {
		s := applyAll(t, sharedCluster(t, level), putReplicas("admin", "prod", "a", 499),
			putReplicas("admin", "prod", "b", 497), putReplicas("ci", "stage", "a", 1))
		for by, want := range map[string]string{"admin": "(prod: 998, stage: 2)", "ci": "is 1000 (stage: 2)"} {
			c := putScaled(by, "stage", "web", 1)
			if err := s.CheckLimits(c); !errors.Is(err, ErrLimit) || !strings.Contains(err.Error(), want) {
				t.Errorf("level %d: error for %s = %v, want %q", level, by, err, want)
			}
			if _, err := tryLimited(t, s, c); (err != nil) != (level >= DeploymentLevel) {
				t.Errorf("level %d: the state machine returns %v, and must refuse only from level 19", level, err)
			}
		}
	}
}

func noteCodes(s *State) (codes []CauseCode) {
	for _, n := range s.UsageNotes() {
		codes = append(codes, n.Code)
	}
	return slices.Compact(codes)
}

func TestServiceGetsAnAddressAsSoonAsOneIsFree(t *testing.T) {
	full := applyAll(t, sharedCluster(t, ProjectLevel), putReplicas("admin", "prod", "a", 499),
		putReplicas("admin", "prod", "b", 499), putReplicas("admin", "prod", "queue", 2))
	if got, want := noteCodes(full), []CauseCode{"cluster-limit", "no-address"}; !slices.Equal(got, want) {
		t.Errorf("notes = %v, want %v", got, want)
	}
	if s := mustApply(t, full, RemoveService{Name: "prod-a"}); addressOf(t, s, "prod-queue") != 0 {
		t.Error("a removal at a released level has assigned an address")
	}
	s := applyAll(t, full, SetLevel{Level: NewestLevel, Seen: full.Applied}, RemoveService{Name: "prod-a"})
	if sv, _ := s.Service("prod-queue"); sv.AddressNumber == 0 || len(sv.ReplicaAddresses) != 2 ||
		len(noteCodes(s)) > 0 {
		t.Errorf("addresses = %d and %v with the notes %v, want three and no note", sv.AddressNumber,
			sv.ReplicaAddresses, noteCodes(s))
	}
}

func TestShareIsNotedFromFourFifths(t *testing.T) {
	s := applyAll(t, sharedCluster(t, NewestLevel), putScaled("admin", "prod", "web", 300), putScaled("ci",
		"stage", "web", 199))
	if notes := s.UsageNotes(); len(notes) > 0 {
		t.Errorf("notes = %v, want none, because no scoped user deploys prod", notes)
	}
	notes := mustApply(t, s, Decide{Service: "stage-web", Seen: s.Applied,
		Decision: Decision{Desired: 200}}).UsageNotes()
	if len(notes) != 1 || !strings.Contains(notes[0].Message, "200 of 250 container ports") ||
		notes[0].Subjects[0].Service != "stage-web" {
		t.Errorf("notes = %v, want one about the ports of stage", notes)
	}
}

func TestScaleLimiter(t *testing.T) {
	s := applyAll(t, sharedCluster(t, NewestLevel), putScaled("ci", "stage", "a", 10), putScaled("ci",
		"stage", "b", 40),
		putScaled("admin", "prod", "web", 1), putReplicas("admin", "prod", "x", 499), putReplicas("admin",
			"prod", "y", 1))
	limit := s.ScaleLimiter()
	for _, step := range []struct {
		service     string
		wants, gets int
	}{{"stage-a", 500, 210}, {"stage-b", 500, 40}, {"stage-b", 0, 0}, {"prod-web", 500, 500}, {"prod-y", 500, 496}} {
		sv, _ := s.Service(step.service)
		if got := limit(sv, step.wants); got != step.gets {
			t.Errorf("%s wants %d and gets %d, want %d", step.service, step.wants, got, step.gets)
		}
	}
	s = mustApply(t, s, Decide{Service: "stage-a", Seen: s.Applied, Decision: Decision{Desired: 400}})
	if sv, _ := s.Service("stage-a"); s.ScaleLimiter()(sv, 500) != 400 {
		t.Error("a service above the share does not keep its 400 containers")
	}
	wantLimit(t, s, putScaled("ci", "stage", "c", 60), "")
	wantLimit(t, s, putScaled("ci", "stage", "c", 61), "501 containers with autoscaling")
}

func TestSizeCountsTheNewestSpec(t *testing.T) {
	s := sharedCluster(t, NewestLevel)
	for n := range 34 {
		s = mustApply(t, s, putSized("ci", "stage", fmt.Sprint("s", n), 60_000))
	}
	wantLimit(t, s, putSized("ci", "stage", "more", 60_000), "of specs, and the limit for scoped users is 2MiB")
	grow := ServiceEnv{Service: "stage-s0", Base: 1, Values: map[string]string{"B": strings.Repeat("x", 60_000)}}
	wantLimit(t, s, SetEnv{Services: []ServiceEnv{grow}, By: "ci"}, "of specs")
	wantLimit(t, mustApply(t, s, putSized("ci", "stage", "s0", 1)), putSized("ci", "stage", "more", 60_000), "")
}

// A user hides large specs in old revisions, and then fills every history through commands that are never refused.
func TestSnapshotStaysWithinTheReservedRoom(t *testing.T) {
	s := sharedCluster(t, NewestLevel)
	var err error
	for n := 0; err == nil; n++ {
		name := fmt.Sprint("s", n)
		large := putSized("ci", "stage", name, 60_000)
		large.Spec.Scale.Window, large.Spec.Scale.Cooldown = appspec.Duration(10*time.Minute),
			appspec.Duration(30*time.Minute)
		env := ServiceEnv{Service: large.Spec.Name, Base: 2,
			Values: map[string]string{"B": strings.Repeat("x", 20_000)}}
		for _, c := range []Command{large, putSized("ci", "stage", name, 1),
			SetEnv{Services: []ServiceEnv{env}, By: "ci"}} {
			if err == nil {
				s, err = tryLimited(t, s, c)
			}
		}
	}
	if !strings.Contains(err.Error(), "room in the state") {
		t.Errorf("error = %v, want the room in the state to run out first", err)
	}
	for _, sv := range s.Services {
		back := RollBack{Service: sv.Name, Left: sv.Newest().Number, To: 1, By: "ci", Reason: strings.Repeat("x", 600)}
		if back.Left == 1 {
			continue
		}
		for n := range MaxRevisions + 1 {
			if n >= 2 { // both of the latest revisions are large by now
				back.To = back.Left - 1
			}
			s, _ = tryLimited(t, s, back)
			back.Left++
		}
	}
	s.Services = slices.Clone(s.Services)
	for i := range s.Services {
		for second := range int64(40 * 60) {
			s.Services[i].Buckets = append(s.Services[i].Buckets, Bucket{1_800_000_000 + second, 99_999,
				999_999, 999_999})
		}
	}
	size, share := len(snapshotBytes(t, s)), s.Share("stage").StateBytes
	if size > share || size < share*3/4 {
		t.Errorf("the snapshot has %d bytes, want most of the share of %d and no more", size, share)
	}
}

func TestPushedImagesAndNamesNeedRoom(t *testing.T) {
	s := sharedCluster(t, NewestLevel)
	p, _ := s.Project("stage")
	s = mustApply(t, s, PutProject{Name: "stage", Isolated: true, Base: p.Index,
		Settings: ProjectSettings{MaxShare: 1}})
	var err error
	for n := 0; err == nil && n < 1000; n++ {
		s, err = tryLimited(t, s, KeepImage{Key: "k", Name: fmt.Sprint("app:", n), Project: "stage", By: "ci"})
	}
	if err == nil {
		t.Error("1000 names of images fit into a share of 1%")
	}
	wantLimit(t, s, KeepImage{Key: "other", Name: "app:0", Project: "stage", By: "ci"}, "")
	names := DefineNames{Project: "stage", By: "ci"}
	for n := range 100 {
		names.Volumes = append(names.Volumes, fmt.Sprint("v", n))
	}
	wantLimit(t, s, names, "remove services with large specs, previews, volumes or pushed images")
}

func TestShareCountsWhatARollbackCanReturnTo(t *testing.T) {
	s := applyAll(t, sharedCluster(t, NewestLevel), putScaled("ci", "stage", "a", 240), putScaled("ci", "stage", "a", 1))
	wantLimit(t, s, putScaled("ci", "stage", "b", 240), "would use 480 container ports")
	if got := s.Usages().Cluster.Ports; got != 1 {
		t.Errorf("the cluster counts %d ports, want 1", got)
	}
}

func TestPreviewsCannotBlockARehearsal(t *testing.T) {
	s := mustApply(t, sharedCluster(t, NewestLevel), PutPreview{Parent: "prod", Name: "r", Expires: 5, Rehearsal: true})
	s.Services = []Service{{Name: "prod-r-web", Spec: appspec.Spec{Project: "prod-r"}}}
	used := s.Usages().Projects
	if used["prod"].Addresses != 1 || used[appspec.PreviewsPrefix+"prod"].Addresses != 0 ||
		s.Share("prod-r") != s.Share("prod") {
		t.Errorf("usages = %+v with the share %+v, want only those of the parent", used, s.Share("prod-r"))
	}
}

func TestAdminsRestoreIsLimitedOnlyByTheRoomInTheState(t *testing.T) {
	s := applyAll(t, sharedCluster(t, NewestLevel), putScaled("", "prod", "a", 500), putScaled("", "prod", "b", 500),
		Grant{User: User{Name: "ann", Role: RoleAdmin, Key: "c"}},
		Grant{User: User{Name: "dan", Role: RoleDeploy, Key: "d"}})
	restore := putScaled("", "stage", "web", 1)
	restore.Shadowed = true
	for by, want := range map[string]string{"root": "", "ann": "", "dan": "1001 container", "ci": "1001 container"} {
		restore.By = by
		wantLimit(t, s, restore, want)
	}
	s.Services = slices.Clone(s.Services)
	s.Services[0].Size.Room, restore.By = clusterLimits.StateBytes, "ann"
	wantLimit(t, s, restore, "): remove services with large specs")
}

func TestSizesAreNotMeasuredBelowDeploymentLevel(t *testing.T) {
	s := mustApply(t, sharedCluster(t, ProjectLevel), putSized("ci", "stage", "web", 60_000))
	if got, want := s.Usages().Cluster, (Usage{Addresses: 1, Ports: 1, Containers: 1}); got != want {
		t.Errorf("usage = %+v, want %+v", got, want)
	}
}

func TestReaderDoesNotLimitAutoscaling(t *testing.T) {
	s := applyAll(t, sharedCluster(t, NewestLevel), putScaled("", "prod", "web", 1),
		Grant{User: User{Name: "reader", Role: RoleRead, Key: "c", Projects: "prod"}})
	if sv, _ := s.Service("prod-web"); s.ScaleLimiter()(sv, 500) != 500 {
		t.Error("a user who cannot deploy limits the project to its share")
	}
}

func TestDeploymentKeepsOnlyTheNamesThatItsProjectMayHave(t *testing.T) {
	c := putScaled("ci", "stage", "web", 1)
	c.Deployment = &DeploymentRequest{ID: "a", Command: CommandApply, Remaining: []string{strings.Repeat("x", 32)}}
	for n := range 1000 {
		c.Deployment.Remaining = append(c.Deployment.Remaining, fmt.Sprint("s", n))
	}
	got := mustApply(t, sharedCluster(t, NewestLevel), c).History("stage").Latest().Request.Remaining
	if !slices.Equal(got, c.Deployment.Remaining[1:251]) {
		t.Errorf("%d names remain, want the first 250 that are valid", len(got))
	}
}

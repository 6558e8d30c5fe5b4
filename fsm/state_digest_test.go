package fsm

import (
	"bytes"
	"encoding/json"
	"math"
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"orch/fsm/appspec"
)

// replicaPair is a node that replays the whole log, and one that restarts from a snapshot now and then.
type replicaPair struct{ replayed, restored *Store }

func newReplicaPair(start *State) replicaPair {
	p := replicaPair{NewStore(), NewStore()}
	p.replayed.current.Store(start)
	p.restored.current.Store(start)
	return p
}

func (p replicaPair) apply(t *rapid.T, stamp int64, c Command) {
	data, err := Encode(stamp, c)
	if err != nil {
		t.Fatal(err)
	}
	index := p.replayed.View().Applied + 1
	p.replayed.Apply(index, 1, data)
	p.restored.Apply(index, 1, data)
	if drawUniform(t, 8) > 0 {
		return
	}
	if err := p.restored.Restore(bytes.NewReader(snapshotBytes(t, p.restored.View()))); err != nil {
		t.Fatal(err)
	}
	if a, b := p.replayed.View(), p.restored.View(); a.Digest() != b.Digest() {
		t.Fatalf("digests differ after %#v:\n%s\n%s", c, snapshotBytes(t, a), snapshotBytes(t, b))
	}
}

func TestRestoredAndReplayedStatesHaveOneDigest(t *testing.T) {
	nodes := mustApply(t, twoNodeCluster(t), SetLevel{Level: NewestLevel, Seen: 1 << 20})
	shop := failedTwice(t).State
	drawShopCommand := func(t *rapid.T, s *State) Command {
		if next := nextShopCommand(s); next != nil && drawUniform(t, 3) > 0 {
			return next
		}
		return drawDeploymentCommand(t, s, oneOf(t, shopWeb(1), shopWeb(2), shopStore("db", 2)))
	}
	drawDataCommand := func(t *rapid.T, s *State) Command {
		return oneOf(t, drawVolumeCommand, drawRestoreCommand)(t, s)
	}
	generators := []struct {
		start *State
		draw  func(*rapid.T, *State) Command
	}{
		{twoNodeCluster(t), drawCommand}, {nodes, drawCommand}, {nodes, drawDataCommand},
		{nodes, drawProjectCommand}, {shop, drawShopCommand},
	}
	rapid.Check(t, func(t *rapid.T) {
		g := generators[drawUniform(t, len(generators))]
		p := newReplicaPair(g.start)
		for range 80 {
			s := p.replayed.View()
			p.apply(t, s.Stamp+2000, g.draw(t, s))
		}
	})
}

// editEachField fills v, with one element in each list and map. It calls edited after each single change.
func editEachField(v reflect.Value, path string, edited func(path string)) {
	switch kind := v.Kind(); {
	case kind == reflect.Struct:
		for i := range v.NumField() {
			if field := v.Type().Field(i); field.Tag.Get("json") != "-" {
				editEachField(v.Field(i), path+"."+field.Name, edited)
			}
		}
		return
	case kind == reflect.Array:
		editEachField(v.Index(0), path, edited)
		return
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		edited(path)
		editEachField(v.Elem(), path, edited)
		return
	case kind == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		edited(path)
		editEachField(v.Index(0), path+"[0]", edited)
		return
	case kind == reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		element := reflect.New(v.Type().Elem()).Elem()
		editEachField(element, path+"[]", func(path string) {
			v.SetMapIndex(reflect.Zero(v.Type().Key()), element)
			edited(path)
		})
		return
	case kind == reflect.String:
		v.SetString("a")
	case kind == reflect.Bool:
		v.SetBool(true)
	default:
		v.Set(reflect.ValueOf(1).Convert(v.Type()))
	}
	edited(path)
}

// Each field changes the digest, and a snapshot keeps that change. This includes the fields that no generator sets.
func TestDigestCoversEveryField(t *testing.T) {
	for i := range reflect.TypeFor[State]().NumField() {
		s := &State{}
		last := s.Digest()
		editEachField(reflect.ValueOf(s).Elem().Field(i), reflect.TypeFor[State]().Field(i).Name, func(path string) {
			digest := s.Digest()
			if digest == last {
				t.Errorf("%s does not change the digest", path)
			}
			if throughJSON(t, s).Digest() != digest {
				t.Fatalf("%s has another digest after a snapshot", path)
			}
			last = digest
		})
	}
}

// throughJSON is a snapshot and its restore, without the check of the invariants.
func throughJSON(t *testing.T, s *State) *State {
	t.Helper()
	data, err := json.Marshal(s)
	if err != nil {
		t.Fatal(err)
	}
	back := &State{}
	if err := json.Unmarshal(data, back); err != nil {
		t.Fatal(err)
	}
	return back
}

func stateWithSpec(spec appspec.Spec) *State { return &State{Services: []Service{{Spec: spec}}} }

func TestDigestIgnoresWhatSnapshotsLose(t *testing.T) {
	var local appspec.Spec
	editEachField(reflect.ValueOf(&local.Source).Elem(), "", func(string) {})
	for name, s := range map[string]*State{
		"an empty list":             {Nodes: []Node{}},
		"an empty list in a struct": {PublicAPI: PublicAPI{Hosts: []string{}}},
		"an empty map":              stateWithSpec(appspec.Spec{Env: map[string]string{}}),
		"invalid UTF-8":             {ClusterID: "a\xe2\x82"},
		"a negative zero": stateWithSpec(appspec.Spec{Resources: appspec.Resources{CPUs: math.Copysign(0,
			-1)}}),
		"the source of a spec": stateWithSpec(local),
	} {
		if s.Digest() != throughJSON(t, s).Digest() {
			t.Errorf("a state with %s has another digest after a snapshot", name)
		}
	}
	if stateWithSpec(appspec.Spec{}).Digest() == stateWithSpec(appspec.Spec{Uncounted: []string{}}).Digest() {
		t.Error("'uncounted: []' has the digest of the default paths")
	}
}

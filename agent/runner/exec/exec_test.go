package exec

import (
	"errors"
	"testing"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestOneOffOfAStoppedServiceRunsAtItsVolumes(t *testing.T) {
	v := &fsm.State{
		Nodes: []fsm.Node{{ID: "n1", Status: fsm.NodeAlive}, {ID: "n2", Status: fsm.NodeAlive}, {ID: "n3", Status: fsm.NodeDead}},
		Volumes: []fsm.VolumeRecord{
			{Key: "data", Node: "n2"}, {Key: "fresh"}, {Key: "log.1", Node: "n1"}, {Key: "log.2", Node: "n2"}, {Key: "lost", Node: "n3"},
		},
		Directories: []fsm.VolumeDirectory{{Key: "cache", Node: "n2"}},
	}
	for name, tt := range map[string]struct {
		volumes []appspec.Volume
		number  int
		node    string
		err     error
	}{
		"no volume":      {node: "n1"},
		"cluster volume": {volumes: []appspec.Volume{{Name: "data"}}, node: "n2"},
		"second replica": {volumes: []appspec.Volume{{Name: "log", Scope: appspec.ScopeReplica}}, number: 2,
			node: "n2"},
		"unknown replica":   {volumes: []appspec.Volume{{Name: "log", Scope: appspec.ScopeReplica}}, number: 3, err: fsm.ErrVolumeConflict},
		"node volume":       {volumes: []appspec.Volume{{Name: "cache", Scope: appspec.ScopeNode}}, node: "n2"},
		"never created":     {volumes: []appspec.Volume{{Name: "fresh"}}, err: fsm.ErrVolumeConflict},
		"its node is down":  {volumes: []appspec.Volume{{Name: "lost"}}, err: fsm.ErrNodeDown},
		"volumes are apart": {volumes: []appspec.Volume{{Name: "data"}, {Name: "log", Scope: appspec.ScopeReplica}}, err: fsm.ErrNodeDown},
	} {
		spec := appspec.Spec{Name: "db", Volumes: tt.volumes}
		sv := fsm.Service{Name: "db", Spec: spec, Stopped: true, Revisions: []fsm.Revision{{Spec: spec, Build: 7}}}
		row, err := stoppedRow(v, sv, tt.number, "n1")
		if !errors.Is(err, tt.err) || row.Node != tt.node || row.Build != 7 {
			t.Errorf("%s: build %d on %q, %v; want build 7 on %q, %v", name, row.Build, row.Node, err, tt.node, tt.err)
		}
	}
}

func TestRevisionRunsOnlyOnTheVolumesOfItsRow(t *testing.T) {
	data, docs := appspec.Volume{Name: "data"}, appspec.Volume{Name: "docs", ReadOnly: true}
	perReplica := appspec.Volume{Name: "data", Scope: appspec.ScopeReplica}
	v := &fsm.State{Volumes: []fsm.VolumeRecord{{Key: "data", Node: "n1"}}}
	now := appspec.Spec{Volumes: []appspec.Volume{data, docs}}
	for name, tt := range map[string]struct {
		earlier  appspec.Spec
		revision uint64
		err      error
	}{
		"same volumes":   {now, 1, nil},
		"fewer volumes":  {appspec.Spec{}, 1, nil},
		"not kept":       {now, 9, fsm.ErrOutOfRange},
		"other project":  {appspec.Spec{Project: "old"}, 1, fsm.ErrOutOfRange},
		"other volume":   {appspec.Spec{Volumes: []appspec.Volume{{Name: "old"}}}, 1, fsm.ErrVolumeConflict},
		"other scope":    {appspec.Spec{Volumes: []appspec.Volume{perReplica}}, 1, fsm.ErrVolumeConflict},
		"another writer": {appspec.Spec{Volumes: []appspec.Volume{{Name: "docs"}}}, 1, fsm.ErrVolumeConflict},
	} {
		sv := fsm.Service{Name: "db", Spec: now, Revisions: []fsm.Revision{
			{Number: 1, Build: 5, Spec: tt.earlier, Outcome: fsm.Failed}, {Number: 2, Build: 7, Spec: now},
		}}
		build, err := buildToRun(v, sv, fsm.Container{Service: "db", Number: 1, Build: 7}, tt.revision)
		if !errors.Is(err, tt.err) || err == nil && build != 5 {
			t.Errorf("%s: build %d, %v; want build 5, or %v", name, build, err, tt.err)
		}
	}
}

func TestOnlyComposeServicesKeepTheirEntrypoint(t *testing.T) {
	compose := fsm.Revision{Marks: appspec.SpecMarks{Compose: true}}
	for name, tt := range map[string]struct {
		level    int
		revision fsm.Revision
		request  api.ExecRequest
		want     bool
	}{
		"Compose":            {fsm.SafeDefaultsLevel, compose, api.ExecRequest{}, true},
		"spec":               {fsm.SafeDefaultsLevel, fsm.Revision{}, api.ExecRequest{}, false},
		"--entrypoint":       {fsm.SafeDefaultsLevel, compose, api.ExecRequest{NoEntrypoint: true}, false},
		"unfinished upgrade": {fsm.SafeDefaultsLevel - 1, compose, api.ExecRequest{}, false},
	} {
		if got := keepsEntrypoint(&fsm.State{Level: tt.level}, tt.revision, tt.request); got != tt.want {
			t.Errorf("%s: keepsEntrypoint = %t, want %t", name, got, tt.want)
		}
	}
}

func TestRunStartsNoSecondServerOnAVolume(t *testing.T) {
	data := []appspec.Volume{{Name: "data"}}
	running := []fsm.Container{{Service: "db", Number: 1}}
	for name, tt := range map[string]struct {
		volumes []appspec.Volume
		rows    []fsm.Container
		command []string
		err     error
	}{
		"single writer":   {data, running, nil, fsm.ErrVolumeConflict},
		"replica volume":  {[]appspec.Volume{{Name: "log", Scope: appspec.ScopeReplica}}, running, nil, fsm.ErrVolumeConflict},
		"another command": {data, running, []string{"psql"}, nil},
		"no container":    {data, nil, nil, nil},
		"no volume":       {nil, running, nil, nil},
	} {
		v := &fsm.State{Volumes: []fsm.VolumeRecord{{Key: "data", Node: "n1"}}, Containers: tt.rows}
		sv := fsm.Service{Name: "db", Spec: appspec.Spec{Name: "db", Volumes: tt.volumes}}
		if err := checkNoSecondWriter(v, sv, api.ExecRequest{Own: true, Command: tt.command}); !errors.Is(err, tt.err) {
			t.Errorf("%s: err = %v, want %v", name, err, tt.err)
		}
	}
}

func TestRunStartsNoSecondServerUnderAnotherName(t *testing.T) {
	type spec = appspec.Spec
	addFlag := func(db, debug *spec) { db.Rollout.Order, debug.Command = appspec.StopFirst, []string{"store", "-v"} }
	for name, tt := range map[string]struct {
		edit func(db, debug *spec)
		err  error
	}{
		"same image":           {func(_, _ *spec) {}, fsm.ErrVolumeConflict},
		"database with a flag": {addFlag, fsm.ErrVolumeConflict},
		"one-time service":     {func(_, s *spec) { s.RunOnce = true }, nil},
		"task of an image":     {func(_, s *spec) { s.Command = []string{"migrate"} }, nil},
		"another image":        {func(_, s *spec) { s.Image = "backup" }, nil},
		"another path":         {func(_, s *spec) { s.Volumes[0].Target = "/source" }, nil},
		"only reads":           {func(_, s *spec) { s.Volumes[0].ReadOnly = true }, nil},
		"many writers":         {func(db, _ *spec) { db.Scale.Max, db.Volumes[0].Scope = 2, appspec.ScopeCluster }, nil},
	} {
		db := spec{Name: "db", Image: "store", Volumes: []appspec.Volume{{Name: "data", Target: "/data"}}}
		debug := spec{Name: "debug", Image: "store", Volumes: []appspec.Volume{{Name: "data", Target: "/data/"}}}
		tt.edit(&db, &debug)

		v := &fsm.State{
			Services:   []fsm.Service{{Name: "db", Spec: db}, {Name: "debug", Spec: debug}},
			Volumes:    []fsm.VolumeRecord{{Key: "data", Node: "n1"}},
			Containers: []fsm.Container{{Service: "db", Number: 1}},
		}
		if err := checkNoSecondWriter(v, v.Services[1], api.ExecRequest{Own: true}); !errors.Is(err, tt.err) {
			t.Errorf("%s: err = %v, want %v", name, err, tt.err)
		}
	}
}

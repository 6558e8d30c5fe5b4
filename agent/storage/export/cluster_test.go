package export

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/agent/api/plan"
	"orch/agent/storage/restic"
	"orch/fsm"
	"orch/fsm/appspec"
)

const oldCluster = "0a1b2c3d4e5f"

var (
	oldKey, newKey = bytes.Repeat([]byte{1}, keySize), bytes.Repeat([]byte{2}, keySize)
	noon           = time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)
)

// state is a cluster without nodes that run.
type state struct {
	*fsm.State
	t *testing.T
}

func newState(t *testing.T, cluster string, nodes ...string) *state {
	s := &state{&fsm.State{Level: fsm.NewestLevel, ClusterID: cluster, Stamp: noon.UnixMilli()}, t}
	for _, id := range nodes {
		s.do(fsm.PutNode{Node: fsm.Node{ID: id, Addr: id, APIAddr: id + ":7480", RaftAddr: id + ":7481"}}, fsm.ReportVolumes{Node: id})
	}
	return s
}

func (s *state) do(commands ...fsm.Command) {
	s.t.Helper()
	for _, c := range commands {
		next, err := plan.Try(s.State, c)
		if err != nil {
			s.t.Fatalf("%T: %v", c, err)
		}
		s.State = next
	}
}

// deploy adds a service whose volumes have data.
func (s *state) deploy(spec appspec.Spec) {
	s.t.Helper()
	s.do(fsm.PutService{Spec: spec, Shadowed: true})
	for _, v := range spec.Volumes {
		for number := 1; number <= spec.Scale.Max && v.Scope != appspec.ScopeNode; number++ {
			if record, _ := s.Volume(v.Key(number)); record.Node == "" {
				s.do(fsm.ExpectVolume{Key: v.Key(number), Project: spec.Project}, fsm.ImportVolume{Key: v.Key(number), Node: s.Nodes[(number-1)%len(s.Nodes)].ID, Incoming: "test"})
			}
		}
	}
}

func service(project, name string, volumes ...appspec.Volume) appspec.Spec {
	return appspec.Spec{Project: project, Name: name, Image: "app", Private: true, Scale: appspec.Scale{Min: 1, Max: 1}, Volumes: volumes}.WithDefaults()
}

func volume(name string) appspec.Volume {
	return appspec.Volume{Name: name, Target: "/" + name, Scope: appspec.ScopeCluster, Backup: &appspec.Backup{}}
}

// backup is one of the old cluster, made that many minutes before noon.
func backup(key string, minutes int) restic.Snapshot {
	id := fmt.Sprintf("%.4x%04d", key+"  ", minutes)[4:] + key
	return restic.Snapshot{ID: id, Key: key, Cluster: oldCluster, Series: 500, Copy: uint64(1000 - minutes), At: noon.Add(-time.Duration(minutes) * time.Minute)}
}

// plan takes the backups newest first.
func (s *state) plan(old *state, request api.ClusterRestoreRequest, backups ...restic.Snapshot) *restorePlan {
	s.t.Helper()
	p := &restorePlan{source: source{export: exportOf(old.State), exported: noon, backups: backups}, request: request, before: s.State}
	if err := p.make(); err != nil {
		s.t.Fatal(err)
	}
	return p
}

// commands returns what a restorer proposes for a plan, with an import in place of each restore.
func (p *restorePlan) commands() (list []fsm.Command) {
	list = append(list, p.prepare...)
	for _, s := range p.services {
		list = append(list, p.putService(s))
	}
	for _, c := range p.restores {
		for _, v := range c.Volumes {
			list = append(list, fsm.ImportVolume{Key: v.Key, Node: c.Node, Incoming: v.From.Backup})
		}
	}
	list = append(list, p.settings...)
	for _, name := range p.start {
		list = append(list, fsm.StopService{Service: name, IfPending: true})
	}
	return append(list, p.targets...)
}

// summary lists the running services, and the project and the source of each volume.
func (s *state) summary() string {
	var parts []string
	for _, sv := range s.Services {
		if !sv.Stopped {
			parts = append(parts, sv.Name)
		}
	}
	for _, r := range s.Volumes {
		parts = append(parts, fmt.Sprintf("%s/%s=%s", r.Project, r.Key, r.Incoming))
	}
	return strings.Join(parts, " ")
}

func wantText(t *testing.T, what string, got any, want ...string) {
	t.Helper()
	for _, text := range want {
		if !strings.Contains(fmt.Sprintf("%+v", got), text) {
			t.Errorf("%s = %+v, want %q in it", what, got, text)
		}
	}
}

package plan

import (
	"fmt"
	"strings"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

func TestPreviewDataChoosesVolumesAndNodes(t *testing.T) {
	ready := func(key, project, node string) fsm.VolumeRecord {
		return fsm.VolumeRecord{Key: key, Project: project, Node: node, Epoch: 1, State: fsm.VolumeReady}
	}
	own := map[string]string{}
	for name := range strings.FieldsSeq("cache db down foreign fresh mine plain replicas shop-p-named spread") {
		own[name] = "shop-p-" + name
	}
	v := &fsm.State{Level: fsm.ProjectLevel,
		Nodes: []fsm.Node{{ID: "n1", Status: fsm.NodeAlive}, {ID: "n2", Status: fsm.NodeAlive}, {ID: "n3", Status: fsm.NodeDead}},
		Projects: []fsm.Project{{Name: "shop", Settings: fsm.ProjectSettings{Previews: fsm.PreviewSettings{Data: true, Allow: []string{"192.0.2.1"}}}},
			{Name: "shop-p", Isolated: true, Preview: fsm.Preview{Parent: "shop", Name: "p"}}},
		Separated: []fsm.SeparatedProject{{Project: "shop", Names: appspec.Separated{Volumes: map[string]string{"db": "shop-db"}}},
			{Project: "shop-p", Names: appspec.Separated{Volumes: own}}},
		Services:    []fsm.Service{{Name: "web", Spec: appspec.Spec{Project: "shop", Volumes: []appspec.Volume{{Name: "spread"}, {Name: "cache", Scope: appspec.ScopeNode}}}}},
		Directories: []fsm.VolumeDirectory{{Key: "cache", Node: "n1"}, {Key: "spread", Node: "n1"}},
		Volumes: []fsm.VolumeRecord{ready("db", "other", "n1"), ready("down", "shop", "n3"), ready("foreign", "other", "n1"),
			{Key: "fresh", Project: "shop", State: fsm.VolumeNew}, ready("plain", "shop", "n1"), ready("replicas.1", "shop", "n1"),
			ready("replicas.2", "shop", "n2"), ready("shop-db", "shop", "n1"), ready("shop-named", "shop", "n1"), ready("shop-p-mine", "shop-p", "n2")},
	}
	for services, want := range map[string]string{ // commas separate services
		"db":                       "shop-p-db from shop-db to [n1 n2]",
		"plain":                    "shop-p-plain from plain to",
		"replicas":                 "shop-p-replicas.1 from replicas.1 to",
		"shop-p-named":             "shop-p-shop-p-named from shop-named to",
		"db foreign":               "shop-p-foreign starts empty",
		"db fresh":                 "shop-p-fresh starts empty",
		"plain fresh":              "no volume of the same name: down, replicas, shop-db, shop-named]",
		"fresh":                    "nothing would be copied",
		"cache":                    "shop-p-cache starts empty",
		"mine":                     "shop-p-mine exists and keeps its data",
		"db, mine":                 "from shop-db to [n1 n2]",
		"mine fresh, fresh db":     "from shop-db to [n2]",
		"db down":                  "volume down is on n3, which is down",
		"spread":                   "spread of shop has a directory on each node",
		"db, notreservedbypreview": "no such volume",
	} {
		var specs []appspec.Spec
		for names := range strings.SplitSeq(services, ",") {
			var spec appspec.Spec
			for name := range strings.FieldsSeq(names) {
				scope := map[string]string{"replicas": appspec.ScopeReplica}[name]
				spec.Volumes = append(spec.Volumes, appspec.Volume{Name: "shop-p-" + name, Scope: scope})
			}
			specs = append(specs, spec)
		}
		p, err := NewPreviewData(v, "shop-p", specs)
		got := fmt.Sprint(p.Notes, err)
		for key, source := range p.Sources {
			got += fmt.Sprintf("; %s from %s to %v", key, source.Key, p.Nodes)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: plan = %s, want %q", services, got, want)
		}
	}
}

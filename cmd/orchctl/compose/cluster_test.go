package compose

import (
	"encoding/json"
	"os"
	"reflect"
	"slices"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

func convertFile(t *testing.T, file string, cluster Cluster) Project {
	t.Helper()
	p, err := readFor(t.Context(), file, mustRead(os.ReadFile(file)), nil, cluster)
	if err != nil {
		t.Fatalf("%s at level %d: %v", file, cluster.Level, err)
	}
	return p
}

// Each JSON file in testdata/earlier has the specs that the release of level 12 made of the Compose
// file beside it. Never regenerate them.
func TestServicesOfEarlierReleasesStayAsTheyAre(t *testing.T) {
	for _, name := range []string{"testdata/earlier/web", "testdata/earlier/ports"} {
		var released Project
		if err := json.Unmarshal(mustRead(os.ReadFile(name+".json")), &released.Specs); err != nil {
			t.Fatal(err)
		}
		for _, c := range []struct{ defaults, level int }{{0, 12}, {12, 12}, {0, appspec.ComposeLevel}, {12, appspec.ComposeLevel}} {
			cluster := runningCluster(released, c.defaults)
			cluster.Level = c.level
			p := convertFile(t, name+".yaml", cluster)
			for _, old := range released.Specs {
				s := findSpec(t, p, old.Name)
				sameAddresses := slices.Equal(s.Hosts, old.Hosts) && slices.Equal(s.Routes, old.Routes) && s.Public() == old.Public() && s.PublicPort == old.PublicPort
				if !appspec.SameContainers(s, old) || !sameAddresses {
					t.Errorf("%s with %+v:\n got %+v\nwant %+v", name, c, s, old)
				}
				if level, key := fsm.RequiredLevel(fsm.PutService{Spec: s}); level > c.level {
					t.Errorf("%s with %+v: %s of %s needs level %d", name, c, key, s.Name, level)
				}
			}
		}
	}
}

// Whatever the conversion derives for a newer level must await that level; see mayDeriveSafeDefault.
func TestFilesApplyBeforeTheUpgradeIsFinished(t *testing.T) {
	const level = fsm.SafeDefaultsLevel - 1
	for _, file := range []string{"testdata/shop/compose.yaml", "testdata/earlier/web.yaml"} {
		for _, s := range convertFile(t, file, Cluster{Level: level}).Specs {
			if required, key := fsm.RequiredLevel(fsm.PutService{Spec: s}); required > level {
				t.Errorf("%s: %s of %s needs level %d", file, key, s.Name, required)
			}
		}
	}
}

func TestConvertingAgainGivesTheSameSpecs(t *testing.T) {
	binds := writeProject(t, localFiles{"conf/a.conf": "x", "data/PG_VERSION": "17", "a.ini": "x", "compose.yaml": `services:
  my_app: {image: x, ports: ['3000', '9000-9010:9000'], volumes: [./conf:/etc/a, ./data:/data, ./logs:/logs, ./a.ini:/a.ini]}
  setup: {image: x, command: setup --password hunter22, deploy: {mode: replicated-job}, healthcheck: {test: check}}
  other: {image: x, ports: ['3000'], x-orch: {name: renamed}}
`})
	for _, file := range []string{"testdata/shop/compose.yaml", "testdata/earlier/web.yaml", binds} {
		first := convertFile(t, file, Cluster{})
		if again := convertFile(t, file, runningCluster(first, appspec.ComposeLevel)); !reflect.DeepEqual(again.Specs, first.Specs) {
			t.Errorf("%s:\n got %+v\nwant %+v", file, again.Specs, first.Specs)
		}
	}
}

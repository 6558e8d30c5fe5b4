package compose

import (
	"slices"
	"strings"
	"testing"

	"orch/fsm/appspec"
)

func TestVolumeScopesAndOwners(t *testing.T) {
	p := readProject(t, writeProject(t, map[string]string{"compose.yaml": `
services:
  web: {image: x, volumes: ["my_cache:/a", "data:/b", "named:/c", "outside:/d"]}
volumes:
  my_cache: {x-orch: {scope: node}}
  data:
  named: {name: uploads, x-orch: {if_lost: begin}}
  outside: {external: true}
`}))
	web := findSpec(t, p, "web")
	want := []appspec.Volume{{Name: "my-cache", Target: "/a", Scope: appspec.ScopeNode}, {Name: "data", Target: "/b"},
		{Name: "uploads", Target: "/c", IfLost: appspec.IfLostBegin}, {Name: "outside", Target: "/d"}}
	if !slices.Equal(web.Volumes, want) || !web.Source.Compose {
		t.Errorf("volumes = %v from %+v, want %v from a Compose file", web.Volumes, web.Source, want)
	}
	if want := []string{"data", "my-cache"}; !slices.Equal(p.OwnVolumes, want) {
		t.Errorf("own volumes = %v, want %v", p.OwnVolumes, want)
	}
}

func TestVolumeErrorsNameTheLine(t *testing.T) {
	const prefix = "services:\n  web:\n    image: x\n    volumes: [data:/a]\nvolumes:\n  data:\n    x-orch:\n      "
	for content, want := range map[string]string{
		prefix + "scope: nodes":                         `:8: volumes.data.x-orch.scope: expected one of cluster, replica, node, got "nodes"`,
		prefix + "scop: node":                           ":8: volumes.data.x-orch.scop: unknown key",
		prefix + "node":                                 ":7: volumes.data.x-orch: expected keys and values",
		prefix + "scope: cluster\n      if_lost: begin": `:9: volumes.data.x-orch.if_lost: "begin" contradicts scope: cluster`,
		strings.Replace(prefix, "data:/a", "{type: volume, source: data, target: /a, x-orch: {scope: node}}",
			1): ":4: services.web.volumes[0].x-orch: these keys belong to the volume",
	} {
		if _, err := Read(t.Context(), writeProject(t, nil), []byte(content), nil); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s\nerror = %v, want only %q", content, err, want)
		}
	}
}

func TestAnonymousVolumesOfOneContainerGetNames(t *testing.T) {
	p := readProject(t, writeProject(t, map[string]string{"compose.yaml": `
services:
  db: {image: x, volumes: [/a/Data_1, /b/Data_1]}
  web: {image: x, volumes: [/cache], deploy: {replicas: 2}}
`}))
	var names []string
	for _, a := range p.Anonymous {
		names = append(names, a.Volume.Name)
	}
	// These names are stored in clusters, so they must never change.
	if want := []string{"db-data-1-418ade", "db-data-1-f65009"}; !slices.Equal(names, want) {
		t.Errorf("names = %v, want %v", names, want)
	}
	if len(p.Notes) != 1 || !strings.Contains(p.Notes[0], "/cache in web: the volume has no name") {
		t.Errorf("notes = %q, want one about web's volume", p.Notes)
	}
}

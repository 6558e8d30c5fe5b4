package compose

import (
	"maps"
	"strings"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

func TestContainerOptionsAreKept(t *testing.T) {
	p := readProject(t, writeProject(t, map[string]string{"key": "k", "compose.yaml": `services:
  db:
    image: db:1
    user: nonroot:root
    hostname: broker
    init: true
    shm_size: 1gb
    ulimits: {nproc: 512, core: 0, memlock: -1, nofile: {soft: 1024, hard: 4096}, rtprio: 99}
    secrets:
      - {source: key, target: a, mode: 0440}
      - {source: key, target: b, mode: 0400, uid: "999"}
      - key
secrets: {key: {file: ./key}}
`}))
	db := findSpec(t, p, "db")
	if db.User != "nonroot:0" || db.Hostname != "broker" || !db.HasInit() || db.ShmSize != "1g" {
		t.Errorf("user %q, hostname %q, init %t, shm_size %q; want those of the file", db.User, db.Hostname, db.HasInit(), db.ShmSize)
	}
	want := map[string]appspec.Ulimit{"nproc": {Soft: 512, Hard: 512}, "core": {}, "memlock": {Soft: -1, Hard: -1},
		"nofile": {Soft: 1024, Hard: 4096}}
	if !maps.Equal(db.Ulimits, want) {
		t.Errorf("ulimits = %v, want %v", db.Ulimits, want)
	}
	for i, want := range []appspec.FileMode{"0440", "0400", "0600"} {
		if got := db.Files[i].Mode; got != want {
			t.Errorf("mode of %s = %q, want %q", db.Files[i].Target, got, want)
		}
	}
	if note := ":8: services.db.ulimits.rtprio: ignored"; !strings.Contains(strings.Join(p.Notes, "\n"), note) {
		t.Errorf("no note %q in %q", note, p.Notes)
	}
	plain, _ := mustConvertWeb(t, Cluster{Level: appspec.ContainerOptionsLevel - 1}, "init: false")
	if level, key := fsm.RequiredLevel(fsm.PutService{Spec: plain}); level >= appspec.ContainerOptionsLevel {
		t.Errorf("a service with init: false needs level %d for %s, want an earlier one", level, key)
	}
}

package cluster

import (
	"strings"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

func TestOnlyMemberIsToldWhatItsClusterHas(t *testing.T) {
	l := &Leaver{cfg: Config{NodeID: "n1"}}
	variables := map[string]appspec.SetVariable{"TOKEN": {Value: "hunter2"}}
	previews := fsm.ProjectSettings{Previews: fsm.PreviewSettings{BasicAuth: map[string]string{"team": "hunter2"}}}
	targets := []fsm.NotifyTarget{{Name: "ops", URL: "hunter2"}}

	for want, v := range map[string]*fsm.State{
		"services: db, web":       {Services: []fsm.Service{{Name: "db"}, {Name: "web"}}},
		"volumes: data":           {Volumes: []fsm.VolumeRecord{{Key: "data", Node: "n1"}}},
		"TOKEN in project shop":   {KeptEnv: []fsm.KeptEnv{{Project: "shop", Variables: variables}}},
		"previews: project shop":  {Projects: []fsm.Project{{Name: "shop", Settings: previews}}},
		"registries: ghcr.io":     {Registries: []fsm.Registry{{Host: "ghcr.io", Secret: "hunter2"}}},
		"certificates: a.example": {Certificates: []fsm.Certificate{{Names: []string{"a.example"}}}},
		"targets: ops":            {Notifications: fsm.Notifications{Targets: targets}},
		"provider: cloudflare":    {DNS: fsm.DNS{Login: fsm.DNSLogin{Provider: "cloudflare", Token: "hunter2"}}},
		"repository /backups":     {BackupRepository: &fsm.BackupRepository{Location: "/backups", Password: "hunter2"}},
		"another node":            {Nodes: []fsm.Node{{ID: "n2", Status: fsm.NodeDead}}},
	} {
		err := l.checkNothingIsLost(v)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("refusal = %v, want %q and no secret", err, want)
		}
	}

	empty := &fsm.State{
		Nodes:    []fsm.Node{{ID: "n1", Status: fsm.NodeAlive}, {ID: "n2", Status: fsm.NodeLeft}},
		Projects: []fsm.Project{{Name: "shop"}},
	}
	if err := l.checkNothingIsLost(empty); err != nil {
		t.Errorf("refusal for an empty cluster = %v, want none", err)
	}
}

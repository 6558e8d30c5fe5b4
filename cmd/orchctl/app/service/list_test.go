package service_test

import (
	"encoding/json"
	"testing"

	"orch/agent/api"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

func TestListShowsServices(t *testing.T) {
	clitest.ServeFakeLeader(t)
	clitest.WantOutput(t, "ls", "no services", "orchctl apply -f")
	if out := clitest.MustRun(t, "ls", "-o", "json"); out != "[]\n" {
		t.Errorf("ls -o json without services = %q, want an empty list", out)
	}

	clitest.WriteTestFile(t, "two.yaml", "name: acts\nimage: acts:1\n---\nname: web\nimage: web:1\n")
	clitest.MustRun(t, "apply", "-f", "two.yaml")
	clitest.WantOutput(t, "ls", "SERVICE PROJECT STATE READY IMAGE ADDRESS AGE CAUSE", "acts - updating 0/0 acts:1 *", "web - updating 0/0 web:1 *")
	var services []api.ServiceStatus
	if err := json.Unmarshal([]byte(clitest.MustRun(t, "ls", "-o", "json")), &services); err != nil || len(services) != 2 || services[1].Name != "web" {
		t.Errorf("ls -o json = %+v, %v; want acts and web", services, err)
	}

	clitest.ServeFakeLeader(t).Store = fsm.NewStore() // a node without a cluster
	clitest.WantRejected(t, "ls", "orchctl init")
}

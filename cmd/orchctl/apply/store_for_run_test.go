package apply_test

import (
	"fmt"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

const fileWithTools = `name: shop
services:
  web: {image: "web:${TAG:-1}", ports: ["3000:3000"], volumes: [data:/data]}
  Admin_Tools:
    image: "web:${TAG:-1}"
    profiles: [tools]
    ports: ["3000:3000"]
    volumes: [data:/data]
    depends_on: [web, mail]
    x-orch: {before: [migrate], jobs: {clean: {schedule: "@daily", command: clean}}}
  mail: {image: mail, profiles: [tools]}
  root: {image: root, profiles: [tools], privileged: true}
  idle: {image: idle, deploy: {replicas: 0}, x-orch: {hosts: [idle.example.com]}}
volumes: {data: {}}
`

// serveTools deploys fileWithTools. A command prints its service.
func serveTools(t *testing.T, first ...string) *clitest.VolumeCluster {
	t.Helper()
	c := clitest.NewVolumeCluster(t)
	c.Key = make([]byte, 32)
	c.ExecHook = func(r api.ExecRequest, streams api.ExecStreams) int {
		fmt.Fprint(streams.Out, r.Service)
		return 0
	}

	clitest.WriteTestFile(t, "compose.yaml", fileWithTools)
	for _, line := range append(first, "apply") {
		clitest.MustRun(t, strings.Fields(line)...)
	}
	return c
}

func TestRunStoresAnUndeployedServiceAndChangesNoOther(t *testing.T) {
	c := serveTools(t)
	t.Setenv("TAG", "2")
	for typed, name := range map[string]string{"Admin_Tools": "admin-tools", "idle": "idle"} {
		stdout, stderr, err := clitest.RunWithStreams(t, "run "+typed+" ls")
		if err != nil || stdout != name {
			t.Fatalf("run %s printed %q, %v; want only the command's output\n%s", typed, stdout, err, stderr)
		}
		if warns := strings.Contains(stderr, "depends on mail, which is not deployed"); warns != (name != "idle") {
			t.Errorf("run %s printed %q; want a warning only about an undeployed dependency", typed, stderr)
		}

		sv, _ := c.View().Service(name)
		isReachable := sv.Spec.Public() || len(sv.Spec.AllPorts())+len(sv.Spec.Hosts) > 0
		if !sv.IsOnlyForRun() || !sv.Stopped || isReachable || sv.Spec.HasTasks() {
			t.Errorf("service = %+v, want it stopped, closed and without tasks", sv)
		}
	}

	if web := clitest.NewestOf(c.FakeLeader, "web"); web.Number != 1 || c.LatestDeployment().Number != 1 {
		t.Errorf("web has revision %d in deployment %d, want 1 in 1", web.Number, c.LatestDeployment().Number)
	}

	if out := clitest.MustRun(t, "apply", "--dry-run"); strings.Contains(out, "keep running") {
		t.Errorf("the plan claims that a stored service has containers:\n%s", out)
	}

	t.Setenv("TAG", "3")
	clitest.MustRun(t, "run", "admin-tools", "ls")
	if image := clitest.NewestOf(c.FakeLeader, "admin-tools").Spec.Image; image != "web:3" {
		t.Errorf("image = %s, want that of the changed file", image)
	}
}

func TestOnlyAnApplyStartsAServiceThatRunHasStored(t *testing.T) {
	c := serveTools(t)
	clitest.MustRun(t, "run", "mail")

	for _, line := range []string{"apply --prune --yes", "stop --yes --wait 0", "start --wait 0", "restart --yes"} {
		clitest.MustRun(t, strings.Fields(line)...)
		if sv, _ := c.View().Service("mail"); !sv.IsOnlyForRun() || !sv.Stopped {
			t.Fatalf("after %s: service = %+v, want it as run has stored it", line, sv)
		}
	}
	clitest.WantRejected(t, "start mail", "orchctl apply mail")
	clitest.WantRejected(t, "scale mail 1", "orchctl apply mail")

	clitest.MustRun(t, "apply", "mail", "--yes")
	clitest.MustRun(t, "run", "mail")
	if sv, _ := c.View().Service("mail"); sv.IsOnlyForRun() || sv.Stopped {
		t.Errorf("service = %+v, want it deployed", sv)
	}
}

func TestRunStoresAServiceInAnIsolatedProject(t *testing.T) {
	c := serveTools(t, "project create shop")
	for range 2 {
		if stdout, _, err := clitest.RunWithStreams(t, "run Admin_Tools"); err != nil || stdout != "shop-admin-tools" {
			t.Fatalf("run printed %q, %v; want the name in the cluster", stdout, err)
		}
	}

	web, tools := clitest.NewestOf(c.FakeLeader, "shop-web"), clitest.NewestOf(c.FakeLeader, "shop-admin-tools")
	if tools.Number != 1 || tools.Spec.Volumes[0].Name != web.Spec.Volumes[0].Name {
		t.Errorf("revision %d has volumes %+v, want revision 1 with %+v", tools.Number, tools.Spec.Volumes, web.Spec.Volumes)
	}
	clitest.WantOutput(t, "apply --yes", "nothing changes")
}

func TestRunMakesNoExternalVolumeDeletable(t *testing.T) {
	serveTools(t)
	clitest.WriteTestFile(t, "prod.yaml", "volumes: {data: {external: true}}\n")
	clitest.MustRun(t, "apply", "-f", "compose.yaml", "-f", "prod.yaml", "--yes", "--share")

	clitest.MustRun(t, "run", "Admin_Tools", "ls")
	clitest.WantOutput(t, "down --volumes --yes", "keep volume data:")
}

func TestRunRefusesWhatApplyWould(t *testing.T) {
	c := serveTools(t)
	clitest.WantRejected(t, "run root sh", "services.root.privileged")
	if _, stored := c.View().Service("root"); stored {
		t.Error("the refused service was stored")
	}
}

func TestRunOfAnUndeployedServiceAwaitsTheUpgrade(t *testing.T) {
	c, enter := serveForDirectories(t, fsm.SafeDefaultsLevel-1)
	enter("shop", "services: {web: {image: web}, mail: {image: mail, profiles: [tools]}}")
	clitest.MustRun(t, "apply")
	clitest.WantRejected(t, "run mail", "upgrade --finish")
	if _, stored := c.View().Service("mail"); stored {
		t.Error("the service was stored")
	}
}

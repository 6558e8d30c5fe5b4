package main

import (
	"encoding/json"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/cmd/orchctl/internal/await"
	"orch/fsm"
)

func TestVolumeListShowsAllScopesAndStatuses(t *testing.T) {
	c := newVolumeCluster(t)
	c.deploy("db", fsm.ScopeCluster, "data")
	c.start("db", 1, "n2")
	c.deploy("etcd", fsm.ScopeReplica, "log")
	c.start("etcd", 1, "n1")
	c.start("etcd", 2, "n3")
	c.deploy("web", fsm.ScopeNode, "cache")
	c.start("web", 1, "n1")
	c.start("web", 2, "n3")
	c.deploy("new", fsm.ScopeCluster, "fresh")
	c.writeFile("n1", "data", "old", "x")
	c.writeFile("n1", "twice", "a", "x")
	c.writeFile("n2", "twice", "b", "x")
	c.writeFile("n2", "data", "big", strings.Repeat("x", 1<<20))
	c.syncNodes()
	c.commit(fsm.ExpectVolume{Key: "twice"}, fsm.ExpectVolume{Key: "lost"})
	c.setStatus("n3", fsm.NodeDead)

	wantOutput(t, "volume ls", "NAME PROJECT SCOPE NODE SIZE SERVICES STATUS",
		"cache shop node n1", "web ready", "cache shop node n3 unknown web node down",
		"data shop cluster n2 1.0", "MiB db ready data - - n1", "- unused: the volume is on n2",
		"fresh shop cluster - - new not created yet", "log.1 shop replica n1", "log.2 shop replica n3 unknown etcd node down",
		"lost - cluster - - - missing", "waiting for a choice among n1, n2", "unused: it can be chosen")

	var list []api.VolumeInfo
	if err := json.Unmarshal([]byte(mustRun(t, "volume", "ls", "-o", "json")), &list); err != nil {
		t.Fatal(err)
	}
	if data, _ := await.FindVolume(list, "data"); data.Size == nil || *data.Size < 1<<20 || data.Status != api.VolumeReady {
		t.Errorf("data = %+v, want it ready with at least 1 MiB", data)
	}
	if down, _ := await.FindVolume(list, "log.2"); down.Size != nil || !down.NodeDown {
		t.Errorf("log.2 = %+v, want its node down and no size", down)
	}
}

func TestVolumeListJoinsNodesThatShareADirectory(t *testing.T) {
	c := newVolumeCluster(t)
	c.commit(fsm.ShareVolumes{Node: "n1", With: "n2", Shared: true})
	c.writeFile("n1", "cache", "a", "x")
	c.writeFile("n2", "cache", "a", "x")
	c.syncNodes()
	if out := mustRun(t, "volume", "ls"); strings.Count(out, "cache") != 1 || !strings.Contains(out, "n1,n2") {
		t.Errorf("want one line for n1,n2:\n%s", out)
	}
}

func TestVolumeCommandsExplainAnUnfinishedUpgrade(t *testing.T) {
	serveFakeLeader(t)
	for _, line := range []string{"volume ls", "volume move data n1", "volume rm data --yes", "volume export data", "volume import data", "stop db", "start db"} {
		wantRejected(t, line, "need state level 11", "orchctl upgrade --finish")
	}
}

func TestVolumeCommandsExplainAnOlderNode(t *testing.T) {
	t.Chdir(t.TempDir())
	socket, err := net.Listen("unix", "old.sock")
	if err != nil {
		t.Fatal(err)
	}
	withoutRoutes := &http.Server{Handler: http.NewServeMux()}
	go withoutRoutes.Serve(socket)
	defer withoutRoutes.Close()
	for _, line := range []string{"volume ls", "volume export data", "stop db"} {
		wantRejected(t, "--addr ./old.sock "+line, "too old for volume commands")
	}
}

func TestVolumeRemovePromptsAndWaits(t *testing.T) {
	c := newVolumeCluster(t)
	c.deploy("db", fsm.ScopeCluster, "data")
	c.start("db", 1, "n2")
	c.writeFile("n1", "data", "origin", "n1")
	c.writeFile("n3", "data", "origin", "n3")
	c.syncNodes()
	user := openPseudoTerminal(t)
	wantRejected(t, "volume rm data", "in use by db") // this would hang if it prompted
	wantRejected(t, "volume rm data --node n2", "in use by db/1")
	wantRejected(t, "volume rm other", "no such volume")
	wantRejected(t, "volume rm ../data", "expected a name")

	wantOutput(t, "volume rm data --node n1 --yes", "volume data was removed")
	if c.readFile("n1", "data", "origin") != "" || c.readFile("n2", "data", "origin") != "n2" {
		t.Fatal("rm --node n1 must delete that directory and no other")
	}

	c.commit(fsm.RemoveService{Name: "db"})
	c.removeContainers("db")
	c.setStatus("n3", fsm.NodeDead)
	user.WriteString("n\n")
	wantRejected(t, "volume rm data", "nothing was done")
	if c.readFile("n2", "data", "origin") != "n2" {
		t.Fatal("the data was deleted although the prompt was declined")
	}
	user.WriteString("y\n")
	wantOutput(t, "volume rm data", "data on n2, size", "volume data was removed", "node n3 is down")
	if _, err := os.Stat(c.stores["n2"].Path("data")); err == nil {
		t.Error("rm returned before n2 had removed the directory")
	}
	wantOutput(t, "volume ls", "n3 unknown - being removed; node down")
}

func TestStopAndStartWaitForContainers(t *testing.T) {
	c := newVolumeCluster(t)
	c.deploy("db", fsm.ScopeCluster, "data")
	c.start("db", 1, "n2")
	wantRejected(t, "stop other", "no such service")
	wantRejected(t, "stop db --wait -1s", "--wait -1s")
	wantRejected(t, "stop db --wait 200ms", "has not stopped")
	if sv, _ := c.View().Service("db"); !sv.Stopped {
		t.Fatal("the service is not marked as stopped")
	}
	stopped := c.runInBackground("stop db")
	c.removeContainers("db")
	if out, err := stopped(); err != nil || !strings.Contains(out, "is stopped") {
		t.Fatalf("stop = %q, %v", out, err)
	}

	wantOutput(t, "start db --wait 0", "is starting")
	c.start("db", 1, "n2")
	wantRejected(t, "start db --wait 200ms", "no healthy container")
	c.commit(fsm.SetStatus{Row: c.row("db", 1).Row(), Status: true, Reason: "healthy"})
	wantOutput(t, "start db", "service db is running")
}

func TestVolumeNamesAreCompleted(t *testing.T) {
	c := newVolumeCluster(t)
	c.deploy("db", fsm.ScopeCluster, "data", "wal")
	for line, want := range map[string]string{
		"volume move d": "data\n:4", "volume rm w": "wal\n:4", "volume move data n": "n1\nn2\nn3\n:4",
		"volume export data --node n2": "n2\n:4", "volume import data n": ":4", "stop d": "db\n:4",
	} {
		if out := mustRun(t, append([]string{"__complete"}, strings.Fields(line)...)...); !strings.HasPrefix(out, want) {
			t.Errorf("%s completes to %q, want %q", line, out, want)
		}
	}
}

package volume_test

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/cmd/orchctl/cli/await"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestVolumeListShowsAllScopesAndStatuses(t *testing.T) {
	c := clitest.NewVolumeCluster(t)
	c.Deploy("db", appspec.ScopeCluster, "data")
	c.Start("db", 1, "n2")
	c.Deploy("etcd", appspec.ScopeReplica, "log")
	c.Start("etcd", 1, "n1")
	c.Start("etcd", 2, "n3")
	c.Deploy("web", appspec.ScopeNode, "cache")
	c.Start("web", 1, "n1")
	c.Start("web", 2, "n3")
	c.Deploy("new", appspec.ScopeCluster, "fresh")
	c.WriteFile("n1", "data", "old", "x")
	c.WriteFile("n1", "twice", "a", "x")
	c.WriteFile("n2", "twice", "b", "x")
	c.WriteFile("n2", "data", "big", strings.Repeat("x", 1<<20))
	c.SyncNodes()
	c.Commit(fsm.ExpectVolume{Key: "twice"}, fsm.ExpectVolume{Key: "lost"})
	c.SetStatus("n3", fsm.NodeDead)

	clitest.WantOutput(t, "volume ls", "NAME PROJECT SCOPE NODE SIZE SERVICES STATUS",
		"cache shop node n1", "web ready", "cache shop node n3 unknown web node down",
		"data shop cluster n2 1.0", "MiB db ready data - - n1", "- unused: the volume is on n2",
		"fresh shop cluster - - new not created yet", "log.1 shop replica n1", "log.2 shop replica n3 unknown etcd node down",
		"lost - cluster - - - missing", "waiting for a choice among n1, n2", "unused: it can be chosen")

	var list []api.VolumeInfo
	if err := json.Unmarshal([]byte(clitest.MustRun(t, "volume", "ls", "-o", "json")), &list); err != nil {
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
	c := clitest.NewVolumeCluster(t)
	c.Commit(fsm.ShareVolumes{Node: "n1", With: "n2", Shared: true})
	c.WriteFile("n1", "cache", "a", "x")
	c.WriteFile("n2", "cache", "a", "x")
	c.SyncNodes()
	if out := clitest.MustRun(t, "volume", "ls"); strings.Count(out, "cache") != 1 || !strings.Contains(out, "n1,n2") {
		t.Errorf("want one line for n1,n2:\n%s", out)
	}
}

func TestVolumeCommandsExplainAnUnfinishedUpgrade(t *testing.T) {
	clitest.ServeFakeLeader(t)
	for _, line := range []string{"volume ls", "volume move data n1", "volume rm data --yes", "volume export data", "volume import data", "stop db", "start db"} {
		clitest.WantRejected(t, line, "need state level 11", "orchctl upgrade --finish")
	}
}

func TestVolumeRemovePromptsAndWaits(t *testing.T) {
	c := clitest.NewVolumeCluster(t)
	c.Deploy("db", appspec.ScopeCluster, "data")
	c.Start("db", 1, "n2")
	c.WriteFile("n1", "data", "origin", "n1")
	c.WriteFile("n3", "data", "origin", "n3")
	c.SyncNodes()
	user := clitest.OpenPseudoTerminal(t)
	clitest.WantRejected(t, "volume rm data", "in use by db") // this would hang if it prompted
	clitest.WantRejected(t, "volume rm data --node n2", "in use by db/1")
	clitest.WantRejected(t, "volume rm other", "no such volume")
	clitest.WantRejected(t, "volume rm ../data", "expected a name")

	clitest.WantOutput(t, "volume rm data --node n1 --yes", "volume data was removed")
	if c.ReadFile("n1", "data", "origin") != "" || c.ReadFile("n2", "data", "origin") != "n2" {
		t.Fatal("rm --node n1 must delete that directory and no other")
	}

	c.Commit(fsm.RemoveService{Name: "db"})
	c.RemoveContainers("db")
	c.SetStatus("n3", fsm.NodeDead)
	user.WriteString("n\n")
	clitest.WantRejected(t, "volume rm data", "nothing was done")
	if c.ReadFile("n2", "data", "origin") != "n2" {
		t.Fatal("the data was deleted although the prompt was declined")
	}
	user.WriteString("y\n")
	clitest.WantOutput(t, "volume rm data", "data on n2, size", "volume data was removed", "node n3 is down")
	if _, err := os.Stat(c.Stores["n2"].Path("data")); err == nil {
		t.Error("rm returned before n2 had removed the directory")
	}
	clitest.WantOutput(t, "volume ls", "n3 unknown - being removed; node down")
}

func TestVolumeNamesAreCompleted(t *testing.T) {
	c := clitest.NewVolumeCluster(t)
	c.Deploy("db", appspec.ScopeCluster, "data", "wal")
	for line, want := range map[string]string{
		"volume move d": "data\n:4", "volume rm w": "wal\n:4", "volume move data n": "n1\nn2\nn3\n:4",
		"volume export data --node n2": "n2\n:4", "volume import data n": ":4", "stop d": "db\n:4",
	} {
		if out := clitest.MustRun(t, append([]string{"__complete"}, strings.Fields(line)...)...); !strings.HasPrefix(out, want) {
			t.Errorf("%s completes to %q, want %q", line, out, want)
		}
	}
}

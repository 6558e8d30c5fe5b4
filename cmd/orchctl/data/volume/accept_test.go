package volume_test

import (
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestVolumeAcceptServesOlderData(t *testing.T) {
	c := clitest.NewVolumeCluster(t)
	c.Deploy("db", appspec.ScopeCluster, "data")
	c.Start("db", 1, "n2")
	c.SyncNodes()
	clitest.WantOutput(t, "volume accept data", "nothing changed")

	r, _ := c.View().Volume("data")
	counted := []fsm.CountedVolume{{Key: "data", Epoch: r.Epoch, Number: 7}}
	c.SetStatus("n2", fsm.NodeDead) // a node that returns may report before it is marked alive
	c.Commit(fsm.CountVolumes{Node: "n2", At: 4102444800000, Volumes: counted})
	report, _, err := c.Stores["n2"].Report(c.View())
	if err != nil {
		t.Fatal(err)
	}
	c.Commit(report)
	c.SetStatus("n2", fsm.NodeAlive)
	if row := c.Row("db", 1); row.Desired == fsm.Running {
		t.Errorf("row = %+v, want the running container stopped", row)
	}
	clitest.WantOutput(t, "volume ls", "went back in time on n2: its directory is from 2", "2100-01-01T00:00:00Z")
	clitest.WantRejected(t, "volume move data n3", "orchctl volume accept data")
	archive, warnings, err := clitest.RunWithStreams(t, "volume export data --live")
	if err != nil || !strings.Contains(archive, "origin") || !strings.Contains(warnings, "went back in time") {
		t.Errorf("export: %d bytes, stderr %q, error %v; want the data and a warning", len(archive), warnings, err)
	}

	_, err = c.WithInput([]byte("n\n"), "volume accept data")
	clitest.WantError(t, err, "nothing was done")

	c.SetStatus("n2", fsm.NodeDead)
	clitest.WantRejected(t, "volume accept data --yes", "start that node first")
	c.SetStatus("n2", fsm.NodeAlive)
	clitest.WantOutput(t, "volume accept data --yes", "volume data is ready on n2")
	if c.ReadFile("n2", "data", "origin") != "n2" {
		t.Error("the accepted data are gone")
	}
}

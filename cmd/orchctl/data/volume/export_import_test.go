package volume_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"

	"orch/agent/api"
	"orch/agent/storage/volumecopy"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/fsm/appspec"
)

// stoppedDatabase returns a cluster with the stopped service db, whose volume data is on n2.
func stoppedDatabase(t *testing.T) *clitest.VolumeCluster {
	c := clitest.NewVolumeCluster(t)
	c.Deploy("db", appspec.ScopeCluster, "data")
	c.Start("db", 1, "n2")
	c.Commit(fsm.StopService{Service: "db", Stopped: true})
	c.RemoveContainers("db")
	return c
}

// largeFile exceeds the API's body limit and the socket buffers.
var largeFile = strings.Repeat("0123456789abcdef", 512<<10)

func TestExportAndImportThroughAnotherNode(t *testing.T) {
	c := stoppedDatabase(t)
	c.WriteFile("n2", "data", "large", largeFile)
	archive := c.Export("data")

	out, err := c.WithInput(archive, "volume import copy --node n3")
	if err != nil || c.ReadFile("n3", "copy", "large") != largeFile {
		t.Fatalf("import of a new name = %q, %v; want the file on n3", out, err)
	}

	c.WriteFile("n2", "data", "later", "x")
	_, err = c.WithInput(archive, "volume import data")
	clitest.WantError(t, err, "has data", "--yes")
	if _, err := c.WithInput(archive, "volume import data --yes"); err != nil {
		t.Fatal(err)
	}
	if c.ReadFile("n2", "data", "later") != "" || c.ReadFile("n2", "data", "origin") != "n2" {
		t.Error("the archive did not replace the content")
	}

	c.SetStatus("n2", fsm.NodeDead)
	clitest.WantRejected(t, "volume export data", "is on n2: start that node")
	_, err = c.WithInput(archive, "volume import data --yes")
	clitest.WantError(t, err, "--node")
	if _, err := c.WithInput(archive, "volume import data --yes --node n1"); err != nil || c.ReadFile("n1", "data", "origin") != "n2" {
		t.Errorf("import of a lost volume = %v, want the data on n1", err)
	}
}

func TestExportAndImportErrors(t *testing.T) {
	c := clitest.NewVolumeCluster(t)
	c.Deploy("db", appspec.ScopeCluster, "data")
	c.Start("db", 1, "n2")
	c.Deploy("web", appspec.ScopeNode, "cache")
	c.Start("web", 1, "n1")
	c.WriteFile("n3", "cache", "origin", "third")
	c.SyncNodes()

	clitest.WantRejected(t, "volume export data", "orchctl stop db", "--live")
	clitest.WantOutput(t, "volume export data --live", "may be inconsistent", "origin")
	clitest.WantRejected(t, "volume export other", "no such volume")
	clitest.WantRejected(t, "volume export cache", "n1, n3", "--node")
	clitest.WantRejected(t, "volume export cache --node n1", "orchctl stop web")
	clitest.WantRejected(t, "volume export cache --node n2", "n2 has no directory")
	archive := c.Export("cache", "--node", "n3")
	if !bytes.Contains(archive, []byte("third")) {
		t.Error("the archive is not that of n3")
	}
	_, err := c.WithInput(archive, "volume import data --yes")
	clitest.WantError(t, err, "orchctl stop db")

	clitest.OpenPseudoTerminal(t)
	clitest.WantRejected(t, "volume import data", "standard input is a terminal")
	clitest.WantError(t, clitest.Execute(t.Context(), []string{"volume", "export", "data"}, os.Stdin, io.Discard), "standard output is a terminal")
}

// firstWriteHook calls hook when the first bytes of an archive arrive.
type firstWriteHook struct {
	archive bytes.Buffer
	once    sync.Once
	hook    func()
}

func (w *firstWriteHook) Write(p []byte) (int, error) {
	w.once.Do(w.hook)
	return w.archive.Write(p)
}

func TestExportFailsIfTheVolumeIsUsedMeanwhile(t *testing.T) {
	for want, disturb := range map[string]func(*clitest.VolumeCluster){
		"service db started during the export": func(c *clitest.VolumeCluster) {
			c.Commit(fsm.StopService{Service: "db"})
			c.Start("db", 1, "n2")
		},
		"'orchctl run' used data": func(c *clitest.VolumeCluster) { c.OneOffs.Add(2) },
		"replaced or removed":     func(c *clitest.VolumeCluster) { c.Commit(fsm.RemoveService{Name: "db"}, fsm.RemoveVolume{Key: "data"}) },
	} {
		t.Run(want, func(t *testing.T) {
			c := stoppedDatabase(t)
			c.WriteFile("n2", "data", "large", largeFile)
			out := &firstWriteHook{hook: func() { disturb(c) }}
			clitest.WantError(t, clitest.Execute(t.Context(), []string{"volume", "export", "data"}, out, io.Discard), "incomplete", want)
			if _, err := (volumecopy.Copier{}).Import(t.Context(), &out.archive, t.TempDir(), 0); err == nil {
				t.Error("the partial archive can be imported")
			}
		})
	}
}

func TestFailedExportBreaksTheConnectionOfOtherClients(t *testing.T) {
	c := stoppedDatabase(t)
	c.WriteFile("n2", "data", "large", largeFile)
	client := http.Client{Transport: &http.Transport{DialContext: func(context.Context, string, string) (net.Conn,
		error) {
		return net.Dial("unix", "n1.sock")
	}}}
	defer client.CloseIdleConnections()
	resp, err := client.Get("http://orchd/v1/volumes/data/export")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	c.OneOffs.Add(2)
	if _, err := io.Copy(io.Discard, resp.Body); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("reading the body = %v, want an unexpected EOF", err)
	}
}

func TestBadArchiveLeavesTheVolumeAlone(t *testing.T) {
	c := stoppedDatabase(t)
	c.WriteFile("n2", "data", "large", largeFile)
	archive := c.Export("data")
	before, _ := c.View().Volume("data")
	for name, input := range map[string][]byte{"empty": nil, "truncated": archive[:len(archive)/2], "no tar": []byte(largeFile)} {
		_, err := c.WithInput(input, "volume import data --yes")
		clitest.WantError(t, err, "nothing was imported")
		if after, _ := c.View().Volume("data"); after != before || c.StagedImports("n2") != 0 {
			t.Errorf("%s: record = %+v with %d staged copies, want %+v with none", name, after, c.StagedImports("n2"), before)
		}
	}
}

func TestStagedImportIsDeletedOnlyAfterADefiniteFailure(t *testing.T) {
	for name, tt := range map[string]struct {
		results []error
		staged  int
	}{
		"refused":               {[]error{fsm.ErrStale}, 0},
		"timed out":             {[]error{context.DeadlineExceeded}, 1},
		"unknown, then refused": {[]error{api.ErrUnknown, fsm.ErrNodeDown}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			c := stoppedDatabase(t)
			hook := func(fsm.Command) (err error) {
				err, tt.results = tt.results[0], tt.results[1:]
				return err
			}
			c.ProposeHook.Store(&hook)
			if _, err := c.WithInput(c.Export("data"), "volume import data --yes"); err == nil || c.StagedImports("n2") != tt.staged {
				t.Errorf("import = %v with %d staged copies, want an error and %d", err, c.StagedImports("n2"), tt.staged)
			}
		})
	}
}

func TestImportUsesNodeOfRelatedVolumes(t *testing.T) {
	c := stoppedDatabase(t)
	c.Deploy("db", appspec.ScopeCluster, "data", "wal")
	archive := c.Export("data")
	_, err := c.WithInput(archive, "volume import wal --node n3")
	clitest.WantError(t, err, "together with data, which is on n2")
	if out, err := c.WithInput(archive, "volume import wal"); err != nil || !strings.Contains(out, "ready on n2") {
		t.Errorf("import = %q, %v; want it on n2", out, err)
	}
}

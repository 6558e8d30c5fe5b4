package main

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
	"orch/agent/volumecopy"
	"orch/fsm"
)

// stoppedDatabase returns a cluster with the stopped service db, whose volume data is on n2.
func stoppedDatabase(t *testing.T) *volumeCluster {
	c := newVolumeCluster(t)
	c.deploy("db", fsm.ScopeCluster, "data")
	c.start("db", 1, "n2")
	c.commit(fsm.StopService{Service: "db", Stopped: true})
	c.removeContainers("db")
	return c
}

// largeFile exceeds the API's body limit and the socket buffers.
var largeFile = strings.Repeat("0123456789abcdef", 512<<10)

func (c *volumeCluster) stagedImports(node string) int {
	entries, _ := os.ReadDir(c.stores[node].Staging(""))
	return len(entries)
}

func TestExportAndImportThroughAnotherNode(t *testing.T) {
	c := stoppedDatabase(t)
	c.writeFile("n2", "data", "large", largeFile)
	archive := c.export("data")

	out, err := c.withInput(archive, "volume import copy --node n3")
	if err != nil || c.readFile("n3", "copy", "large") != largeFile {
		t.Fatalf("import of a new name = %q, %v; want the file on n3", out, err)
	}

	c.writeFile("n2", "data", "later", "x")
	_, err = c.withInput(archive, "volume import data")
	wantError(t, err, "has data", "--yes")
	if _, err := c.withInput(archive, "volume import data --yes"); err != nil {
		t.Fatal(err)
	}
	if c.readFile("n2", "data", "later") != "" || c.readFile("n2", "data", "origin") != "n2" {
		t.Error("the archive did not replace the content")
	}

	c.setStatus("n2", fsm.NodeDead)
	wantRejected(t, "volume export data", "is on n2: start that node")
	_, err = c.withInput(archive, "volume import data --yes")
	wantError(t, err, "--node")
	if _, err := c.withInput(archive, "volume import data --yes --node n1"); err != nil || c.readFile("n1", "data", "origin") != "n2" {
		t.Errorf("import of a lost volume = %v, want the data on n1", err)
	}
}

func TestExportAndImportErrors(t *testing.T) {
	c := newVolumeCluster(t)
	c.deploy("db", fsm.ScopeCluster, "data")
	c.start("db", 1, "n2")
	c.deploy("web", fsm.ScopeNode, "cache")
	c.start("web", 1, "n1")
	c.writeFile("n3", "cache", "origin", "third")
	c.syncNodes()

	wantRejected(t, "volume export data", "orchctl stop db", "--live")
	wantOutput(t, "volume export data --live", "may be inconsistent", "origin")
	wantRejected(t, "volume export other", "no such volume")
	wantRejected(t, "volume export cache", "n1, n3", "--node")
	wantRejected(t, "volume export cache --node n1", "orchctl stop web")
	wantRejected(t, "volume export cache --node n2", "n2 has no directory")
	archive := c.export("cache", "--node", "n3")
	if !bytes.Contains(archive, []byte("third")) {
		t.Error("the archive is not that of n3")
	}
	_, err := c.withInput(archive, "volume import data --yes")
	wantError(t, err, "orchctl stop db")

	openPseudoTerminal(t)
	wantRejected(t, "volume import data", "standard input is a terminal")
	wantError(t, run(t.Context(), []string{"volume", "export", "data"}, os.Stdin, io.Discard), "standard output is a terminal")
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
	for want, disturb := range map[string]func(*volumeCluster){
		"service db started during the export": func(c *volumeCluster) {
			c.commit(fsm.StopService{Service: "db"})
			c.start("db", 1, "n2")
		},
		"'orchctl run' used data": func(c *volumeCluster) { c.oneOffs.Add(2) },
		"replaced or removed":     func(c *volumeCluster) { c.commit(fsm.RemoveService{Name: "db"}, fsm.RemoveVolume{Key: "data"}) },
	} {
		t.Run(want, func(t *testing.T) {
			c := stoppedDatabase(t)
			c.writeFile("n2", "data", "large", largeFile)
			out := &firstWriteHook{hook: func() { disturb(c) }}
			wantError(t, run(t.Context(), []string{"volume", "export", "data"}, out, io.Discard), "incomplete", want)
			if _, err := (volumecopy.Copier{}).Import(t.Context(), &out.archive, t.TempDir(), 0); err == nil {
				t.Error("the partial archive can be imported")
			}
		})
	}
}

func TestFailedExportBreaksTheConnectionOfOtherClients(t *testing.T) {
	c := stoppedDatabase(t)
	c.writeFile("n2", "data", "large", largeFile)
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
	c.oneOffs.Add(2)
	if _, err := io.Copy(io.Discard, resp.Body); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("reading the body = %v, want an unexpected EOF", err)
	}
}

func TestBadArchiveLeavesTheVolumeAlone(t *testing.T) {
	c := stoppedDatabase(t)
	c.writeFile("n2", "data", "large", largeFile)
	archive := c.export("data")
	before, _ := c.View().Volume("data")
	for name, input := range map[string][]byte{"empty": nil, "truncated": archive[:len(archive)/2], "no tar": []byte(largeFile)} {
		_, err := c.withInput(input, "volume import data --yes")
		wantError(t, err, "nothing was imported")
		if after, _ := c.View().Volume("data"); after != before || c.stagedImports("n2") != 0 {
			t.Errorf("%s: record = %+v with %d staged copies, want %+v with none", name, after, c.stagedImports("n2"), before)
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
			c.proposeHook.Store(&hook)
			if _, err := c.withInput(c.export("data"), "volume import data --yes"); err == nil || c.stagedImports("n2") != tt.staged {
				t.Errorf("import = %v with %d staged copies, want an error and %d", err, c.stagedImports("n2"), tt.staged)
			}
		})
	}
}

func TestImportUsesNodeOfRelatedVolumes(t *testing.T) {
	c := stoppedDatabase(t)
	c.deploy("db", fsm.ScopeCluster, "data", "wal")
	archive := c.export("data")
	_, err := c.withInput(archive, "volume import wal --node n3")
	wantError(t, err, "together with data, which is on n2")
	if out, err := c.withInput(archive, "volume import wal"); err != nil || !strings.Contains(out, "ready on n2") {
		t.Errorf("import = %q, %v; want it on n2", out, err)
	}
}

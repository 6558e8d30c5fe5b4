package e2e

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
)

// volumeWait is how long one step of these tests takes on a busy machine.
const volumeWait = 30 * time.Second

// newVolumeCluster starts nodes with separate volume directories, for containers of an image. The cloud profile keeps
// a busy machine from looking like a dead node, which would abort a move.
func newVolumeCluster(t *testing.T, nodes int, image string, prepare ...func(*testcluster.Node)) *cluster {
	t.Helper()
	c, _ := startClusterWith(t, nodes, "", func(n *testcluster.Node) {
		n.ExtraArgs = []string{"--profile=cloud"}
		for _, f := range prepare {
			f(n)
		}
	})
	c.image = image
	c.commandTime = time.Minute
	c.waitTime = volumeWait
	c.pollInterval = 50 * time.Millisecond
	t.Cleanup(func() {
		if t.Failed() {
			c.logState()
		}
	})
	return c
}

func (c *cluster) logState() {
	for _, command := range []string{"status", "ps", "volume ls", "events"} {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		out, _ := c.via.Ctl(ctx, strings.Fields(command)...) // out includes the error
		cancel()
		c.t.Logf("orchctl %s on %s:\n%s", command, c.via.ID, out)
	}
}

// notesSpec returns a spec of testdata/notes with the host name NAME.test and extra lines.
func notesSpec(name string, lines ...string) string {
	return fmt.Sprintf("name: %s\nimage: IMAGE\ncontainer_port: 8000\nhosts: [%[1]s.test]\n%s\n%s\n", name, fastRollout,
		strings.Join(lines, "\n"))
}

func (c *cluster) delete(service string) {
	c.t.Helper()
	c.ctl("delete", service, "--yes")
	c.await("service "+service+" is deleted", func() error {
		status, err := c.via.Status(c.ctx)
		for _, s := range status.Services {
			if s.Name == service {
				return errors.New("status lists it")
			}
		}
		return err
	})
}

func (c *cluster) rows(service string) ([]testcluster.Row, error) {
	rows, err := c.via.PS(c.ctx)
	return slices.DeleteFunc(rows, func(r testcluster.Row) bool { return r.Service != service }), err
}

// awaitHealthy waits until a service has exactly count containers, all healthy, on the given nodes
// if there are any.
func (c *cluster) awaitHealthy(service string, count int, on ...*testcluster.Node) (rows []testcluster.Row) {
	c.t.Helper()
	unexpected := func(r testcluster.Row) bool {
		return !r.Status || r.Phase != "running" || len(on) > 0 && !slices.Contains(on, c.node(r.Node))
	}
	c.await(fmt.Sprintf("%s has %d healthy containers in place", service, count), func() (err error) {
		if rows, err = c.rows(service); err == nil && (len(rows) != count || slices.ContainsFunc(rows, unexpected)) {
			err = fmt.Errorf("containers = %+v", rows)
		}
		return err
	})
	return rows
}

// awaitVolume waits until the record of a volume, as seen by c.via, matches.
func (c *cluster) awaitVolume(name, what string, matches func(testcluster.Volume) bool) (found testcluster.Volume) {
	c.t.Helper()
	c.await(fmt.Sprintf("volume %s %s, as %s sees it", name, what, c.via.ID), func() error {
		all, err := c.via.Volumes(c.ctx)
		records := slices.DeleteFunc(slices.Clone(all), func(v testcluster.Volume) bool { return v.Name != name || !v.Recorded })
		if len(records) != 1 || !matches(records[0]) {
			return errors.Join(err, fmt.Errorf("volumes = %+v", all))
		}
		found = records[0]
		return nil
	})
	return found
}

// owner waits until a volume is ready, and returns its node.
func (c *cluster) owner(name string) *testcluster.Node {
	c.t.Helper()
	return c.node(c.awaitVolume(name, "is ready", func(v testcluster.Volume) bool { return v.Status == "ready" }).Node)
}

// awaitDirectories waits until exactly the given nodes have a directory of that name on their disks.
func (c *cluster) awaitDirectories(name string, on ...*testcluster.Node) {
	c.t.Helper()
	c.await("directories of volume "+name, func() error {
		for _, n := range c.Nodes {
			_, err := os.Stat(filepath.Join(n.VolumeDir(), name))
			if exists := !errors.Is(err, fs.ErrNotExist); exists != slices.Contains(on, n) {
				return fmt.Errorf("%s has one = %t, want %t", n.ID, exists, !exists)
			}
		}
		return nil
	})
}

// containers lists the IDs of the running containers of a service, as Docker knows them.
func (c *cluster) containers(service string) []string {
	c.t.Helper()
	out, err := testcluster.Docker(c.ctx, append([]string{"ps", "-q", "--no-trunc"}, c.dockerFilter(service)...)...)
	c.must(err)
	return strings.Fields(out)
}

func (c *cluster) dockerFilter(service string) []string {
	c.t.Helper()
	status, err := c.via.Status(c.ctx)
	c.must(err)
	return []string{"--filter", "label=orch.cluster=" + status.ClusterID, "--filter", "label=orch.service=" + service}
}

// watchOneContainer follows Docker's events for a service that has no container yet. The function
// that it returns fails the test if two have ever run at once, and returns how many were started.
func (c *cluster) watchOneContainer(service string) (check func() int) {
	c.t.Helper()
	since := strconv.FormatInt(time.Now().Unix(), 10)
	args := []string{"events", "--since", since, "--filter", "event=start", "--filter", "event=die", "--format",
		"{{.Action}} {{.Actor.ID}}"}
	cmd := exec.CommandContext(c.ctx, "docker", append(args, c.dockerFilter(service)...)...)
	events, err := cmd.StdoutPipe()
	c.must(err)
	c.must(cmd.Start())
	var mu sync.Mutex
	var reader sync.WaitGroup
	live, started, most := map[string]bool{}, 0, 0
	reader.Go(func() {
		for lines := bufio.NewScanner(events); lines.Scan(); {
			action, id, _ := strings.Cut(lines.Text(), " ")
			mu.Lock()
			if delete(live, id); action == "start" {
				live[id] = true
				started, most = started+1, max(most, len(live))
			}
			mu.Unlock()
		}
	})
	c.t.Cleanup(func() { cmd.Process.Kill(); reader.Wait(); cmd.Wait() })
	return func() int {
		c.t.Helper()
		c.await("Docker's events have arrived", func() error {
			now := c.containers(service)
			mu.Lock()
			defer mu.Unlock()
			if seen := slices.Sorted(maps.Keys(live)); !slices.Equal(seen, slices.Sorted(slices.Values(now))) {
				return fmt.Errorf("running containers = %v, but the events say %v", now, seen)
			}
			return nil
		})
		mu.Lock()
		defer mu.Unlock()
		if most != 1 {
			c.t.Fatalf("%d containers of %s ran at once, want 1", most, service)
		}
		return started
	}
}

// requestNotes sends a request to testdata/notes at an address: it adds a note, or lists all if
// note is empty.
func requestNotes(ctx context.Context, client *http.Client, addr, service, note string) ([]string, error) {
	method := http.MethodPost
	if note == "" {
		method = http.MethodGet
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://"+addr+"/notes?"+note, nil)
	if err != nil {
		return nil, err
	}
	req.Host = service + ".test"
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s %s through %s: %s: %s", method, service, addr, resp.Status, body)
	}
	return strings.Fields(string(body)), err
}

func publicAddr(n *testcluster.Node) string { return n.IP + ":" + testcluster.ProxyPort() }

// notes waits until a service responds, and returns its notes.
func (c *cluster) notes(service string) (notes []string) {
	c.t.Helper()
	c.await(service+" responds", func() (err error) {
		notes, err = requestNotes(c.ctx, c.HTTP, publicAddr(c.via), service, "")
		return err
	})
	return notes
}

func (c *cluster) addNote(service, note string) {
	c.t.Helper()
	c.notes(service)
	_, err := requestNotes(c.ctx, c.HTTP, publicAddr(c.via), service, note)
	c.must(err)
}

// wantNotes checks the first response, because a service must never respond with other data.
func (c *cluster) wantNotes(service string, want ...string) {
	c.t.Helper()
	if got := c.notes(service); !slices.Equal(got, want) {
		c.t.Fatalf("notes of %s = %q, want %q", service, got, want)
	}
}

// numberedWriter writes 1, 2, 3… until the test ends, and remembers what was acknowledged.
type numberedWriter struct {
	c            *cluster
	mu           sync.Mutex
	acknowledged []string
	lastErr      error
}

func (c *cluster) startWriter(write func(ctx context.Context, number int) error) *numberedWriter {
	w := &numberedWriter{c: c}
	ctx, cancel := context.WithCancel(c.ctx)
	var writing sync.WaitGroup
	writing.Go(func() {
		tick := time.NewTicker(20 * time.Millisecond)
		defer tick.Stop()
		for number := 1; ctx.Err() == nil; number++ {
			attempt, cancel := context.WithTimeout(ctx, 3*time.Second)
			err := write(attempt, number)
			cancel()
			w.mu.Lock()
			if w.lastErr = err; err == nil {
				w.acknowledged = append(w.acknowledged, strconv.Itoa(number))
			}
			w.mu.Unlock()
			<-tick.C
		}
	})
	c.t.Cleanup(func() { cancel(); writing.Wait() })
	return w
}

// awaitMore waits for some more acknowledged writes, and returns all.
func (w *numberedWriter) awaitMore() (all []string) {
	w.c.t.Helper()
	want := 0
	w.c.await("more writes are acknowledged", func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		if all = slices.Clone(w.acknowledged); want == 0 {
			want = len(all) + 5
		}
		if len(all) < want {
			return fmt.Errorf("%d of %d; the last write returned %v", len(all), want, w.lastErr)
		}
		return nil
	})
	return all
}

// verify checks that the service takes writes, and that read finds every acknowledged one.
func (w *numberedWriter) verify(when string, read func() []string) {
	w.c.t.Helper()
	acknowledged, stored := w.awaitMore(), map[string]bool{}
	for _, number := range read() {
		stored[number] = true
	}
	total := len(acknowledged)
	if lost := slices.DeleteFunc(acknowledged, func(number string) bool { return stored[number] }); len(lost) > 0 {
		w.c.t.Fatalf("%s: %d of %d acknowledged writes are lost: %v", when, len(lost), total, lost)
	}
	w.c.t.Logf("%s: all %d acknowledged writes are there", when, total)
}

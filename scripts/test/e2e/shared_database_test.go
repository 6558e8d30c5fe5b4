package e2e

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// Containers on three nodes share only a PostgreSQL server. A photo that is uploaded through one
// node can be read through every node and from every container, even after the first container's
// node is lost. 'acts admin' finds the database through the container's secret.
func TestPhotosAreSharedThroughPostgres(t *testing.T) {
	runParallel(t)
	if binaries.Engine != "docker" {
		testutil.Missing(t, "removing a lost node's containers needs a Docker Engine")
	}
	db := testutil.NewPostgres(t)
	c, ctx := startClusterWith(t, 3, "", func(n *testcluster.Node) { n.ExtraArgs = []string{"--volume-dir=" + filepath.Join(db.Dir, "volumes")} })
	// The server's socket is in a shared volume, because containers cannot reach loopback
	// addresses.
	socket := filepath.Join(db.Dir, "volumes", "database")
	if err := errors.Join(os.Chmod(db.Dir, 0o711), os.MkdirAll(socket, 0o755)); err != nil {
		t.Fatal(err)
	}
	const name = ".s.PGSQL.5432"
	if err := testcluster.Poll(stepContext(t, ctx, 30*time.Second), 50*time.Millisecond, func() error { return os.Link(filepath.Join(db.Dir, name), filepath.Join(socket, name)) }); err != nil {
		t.Fatal(err)
	}
	yaml := strings.Replace(statelessSpec(3, 3), "env: {ACTS_DATA: /tmp}",
		"env: {ACTS_DATA: /tmp, ACTS_PHOTOS: database}\nsecret_env: {ACTS_DATABASE: '"+db.DSN("/database")+"'}\nvolumes: [{name: database, target: /database, if_lost: begin}]", 1)
	c.applyFile("acts", yaml)

	photo := bytes.Repeat([]byte("a good deed "), 100_000)
	waitUntilServing(t, c)
	mustPost(t, ctx, c, "/api/v1/users", `{"username":"ann","password":"0123456789abcdef0123456789abcdef01234567"}`)
	mustPost(t, ctx, c, "/api/v1/categories", `["green"]`)
	mustPost(t, ctx, c, "/api/v1/acts", `{"actId":1,"username":"ann","timestamp":"28-02-2019:05-04-03","caption":"","categoryName":"green","imgB64":"`+base64.StdEncoding.EncodeToString(photo)+`"}`)

	rows := readPhotoFromAll(t, ctx, c, c.Nodes, photo)
	lost := rows[0].Node
	ids := containerIDs(t, ctx, rowsOn(rows, lost))
	var survivors []*testcluster.Node
	for _, n := range c.Nodes {
		if n.ID == lost {
			n.Kill()
		} else {
			survivors = append(survivors, n)
		}
	}
	if _, err := testcluster.Docker(ctx, append([]string{"rm", "-f"}, ids...)...); err != nil {
		t.Fatal(err)
	}
	err := testcluster.Poll(stepContext(t, ctx, 60*time.Second), 50*time.Millisecond, func() error {
		rows, err := survivors[0].PS(ctx)
		if on := rowsOn(rows, lost); len(on) > 0 {
			return fmt.Errorf("%+v is on the lost node", on)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	readPhotoFromAll(t, ctx, c, survivors, photo)

	c.on(survivors[0]).expectOutput(`Deleted the user "ann" and 1 act.`,
		"exec", "acts", "--", "/acts", "admin", "remove-user", "ann", "--delete-acts")
}

func mustPost(t *testing.T, ctx context.Context, c *cluster, path, body string) {
	t.Helper()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, c.Nodes[0].URL(path), strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	resp, err := c.HTTP.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if response, _ := io.ReadAll(resp.Body); resp.StatusCode != http.StatusCreated {
		t.Fatalf("POST %s: %s %s", path, resp.Status, response)
	}
}

// readPhotoFromAll reads the photo through the nodes until all three containers have served it, and
// returns their rows.
func readPhotoFromAll(t *testing.T, ctx context.Context, c *cluster, through []*testcluster.Node, photo []byte) []testcluster.Row {
	t.Helper()
	rows, err := through[0].WaitHealthy(stepContext(t, ctx, 60*time.Second), 3)
	if err != nil {
		t.Fatal(err)
	}
	servedBy := map[string]bool{}
	err = testcluster.Poll(stepContext(t, ctx, 30*time.Second), 10*time.Millisecond, func() error {
		for _, n := range through {
			resp, err := c.HTTP.Get(n.URL("/api/v1/acts/1/image"))
			if err != nil {
				return err
			}
			b, err := io.ReadAll(resp.Body)
			resp.Body.Close()
			if err != nil || !bytes.Equal(b, photo) {
				t.Errorf("through %s: %s, %d bytes, %v", n.ID, resp.Status, len(b), err)
			}
			servedBy[resp.Header.Get("X-Orch-Container")] = true
		}
		if len(servedBy) < len(rows) {
			return fmt.Errorf("only %v have served the photo", servedBy)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return rows
}

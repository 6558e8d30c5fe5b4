package backup

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/scripts/testutil"
)

// TestS3Destination uses a real S3 server.
func TestS3Destination(t *testing.T) {
	url, bucketDir := testutil.S3(t)
	t.Run("keeps the newest", func(t *testing.T) {
		before := testPrune(t, url)
		testPrune(t, url+"&prefix=others/") // the same cluster under another prefix
		if at, err := filepath.Glob(filepath.Join(bucketDir, "orch-"+clusterID+"-*.snap")); err != nil || len(at) != len(before) {
			t.Errorf("pruning under a prefix changed the files outside it from %v to %v, %v", before, at, err)
		}
		if at, err := filepath.Glob(filepath.Join(bucketDir, "others", "orch-"+clusterID+"-*.snap")); err != nil || len(at) != len(before) {
			t.Errorf("files under the prefix = %v, %v; want two", at, err)
		}
	})
	t.Run("lists more than a page", func(t *testing.T) { testPaginatedList(t, url+"&prefix=many/", filepath.Join(bucketDir, "many")) })
	t.Run("schedule", func(t *testing.T) { testScheduleAcrossLeaders(t, url+"&prefix=nightly/") })
	t.Run("server errors", func(t *testing.T) { testServerErrors(t, url) })
}

// testPaginatedList exceeds the 1000 names that the server returns per page.
func testPaginatedList(t *testing.T, to, bucketDir string) {
	const files = 1003
	now := time.Now()
	if err := os.Mkdir(bucketDir, 0o700); err != nil {
		t.Fatal(err)
	}
	for i := range files {
		m := Meta{ClusterID: clusterID, TakenAt: now.Add(-time.Duration(i) * time.Hour)}
		if err := os.WriteFile(filepath.Join(bucketDir, m.Name()), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	dest, err := OpenDestination(t.Context(), to)
	if err != nil {
		t.Fatal(err)
	}
	if err := dest.Prune(t.Context(), clusterID, files-2, now); err != nil {
		t.Fatal(err)
	}
	names, err := dest.List(t.Context(), clusterID, now)
	if err != nil || len(names) != files-2 || nameTimestamp(names[len(names)-1]) != now.UTC().Format(timestampLayout) {
		t.Errorf("%d files, %v", len(names), err)
	}
}

// testScheduleAcrossLeaders checks that after one leader writes a snapshot, the next one finds that
// none is due.
func testScheduleAcrossLeaders(t *testing.T, to string) {
	dest, err := OpenDestination(t.Context(), to)
	if err != nil {
		t.Fatal(err)
	}
	var old []string
	for age := 4; age > 1; age-- {
		m := Meta{ClusterID: clusterID, TakenAt: time.Now().Add(-time.Duration(age) * time.Hour), Index: 2}
		if err := dest.Put(t.Context(), m.Name(), nil); err != nil {
			t.Fatal(err)
		}
		old = append(old, m.Name())
	}
	n := &fakeSource{v: testState(t)}
	later := *n.v
	later.Applied++ // so that a second file would have a different name
	one, next := newTestSchedule(n, to), newTestSchedule(&fakeSource{v: &later}, to)
	if err := one.writeIfDue(t.Context()); err != nil {
		t.Fatal(err)
	}
	names, err := dest.List(t.Context(), clusterID, time.Now())
	if err != nil || len(names) != 3 || !slices.Equal(names[:2], old[1:]) {
		t.Fatalf("after writing one snapshot next to %v: %v, %v; want the newest three", old, names, err)
	}
	b, err := dest.read(t, names[2])
	if err != nil {
		t.Fatal(err)
	}
	if m, _, err := Read(bytes.NewReader(b)); err != nil || m.Name() != names[2] || m.Index != n.v.Applied {
		t.Errorf("%s holds %+v, %v", names[2], m, err)
	}
	if err := next.writeIfDue(t.Context()); err != nil {
		t.Error(err)
	}
	if what, in, ok := next.Next(); !ok || in < 50*time.Minute || what != "write a snapshot file to "+to {
		t.Errorf("Next on the new leader = %q in %s, %t; want about an hour", what, in, ok)
	}
	if again, err := dest.List(t.Context(), clusterID, time.Now()); err != nil || !slices.Equal(again, names) {
		t.Errorf("the new leader wrote a snapshot that was not due: %v, %v", again, err)
	}
}

// testServerErrors checks that the server's errors are reported until it accepts files again.
func testServerErrors(t *testing.T, url string) {
	x := newTestSchedule(&fakeSource{v: testState(t)}, strings.Replace(url, "s3://", "s3://no-such-", 1))
	expectFailure := func(want string) {
		t.Helper()
		err := x.writeIfDue(t.Context())
		if reason, _ := x.Impaired(); err == nil || !strings.Contains(reason, want) || !strings.Contains(reason, x.cfg.To) {
			t.Errorf("%v, impaired %q; want %q in it", err, reason, want)
		}
	}
	expectFailure("NoSuchBucket")
	x.cfg.To = url
	right := os.Getenv("AWS_SECRET_ACCESS_KEY")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "another")
	expectFailure("SignatureDoesNotMatch")
	t.Setenv("AWS_SECRET_ACCESS_KEY", right)
	if err := x.writeIfDue(t.Context()); err != nil {
		t.Fatal(err)
	}
	if reason, since := x.Impaired(); reason != "" {
		t.Error(fmt.Errorf("impaired %q since %s", reason, since))
	}
}

// read returns the content of a file in the destination.
func (d *Destination) read(t *testing.T, name string) ([]byte, error) {
	r, _, err := d.store.(interface {
		Open(context.Context, string) (io.ReadSeekCloser, int64, error)
	}).Open(t.Context(), name)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(r)
}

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

	"orch/scripts/local"
)

// TestS3Destination as a folder is, on a real server of S3.
func TestS3Destination(t *testing.T) {
	url, bucketDir := local.S3(t)
	t.Run("keeps the newest", func(t *testing.T) {
		before := testPrune(t, url)
		testPrune(t, url+"&prefix=others/") // of the same cluster, though in a folder of its own
		if at, err := filepath.Glob(filepath.Join(bucketDir, "orch-"+clusterID+"-*.snap")); err != nil || len(at) != len(before) {
			t.Errorf("without a prefix %v was kept, and with one that became %v, %v", before, at, err)
		}
		if at, err := filepath.Glob(filepath.Join(bucketDir, "others", "orch-"+clusterID+"-*.snap")); err != nil || len(at) != len(before) {
			t.Errorf("below the prefix is %v, %v", at, err)
		}
	})
	t.Run("lists more than a page", func(t *testing.T) { testPaginatedList(t, url+"&prefix=many/", filepath.Join(bucketDir, "many")) })
	t.Run("schedule", func(t *testing.T) { testScheduleAcrossLeaders(t, url+"&prefix=nightly/") })
	t.Run("refusals", func(t *testing.T) { testServerErrors(t, url) })
}

// testPaginatedList: the server answers with at most 1000 names at a time.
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
	p, err := OpenPlace(t.Context(), to)
	if err != nil {
		t.Fatal(err)
	}
	if err := p.Prune(t.Context(), clusterID, files-2, now); err != nil {
		t.Fatal(err)
	}
	names, err := p.List(t.Context(), clusterID, now)
	if err != nil || len(names) != files-2 || nameTimestamp(names[len(names)-1]) != now.UTC().Format(timestampLayout) {
		t.Errorf("%d files, %v", len(names), err)
	}
}

// testScheduleAcrossLeaders has one leader write into a place and the next one find that nothing is due.
func testScheduleAcrossLeaders(t *testing.T, to string) {
	p, err := OpenPlace(t.Context(), to)
	if err != nil {
		t.Fatal(err)
	}
	var old []string
	for age := 4; age > 1; age-- {
		m := Meta{ClusterID: clusterID, TakenAt: time.Now().Add(-time.Duration(age) * time.Hour), Index: 2}
		if err := p.Put(t.Context(), m.Name(), nil); err != nil {
			t.Fatal(err)
		}
		old = append(old, m.Name())
	}
	n := &fakeSource{v: testState(t)}
	later := *n.v
	later.Applied++ // so that a second file would have a name of its own
	one, next := newTestSchedule(n, to), newTestSchedule(&fakeSource{v: &later}, to)
	if err := one.writeIfDue(t.Context()); err != nil {
		t.Fatal(err)
	}
	names, err := p.List(t.Context(), clusterID, time.Now())
	if err != nil || len(names) != 3 || !slices.Equal(names[:2], old[1:]) {
		t.Fatalf("of %v and one more is left %v, %v", old, names, err)
	}
	b, err := p.read(t, names[2])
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
		t.Errorf("the next leader: %q in %s, %t", what, in, ok)
	}
	if again, err := p.List(t.Context(), clusterID, time.Now()); err != nil || !slices.Equal(again, names) {
		t.Errorf("the next leader wrote, though nothing was due: %v, %v", again, err)
	}
}

// testServerErrors of the server are told with what it says, until it takes files again.
func testServerErrors(t *testing.T, url string) {
	x := newTestSchedule(&fakeSource{v: testState(t)}, strings.Replace(url, "s3://", "s3://no-such-", 1))
	refused := func(why string) {
		t.Helper()
		err := x.writeIfDue(t.Context())
		if reason, _ := x.Impaired(); err == nil || !strings.Contains(reason, why) || !strings.Contains(reason, x.cfg.To) {
			t.Errorf("%v, impaired %q; want %q in it", err, reason, why)
		}
	}
	refused("NoSuchBucket")
	x.cfg.To = url
	right := os.Getenv("AWS_SECRET_ACCESS_KEY")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "another")
	refused("SignatureDoesNotMatch")
	t.Setenv("AWS_SECRET_ACCESS_KEY", right)
	if err := x.writeIfDue(t.Context()); err != nil {
		t.Fatal(err)
	}
	if reason, since := x.Impaired(); reason != "" {
		t.Error(fmt.Errorf("impaired %q since %s", reason, since))
	}
}

// read returns a file of a place.
func (p *Place) read(t *testing.T, name string) ([]byte, error) {
	r, _, err := p.store.(interface {
		Open(context.Context, string) (io.ReadSeekCloser, int64, error)
	}).Open(t.Context(), name)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(r)
}

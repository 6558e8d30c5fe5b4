package snapshot

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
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
	t.Run("directory in the URL", func(t *testing.T) { testDirectoryInURL(t, url, bucketDir) })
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
	b, err := dest.Read(t.Context(), names[2])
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

func testDirectoryInURL(t *testing.T, url, bucketDir string) {
	dest, err := OpenDestination(t.Context(), strings.Replace(url, "?", "/a/b/?", 1))
	if err != nil {
		t.Fatal(err)
	}
	const cluster = "d1"
	now := time.Now()
	old, current := Meta{ClusterID: cluster, TakenAt: now.Add(-time.Hour)}.Name(), Meta{ClusterID: cluster, TakenAt: now}.Name()
	// Earlier releases wrote to the top of the bucket.
	if err := errors.Join(os.WriteFile(filepath.Join(bucketDir, old), []byte(old), 0o600), dest.Put(t.Context(), current, []byte(current))); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(bucketDir, "a", "b", current)); err != nil {
		t.Errorf("the new snapshot is not in the directory: %v", err)
	}
	for _, want := range [][]string{{old, current}, {current}, {}} {
		pruneErr := dest.Prune(t.Context(), cluster, len(want), now)
		if names, err := dest.List(t.Context(), cluster, now); err != nil || pruneErr != nil || !slices.Equal(names, want) {
			t.Errorf("files = %v, %v, %v; want %v", names, pruneErr, err, want)
		}
		for _, name := range want {
			if body, err := dest.Read(t.Context(), name); string(body) != name {
				t.Errorf("%s holds %q, %v; want its name", name, body, err)
			}
		}
	}
}

func TestCredentialsMayBeLimitedToTheDirectory(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.FormValue("prefix"), "allowed/") {
			fmt.Fprint(w, "<ListBucketResult/>")
			return
		}
		http.Error(w, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
	}))
	defer server.Close()
	for name, value := range testutil.Credentials {
		t.Setenv(name, value)
	}
	for dir, want := range map[string]error{"allowed": nil, "other": os.ErrPermission} {
		dest, err := OpenDestination(t.Context(), "s3://bucket/"+dir+"?region=r&use_path_style=true&endpoint="+server.URL)
		if err == nil {
			_, err = dest.List(t.Context(), clusterID, time.Now())
		}
		if !errors.Is(err, want) {
			t.Errorf("list %s: %v, want %v", dir, err, want)
		}
	}
}

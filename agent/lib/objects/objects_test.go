package objects

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"iter"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"orch/scripts/testkit/testutil"
)

// objectStore is the interface that Directory and S3 share.
type objectStore interface {
	Put(ctx context.Context, key, contentType string, body []byte) error
	Open(ctx context.Context, key string) (io.ReadSeekCloser, int64, error)
	List(ctx context.Context, prefix string) iter.Seq2[Object, error]
	Delete(ctx context.Context, key string) error
}

func listKeys(t *testing.T, store objectStore, prefix string) (all []string) {
	t.Helper()
	for x, err := range store.List(t.Context(), prefix) {
		if now := time.Now(); err != nil || x.At.Before(now.Add(-time.Hour)) || x.At.After(now.Add(time.Minute)) {
			t.Fatal(x, err)
		}
		all = append(all, x.Key)
	}
	return all
}

func testObjectStore(t *testing.T, store objectStore) {
	want := bytes.Repeat([]byte("0123456789"), 100<<10)
	for key, body := range map[string][]byte{"aa/1": want, "aa/2": nil, "ab/1": []byte("x"), "b": []byte("y")} {
		for _, body := range [][]byte{[]byte("before"), body} {
			if err := store.Put(t.Context(), key, "image/png", body); err != nil {
				t.Fatal(err)
			}
		}
	}
	for prefix, want := range map[string]string{
		"":     "aa/1 aa/2 ab/1 b",
		"aa/":  "aa/1 aa/2",
		"a":    "aa/1 aa/2 ab/1",
		"aa/1": "aa/1",
		"b":    "b",
		"c":    "",
		"c/":   "",
	} {
		if have := listKeys(t, store, prefix); strings.Join(have, " ") != want {
			t.Errorf("%q lists %q", prefix, have)
		}
	}
	for range store.List(t.Context(), "") {
		break
	}
	r, size, err := store.Open(t.Context(), "aa/1")
	if err != nil || size != int64(len(want)) {
		t.Fatal(size, err)
	}
	defer r.Close()
	for _, from := range []int64{0, 5, 3, size - 1, size} {
		if end, err := r.Seek(0, io.SeekEnd); err != nil || end != size {
			t.Error(end, err)
		}
		if at, err := r.Seek(from, io.SeekStart); err != nil || at != from {
			t.Error(at, err)
		}
		if b, err := io.ReadAll(r); err != nil || !bytes.Equal(b, want[from:]) {
			t.Errorf("from %d: %d bytes, %v", from, len(b), err)
		}
	}
	if r, size, err := store.Open(t.Context(), "aa/2"); err != nil || size != 0 {
		t.Error(size, err)
	} else if r.Close() != nil {
		t.Error("Close failed")
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := store.Put(ctx, "c", "", want); !errors.Is(err, context.Canceled) {
		t.Errorf("Put with a cancelled context = %v, want context.Canceled", err)
	}
	for _, key := range []string{"aa/1", "aa/2", "ab/1"} {
		if err := store.Delete(t.Context(), key); err != nil {
			t.Error(err)
		}
	}
	if have := listKeys(t, store, ""); !slices.Equal(have, []string{"b"}) {
		t.Errorf("left: %q", have)
	}
	for _, key := range []string{"aa/1", "none", "aa"} {
		if _, _, err := store.Open(t.Context(), key); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s: %v", key, err)
		}
	}
}

// TestDirectory also covers the metadata files that earlier releases wrote next to objects.
func TestDirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a", "b")
	store, err := OpenDirectory(dir)
	if err != nil {
		t.Fatal(err)
	}
	testObjectStore(t, store)
	for name, body := range map[string]string{"aa/old": "photo", "aa/old.attrs": "{}"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(body), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if have := listKeys(t, store, "aa/"); !slices.Equal(have, []string{"aa/old"}) {
		t.Errorf("keys = %q, want only aa/old", have)
	}
	if err := store.Delete(t.Context(), "aa/old"); err != nil {
		t.Error(err)
	}
	if left, err := os.ReadDir(filepath.Join(dir, "aa")); err != nil || len(left) != 0 {
		t.Errorf("left: %v, %v", left, err)
	}
	if err := store.Delete(t.Context(), "aa/old"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("second Delete = %v, want fs.ErrNotExist", err)
	}
	if _, err := OpenDirectory(filepath.Join(dir, "b")); err == nil {
		t.Error("a file was opened as a directory")
	}
}

// TestS3 uses a real S3 server.
func TestS3(t *testing.T) {
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	to, bucketDir := testutil.S3(t)
	b, err := OpenS3(t.Context(), to+"&prefix=some/")
	if err != nil {
		t.Fatal(err)
	}
	testObjectStore(t, b)
	testObjectStore(t, b.WithPrefix("where/"))
	if err := b.Create(t.Context(), "b", "", nil); !errors.Is(err, fs.ErrExist) {
		t.Errorf("Create of an existing object = %v, want fs.ErrExist", err)
	}
	if text, err := os.ReadFile(filepath.Join(bucketDir, "some", "where", "b")); err != nil || string(text) != "y" {
		t.Errorf("object on the server = %q, %v; want y", text, err)
	}
	for _, params := range []string{"", "&request_checksum_calculation=when_required&response_checksum_validation=when_required"} {
		none, err := OpenS3(t.Context(), strings.Replace(to, "s3://", "s3://no-such-", 1)+params)
		if err != nil {
			t.Fatal(err)
		}
		if err := none.Put(t.Context(), "x", "", []byte("x")); !errors.Is(err, fs.ErrNotExist) ||
			!strings.Contains(err.Error(), "NoSuchBucket: ") {
			t.Errorf("Put in a missing bucket = %v, want NoSuchBucket", err)
		}
	}
}

// requestRecorder is an HTTP client that records the last request without sending it.
type requestRecorder struct{ *http.Request }

func (rr *requestRecorder) Do(r *http.Request) (*http.Response, error) {
	rr.Request = r
	_, err := io.Copy(io.Discard, r.Body)
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Body: http.NoBody}, err
}

// TestURLParameters checks that each parameter affects a PUT request as it did in the first
// release, which used gocloud.dev/blob.
func TestURLParameters(t *testing.T) {
	for name, value := range testutil.Credentials {
		t.Setenv(name, value)
	}
	type headers map[string]string
	const at, own = "&endpoint=http://s3.example", "http://photos.s3.example/"
	for query, want := range map[string]struct {
		url    string
		header headers
	}{
		"":                               {"https://photos.s3.eu-west-1.amazonaws.com/k", nil},
		"&use_path_style=true":           {"https://s3.eu-west-1.amazonaws.com/photos/k", nil},
		"&dualstack=true":                {"https://photos.s3.dualstack.eu-west-1.amazonaws.com/k", nil},
		"&fips=true":                     {"https://photos.s3-fips.eu-west-1.amazonaws.com/k", nil},
		"&accelerate=true":               {"https://photos.s3-accelerate.amazonaws.com/k", nil},
		"&disable_https=true":            {"http://photos.s3.eu-west-1.amazonaws.com/k", nil},
		at:                               {own + "k", nil},
		at + "&prefix=a/":                {own + "a/k", nil},
		at + "&prefix=a/../":             {own + "a/..__0x2f__k", nil},
		at + "&use_path_style=1":         {"http://s3.example/photos/k", nil},
		at + "&s3ForcePathStyle=1":       {"http://s3.example/photos/k", nil},
		at + "&hostname_immutable=true":  {"http://s3.example/photos/k", nil},
		at + "&rate_limiter_capacity=10": {own + "k", nil},
		at + "&anonymous=true":           {own + "k", headers{"Authorization": ""}},
		at + "&ssetype=aws:KMS&kmskeyid=1": {own + "k", headers{
			"X-Amz-Server-Side-Encryption":                "aws:kms",
			"X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id": "1",
		}},
		at + "&request_checksum_calculation=when_supported":                                           {own + "k", headers{"X-Amz-Checksum-Crc32": "FLeEGA=="}},
		at + "&request_checksum_calculation=when_required&response_checksum_validation=when_required": {own + "k", headers{"X-Amz-Checksum-Crc32": ""}},
	} {
		b, err := OpenS3(t.Context(), "s3://photos?region=eu-west-1"+query)
		if err != nil {
			t.Errorf("%q: %v", query, err)
			continue
		}
		var recorder requestRecorder
		b.client = s3.New(b.client.Options(), func(o *s3.Options) { o.HTTPClient = &recorder })
		if err := b.Put(t.Context(), "k", "image/png", []byte("photo")); err != nil {
			t.Errorf("%q: %v", query, err)
			continue
		}
		recorder.URL.RawQuery = ""
		if at := recorder.URL.String(); at != want.url {
			t.Errorf("%q: URL = %s, want %s", query, at, want.url)
		}
		for key, value := range want.header {
			if have := recorder.Header.Get(key); have != value {
				t.Errorf("%q: %s is %q; want %q", query, key, have, value)
			}
		}
	}
}

func TestInvalidURLsAreRejected(t *testing.T) {
	for to, wantText := range map[string]string{
		"":                         "s3://BUCKET",
		"s3://":                    "s3://BUCKET",
		"http://b":                 "s3://BUCKET",
		"s3://b?ssetype=none":      "aws:kms",
		"s3://b?use_path_style=2":  "true or false",
		"s3://b?accelerate=2":      "true or false",
		"s3://b?region=r&regoin=x": "regoin",
		"s3://b?role=me":           "arn:",
		"s3://b?request_checksum_calculation=never": "when_required",
		"s3://b?key=k": `"key"`,
	} {
		if b, err := OpenS3(t.Context(), to); err == nil || !strings.Contains(err.Error(), wantText) {
			t.Errorf("%q: %v, %v; want %q", to, b, err, wantText)
		}
	}
}

package aws

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"orch/scripts/testkit/testutil"
)

// TestOnlyOneConcurrentCreateSucceeds uses a real S3 server.
func TestOnlyOneConcurrentCreateSucceeds(t *testing.T) {
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	to, _ := testutil.S3(t) // also sets the credentials
	b, err := OpenBucket(t.Context(), to+"&prefix=notices/")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := b.Read(t.Context(), 1); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("Read in an empty bucket = %v, want fs.ErrNotExist", err)
	}
	for number := range 5 {
		var mu sync.Mutex
		var wg sync.WaitGroup
		winner := ""
		for i := range 8 {
			wg.Go(func() {
				body := fmt.Sprintf("by %d", i)
				err := b.Create(t.Context(), number, []byte(body))
				mu.Lock()
				defer mu.Unlock()
				switch {
				case err == nil && winner != "":
					t.Errorf("both %s and %s created object %d", winner, body, number)
				case err == nil:
					winner = body
				case !errors.Is(err, fs.ErrExist):
					t.Error(err)
				}
			})
		}
		wg.Wait()
		if body, err := b.Read(t.Context(), number); err != nil || string(body) != winner {
			t.Errorf("created %q, but read %q, %v", winner, body, err)
		}
	}
	other, err := OpenBucket(t.Context(), strings.Replace(to, "s3://", "s3://no-such-", 1))
	if err != nil {
		t.Fatal(err)
	}
	if err := other.Create(t.Context(), 1, nil); err == nil || !strings.Contains(err.Error(), "NoSuchBucket: ") ||
		strings.Contains(err.Error(), "RequestID") {
		t.Errorf("Create in a missing bucket = %v, want NoSuchBucket without a request ID", err)
	}
	if err := b.Replace(t.Context(), 1, []byte("new")); err != nil {
		t.Error(err)
	}
	if body, err := b.Read(t.Context(), 1); err != nil || string(body) != "new" {
		t.Errorf("Read after Replace = %q, %v; want new", body, err)
	}
}

func TestCheckBucket(t *testing.T) {
	for _, to := range []string{
		"", "bucket", "s3://?region=x", "s3://bucket", "https://bucket?region=x", "s3://me@bucket?region=x", "/directory",
	} {
		if _, err := CheckBucket(to); err == nil || !strings.Contains(err.Error(), "s3://BUCKET?region=REGION") {
			t.Errorf("%q: %v", to, err)
		}
	}
	if region, err := CheckBucket("s3://b?region=eu-west-1&prefix=x/"); err != nil || region != "eu-west-1" {
		t.Errorf("region = %q, %v; want eu-west-1", region, err)
	}
}

// TestFateReportsTerminatedInstances uses a fake server that responds as in the DescribeInstances
// reference.
func TestFateReportsTerminatedInstances(t *testing.T) {
	var queries []string
	status, response := http.StatusOK, ""
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := r.ParseForm(); err != nil || r.Form.Get("Action") != "DescribeInstances" || r.Form.Get("Filter.1.Name") != "instance-id" {
			t.Errorf("unexpected request %v, %v", r.Form, err)
		}
		if auth := r.Header.Get("Authorization"); !strings.HasPrefix(auth, "AWS4-HMAC-SHA256 Credential=tester/") ||
			!strings.Contains(auth, "/eu-west-1/ec2/aws4_request") {
			t.Errorf("Authorization = %q, want a signature for EC2 in eu-west-1", auth)
		}
		queries = append(queries, r.Form.Get("Filter.1.Value.1")+" "+r.Form.Get("Filter.1.Value.2"))
		w.WriteHeader(status)
		fmt.Fprint(w, response)
	}))
	defer s.Close()
	x := openTestInstances(t, s.URL)
	item := func(id, state string) string {
		return `<item><reservationId>r-1</reservationId><instancesSet><item><instanceId>` + id + `</instanceId><instanceState><code>48</code><name>` + state + `</name></instanceState></item></instancesSet></item>`
	}
	response = `<DescribeInstancesResponse xmlns="http://ec2.amazonaws.com/doc/2016-11-15/"><reservationSet>` + item("i-0123456789abcdef0", "running") + item("i-0123456789abcdef1", "terminated") + `</reservationSet></DescribeInstancesResponse>`
	gone, err := x.Terminated(t.Context(), []string{"i-0123456789abcdef0", "n1", "i-0123456789abcdef1", "i-0123456789abcdef2"})
	if want := "map[i-0123456789abcdef0:false i-0123456789abcdef1:true n1:false]"; err != nil || fmt.Sprint(gone) != want {
		t.Errorf("%v, %v; want %s", gone, err, want)
	}
	if len(queries) != 1 || queries[0] != "i-0123456789abcdef0 i-0123456789abcdef1" {
		t.Errorf("queries = %q, want one with only instance IDs", queries)
	}
	status, response = http.StatusForbidden, `<Response><Errors><Error><Code>UnauthorizedOperation</Code><Message>You may not.</Message></Error></Errors></Response>`
	if _, err := x.Terminated(t.Context(), []string{"i-0123456789abcdef0"}); err == nil ||
		err.Error() != "describe instances: UnauthorizedOperation: You may not." {
		t.Error(err)
	}
	if gone, err := x.Terminated(t.Context(), []string{"n1"}); err != nil || gone["n1"] {
		t.Errorf("result for a non-EC2 ID = %v, %v; want not terminated", gone, err)
	}
}

package objects

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"orch/scripts/testkit/testutil"
)

func TestOtherServersGetNoTrailingChecksum(t *testing.T) {
	headers := make(chan http.Header, 1)
	// The SDK sends trailers only over TLS.
	server := httptest.NewTLSServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { headers <- r.Header }))
	defer server.Close()
	for name, value := range testutil.Credentials {
		t.Setenv(name, value)
	}
	for _, c := range []struct {
		query, env  string
		wantTrailer bool
	}{
		{query: "&endpoint=" + server.URL},
		{env: server.URL},
		{query: "&request_checksum_calculation=when_supported&endpoint=" + server.URL, wantTrailer: true},
	} {
		t.Setenv("AWS_ENDPOINT_URL_S3", c.env)
		b, err := OpenS3(t.Context(), "s3://bucket?region=fsn1&use_path_style=true"+c.query)
		if err != nil {
			t.Fatal(err)
		}
		b.client = s3.New(b.client.Options(), func(o *s3.Options) { o.HTTPClient = server.Client() })
		if err := b.Put(t.Context(), "key", "", []byte("abc")); err != nil {
			t.Fatal(err)
		}
		h := <-headers
		if (h.Get("X-Amz-Trailer") != "") != c.wantTrailer || (h.Get("Content-MD5") == "kAFQmDzST7DWlj99KOF/cg==") == c.wantTrailer {
			t.Errorf("%+v: headers = %v, want Content-MD5 unless a trailer was requested", c, h)
		}
	}
}

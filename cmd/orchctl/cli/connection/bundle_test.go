package connection

import (
	"encoding/base64"
	"regexp"
	"strings"
	"testing"
)

// FuzzReadBundle checks that arbitrary bundle files are handled safely.
func FuzzReadBundle(f *testing.F) {
	f.Add([]byte(`{"version":1,"cluster_id":"ab","name":"bob","role":"read","addrs":["127.0.0.1:7480"],"certificate":"AA==","authorities":"AA==","key":"AA==","until":"2027-01-01T00:00:00Z"}`))
	f.Add([]byte(`{"version":2,"cluster_id":"ab","name":"bob","addrs":["x"]}`))
	f.Add([]byte(`{`))
	f.Fuzz(func(t *testing.T, data []byte) {
		b, err := ReadBundle(data)
		if err != nil {
			return
		}
		if b.Version != BundleVersion || b.ClusterID == "" || b.Name == "" || len(b.Addrs) == 0 {
			t.Fatalf("accepted %+v", b)
		}
		if c, err := b.Client(b.Addrs[0]); err == nil { // the key and certificates match
			c.Close()
		}
	})
}

const sampleBundle = `{
  "version": 1, "cluster_id": "0123456789abcdef", "name": "ci", "role": "deploy", "addrs": ["127.0.0.1:1"],
  "key": "c2VjcmV0", "ssh": {"127.0.0.1:1": {}}
}`

var sampleBundleLine = base64.StdEncoding.EncodeToString([]byte(sampleBundle))

func TestBundleSurvivesSecretStores(t *testing.T) {
	wrapped := regexp.MustCompile(`.{20}`).ReplaceAllString(sampleBundleLine, "$0\r\n  ")
	for _, text := range []string{
		sampleBundleLine + "\n", `"` + sampleBundleLine + "\"\r\n", wrapped, strings.TrimRight(sampleBundleLine, "="),
		sampleBundle, "\ufeff" + sampleBundle, "'" + sampleBundle + "'",
	} {
		if b, err := DecodeBundle(text); err != nil || string(b.Key) != "secret" || b.SSH != nil {
			t.Errorf("decodeBundle(%q) = %+v, %v; want the key and no ssh routes", text, b, err)
		}
	}
}

func FuzzDecodeBundle(f *testing.F) {
	f.Add(sampleBundle)
	f.Add(sampleBundleLine)
	f.Fuzz(func(t *testing.T, text string) {
		if b, err := DecodeBundle(text); err == nil && (len(b.Addrs) == 0 || b.SSH != nil) {
			t.Errorf("bundle = %+v, want addresses and no ssh routes", b)
		}
	})
}

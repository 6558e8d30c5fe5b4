package main

import (
	"encoding/base64"
	"os"
	"regexp"
	"strings"
	"testing"
)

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
		if b, err := decodeBundle(text); err != nil || string(b.Key) != "secret" || b.SSH != nil {
			t.Errorf("decodeBundle(%q) = %+v, %v; want the key and no ssh routes", text, b, err)
		}
	}
}

func FuzzDecodeBundle(f *testing.F) {
	f.Add(sampleBundle)
	f.Add(sampleBundleLine)
	f.Fuzz(func(t *testing.T, text string) {
		if b, err := decodeBundle(text); err == nil && (len(b.Addrs) == 0 || b.SSH != nil) {
			t.Errorf("bundle = %+v, want addresses and no ssh routes", b)
		}
	})
}

func TestBundleVariablePrecedence(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	t.Setenv("ORCH_CONTEXT", "other")
	t.Setenv("ORCH_ADDR", "./exported.sock")
	truncated := sampleBundleLine[:100]
	for flags, want := range map[string]string{
		"": "$ORCH_BUNDLE: its 100 characters", "--addr 127.0.0.1:1": "$ORCH_BUNDLE",
		"--addr ./none.sock": "none.sock", "--context named --addr 127.0.0.1:1": `"named" not found`,
	} {
		t.Setenv(bundleVariable, truncated)
		_, err := runCLI(t, strings.Fields("node ls "+flags)...)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), truncated[:12]) {
			t.Errorf("flags %q: error = %v, want %q and nothing of the value", flags, err, want)
		}
		if _, ok := os.LookupEnv(bundleVariable); ok {
			t.Errorf("flags %q: child processes would get the variable", flags)
		}
	}
}

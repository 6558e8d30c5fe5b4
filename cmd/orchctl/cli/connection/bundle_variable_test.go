package connection_test

import (
	"encoding/base64"
	"os"
	"strings"
	"testing"

	"orch/cmd/orchctl/cli/connection"
	"orch/cmd/orchctl/root/clitest"
)

const sampleBundle = `{
  "version": 1, "cluster_id": "0123456789abcdef", "name": "ci", "role": "deploy", "addrs": ["127.0.0.1:1"],
  "key": "c2VjcmV0", "ssh": {"127.0.0.1:1": {}}
}`

func TestBundleVariablePrecedence(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	t.Setenv("ORCH_CONTEXT", "other")
	t.Setenv("ORCH_ADDR", "./exported.sock")
	truncated := base64.StdEncoding.EncodeToString([]byte(sampleBundle))[:100]
	for flags, want := range map[string]string{
		"": "$ORCH_BUNDLE: its 100 characters", "--addr 127.0.0.1:1": "$ORCH_BUNDLE",
		"--addr ./none.sock": "none.sock", "--context named --addr 127.0.0.1:1": `"named" not found`,
	} {
		t.Setenv(connection.BundleVariable, truncated)
		_, err := clitest.Run(t, strings.Fields("node ls "+flags)...)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), truncated[:12]) {
			t.Errorf("flags %q: error = %v, want %q and nothing of the value", flags, err, want)
		}
		if _, ok := os.LookupEnv(connection.BundleVariable); ok {
			t.Errorf("flags %q: child processes would get the variable", flags)
		}
	}
}

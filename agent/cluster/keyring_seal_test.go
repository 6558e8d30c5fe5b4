package cluster

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"orch/fsm/appspec"
)

// Equal values are sealed to equal bytes.
func TestSecretsAreSealedPerService(t *testing.T) {
	n := newFounder(t, Config{}).Keyring
	spec := appspec.Spec{Name: "acts", Image: "acts:1", SecretEnv: map[string]string{"DSN": "postgres://secret", "EMPTY": ""}}
	spec.Files = []appspec.File{{Target: "/run/secrets/dsn", Content: "postgres://secret", Secret: true}, {Target: "/etc/app.conf", Content: "plain"}}
	one, err := n.Seal(spec)
	if err != nil {
		t.Fatal(err)
	}
	two, err := n.Seal(spec)
	if err != nil || !reflect.DeepEqual(two, one) {
		t.Errorf("sealing the same spec twice gave different results: %v", err)
	}
	if strings.Contains(fmt.Sprint(one), "postgres") || spec.SecretEnv["DSN"] != "postgres://secret" {
		t.Errorf("sealed spec = %+v, want no plaintext and the input unchanged", one)
	}
	if again, err := n.Seal(one); err != nil || again.SecretEnv["DSN"] != one.SecretEnv["DSN"] {
		t.Errorf("sealing a sealed spec changed it: %v", err)
	}
	got, err := n.Unseal(one)
	if err != nil || !reflect.DeepEqual(got, spec) {
		t.Errorf("Unseal = %v, %v; want the original spec", got, err)
	}
	other := one
	other.Name = "users"
	if _, err := n.Seal(other); err == nil || !strings.Contains(err.Error(), "secret_env.") {
		t.Errorf("for another service: %v", err)
	}
	otherCluster := newFounder(t, Config{}).Keyring
	if _, err := otherCluster.Unseal(one); err == nil {
		t.Error("another cluster can unseal the spec")
	}
	if _, err := n.Unseal(spec); err == nil || strings.Contains(err.Error(), "postgres") {
		t.Errorf("a value that is not sealed: %v", err)
	}
}

package access_test

import (
	"fmt"
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

func TestRevokeListsWhatTheUserGranted(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("ORCH_ADDR", "./n1.sock")
	user := func(name string, role fsm.Role, by string, year int) string {
		return fmt.Sprintf(`{"name":%q,"role":%q,"by":%q,"until":"%d-01-01T00:00:00Z"}`, name, role, by, year)
	}
	clitest.ServeFixedResponses(t, "n1.sock", map[string]string{"/v1/people/bob": "{}", "/v1/people/ci": "{}",
		"/v1/trust": `{"people":[` + strings.Join([]string{
			user("ann", fsm.RoleAdmin, "root on n1", 2999), user("bob", fsm.RoleAdmin, "bob", 2999),
			user("ci", fsm.RoleDeploy, "bob", 2999), user("dan", fsm.RoleRead, "expired", 2999),
			user("expired", fsm.RoleAdmin, "bob", 2001)}, ",") + "]}"})
	stdout, stderr, err := clitest.RunWithStreams(t, "revoke bob")
	const want = `warning: bob may have copies of these bundles, which still work; revoke them, or grant them again:
    orchctl revoke ci  # deploy, granted by bob
    orchctl revoke dan  # read, granted by expired
warning: as an admin, bob may have read the join token; replace it:
    orchctl token rotate
`
	if err != nil || stdout != "revoked access for bob\n" || stderr != want {
		t.Errorf("revoke bob = %q, %v, with\n%swant\n%s", stdout, err, stderr, want)
	}
	stdout, _, _ = clitest.RunWithStreams(t, "revoke bob -o json")
	clitest.WantText(t, stdout, `"granted"`, `"ci"`, `"dan"`, `"revoked"`)
	if _, stderr, err = clitest.RunWithStreams(t, "revoke ci"); err != nil || stderr != "" {
		t.Errorf("revoke ci = %v with %q, want no warning", err, stderr)
	}
}

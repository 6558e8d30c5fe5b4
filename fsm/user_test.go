package fsm

import (
	"encoding/json"
	"errors"
	"testing"
)

func TestScopedGrants(t *testing.T) {
	store := NewStore()
	apply := func(c Command) error {
		t.Helper()
		index := store.View().Applied + 1
		data, err := Encode(int64(index), c)
		if err != nil {
			t.Fatal(err)
		}
		err, _ = store.Apply(index, 1, data).(error)
		return err
	}
	grant := func(name string, projects ...string) Command {
		return Grant{User: User{Name: name, Role: RoleDeploy, Key: name, Projects: NewUserScope(projects...)}}
	}
	for i, step := range []struct {
		command Command
		want    error
	}{
		{InitCluster{ClusterID: "c1", Level: ProjectLevel}, nil},
		{PutProject{Name: "a", Isolated: true}, nil},
		{PutProject{Name: "b", Isolated: true}, nil},
		{PutProject{Name: "open"}, nil},
		{grant("ci", "a", "missing"), ErrNoSuchProject},
		{grant("ci", "a", "open"), ErrProjectConflict},
		{grant("ci", "a"), nil},
		{grant("ci"), ErrProjectConflict},
		{grant("both", "b", "a", "b"), nil},
		{grant("unscoped"), nil},
		{RemoveProject{Name: "a"}, nil},
	} {
		if err := apply(step.command); !errors.Is(err, step.want) {
			t.Fatalf("step %d: %+v: error = %v, want %v", i, step.command, err, step.want)
		}
	}
	users := store.View().Trust.Users
	if len(users) != 2 || users[0].Name != "both" || users[0].Projects != "b" || users[1].Projects != "" {
		t.Errorf("users = %+v, want ci revoked, both scoped to b, and unscoped as before", users)
	}
}

func TestInvalidScopeIsNotReadAsUnscoped(t *testing.T) {
	for _, text := range []string{`[""]`, `[" "]`, `["a b"]`, `"a"`} {
		var scope UserScope
		if err := json.Unmarshal([]byte(text), &scope); err == nil {
			t.Errorf("%s was read as %q, want an error", text, string(scope))
		}
	}
}

// teamAt returns a cluster whose admin bob has granted ann, who has granted ci. Root has granted eve.
func teamAt(t *testing.T, level int) *State {
	s := mustApply(t, &State{}, InitCluster{ClusterID: "c1", Level: level})
	s = mustApply(t, s, PutToken{Token: JoinToken{Digest: "old", Expires: 99, Uses: 3}})
	for _, user := range []User{
		{Name: "bob", Role: RoleAdmin, By: "root on n1"}, {Name: "ann", Role: RoleAdmin, By: "bob"},
		{Name: "ci", Role: RoleDeploy, By: "ann"}, {Name: "eve", Role: RoleDeploy, By: "root on n1"},
	} {
		user.Key = user.Name
		s = mustApply(t, s, Grant{User: user})
	}
	return s
}

func TestRevokingAnAdminReplacesTheJoinToken(t *testing.T) {
	s := teamAt(t, SafeDefaultsLevel)
	s = mustApply(t, s, Revoke{Name: "eve", Token: &JoinToken{Digest: "new"}})
	if token := s.Trust.Token; token.Digest != "old" {
		t.Errorf("after a user with the role deploy: token = %+v, want the old one", token)
	}

	s = mustApply(t, s, Revoke{Name: "bob", Token: &JoinToken{Digest: "new"}})
	if token := s.Trust.Token; token.Digest != "new" || token.Uses != 3 || token.Expires != 99 {
		t.Errorf("after an admin: token = %+v, want a new one with the old limits", token)
	}
}

func TestGrantsOfARevokedAdminStayMarkedUntilAnotherReplacesThem(t *testing.T) {
	s := mustApply(t, teamAt(t, SafeDefaultsLevel-1), Revoke{Name: "bob"})
	expect := func(when, want string) {
		t.Helper()
		got := ""
		for _, user := range s.Trust.Users {
			got += user.Name + ":" + user.ExposedTo + " "
		}
		if got != want {
			t.Errorf("%s: users = %q, want %q", when, got, want)
		}
	}
	grant := func(name, by string) {
		s = mustApply(t, s, Grant{User: User{Name: name, Role: RoleAdmin, Key: "by " + by, By: by}})
	}
	expect("at the released level", "ann: ci: eve: ")

	s = mustApply(t, teamAt(t, SafeDefaultsLevel), Revoke{Name: "bob"})
	expect("after the revocation", "ann:bob ci:bob eve: ")

	grant("ann", "ann")
	grant("bob", "ann")
	expect("after grants with an exposed bundle", "ann:bob bob:bob ci:bob eve: ")

	grant("ann", "root on n1")
	grant("ci", "ann")
	expect("after grants from a node", "ann: bob:bob ci: eve: ")
}

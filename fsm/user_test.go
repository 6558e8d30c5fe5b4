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

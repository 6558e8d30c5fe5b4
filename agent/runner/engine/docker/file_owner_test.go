package docker

import (
	"testing"

	"orch/agent/runner/engine"
	"orch/fsm/appspec"
)

func ownership(uid, gid int, mode int64) engine.Ownership {
	return engine.Ownership{UID: uid, GID: gid, Mode: mode}
}

func TestCopyKeepsOwnersUnlessTheyLockOutTheUser(t *testing.T) {
	app, root := engine.User{UID: 7001, GID: 7001, Groups: []int{50}}, engine.User{Privileged: true}
	const read, full = engine.ReadAccess, engine.FullAccess
	for name, c := range map[string]struct {
		user       engine.User
		access     engine.Access
		kept, want engine.Ownership
	}{
		"root":              {root, full, ownership(33, 33, 0o600), ownership(33, 33, 0o600)},
		"restricted root":   {engine.User{}, read, ownership(33, 33, 0o600), ownership(0, 33, 0o600)},
		"public, read-only": {app, read, ownership(33, 33, 0o644), ownership(33, 33, 0o644)},
		"public, writable":  {app, full, ownership(33, 33, 0o644), ownership(7001, 33, 0o644)},
		"private":           {app, read, ownership(33, 33, 0o600), ownership(7001, 33, 0o600)},
		"only readable":     {app, read, ownership(33, 33, 0o744), ownership(7001, 33, 0o744)},
		"by its group":      {app, full, ownership(33, 50, 0o2775), ownership(33, 50, 0o2775)},
		"denied as a group": {app, read, ownership(33, 50, 0o604), ownership(7001, 50, 0o604)},
		"only a group":      {app, full, ownership(appspec.NoID, 60, 0o664), ownership(7001, 60, 0o664)},
	} {
		f := engine.OwnedFile{Kept: map[string]engine.Ownership{"a": c.kept}, Access: c.access}
		extracted := ownership(max(c.kept.UID, 0), c.kept.GID, c.kept.Mode&^engine.Setgid)
		got := ownershipInCopy(f, "a", extracted, c.user)
		if again := ownershipInCopy(f, "a", got, c.user); got != c.want || again != got {
			t.Errorf("%s: got %+v and then %+v, want %+v", name, got, again, c.want)
		}
	}
}

func TestCopyKeepsWhatRootHasChangedInIt(t *testing.T) {
	f := engine.OwnedFile{Kept: map[string]engine.Ownership{"a": ownership(33, 33, 0o644)}, Access: engine.FullAccess}
	changed := ownership(7001, 7001, 0o600)
	if got := ownershipInCopy(f, "a", changed, engine.User{Privileged: true}); got != changed {
		t.Errorf("got %+v, want %+v", got, changed)
	}
}

func TestNewVolumeAdmitsItsUserAndItsOwner(t *testing.T) {
	app := engine.User{UID: 7001, GID: 7001, Groups: []int{50}}
	for name, c := range map[string]struct {
		access     engine.Access
		root, want engine.Ownership
	}{
		"a reader":       {engine.ReadAccess, ownership(33, 33, 0o755), ownership(33, 33, 0o755)},
		"a writer":       {engine.FullAccess, ownership(33, 1000, 0o755), ownership(33, 7001, 0o775)},
		"a member":       {engine.FullAccess, ownership(33, 50, 0o755), ownership(33, 50, 0o775)},
		"private":        {engine.ReadAccess, ownership(33, 33, 0o700), ownership(33, 7001, 0o750)},
		"made by Docker": {engine.FullAccess, ownership(0, 0, 0o755), ownership(7001, 0, 0o755)},
		"open to all":    {engine.FullAccess, ownership(0, 0, 0o1777), ownership(0, 0, 0o1777)},
	} {
		if got := admitToVolume(c.root, app, c.access); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

package fsm

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"orch/fsm/appspec"
)

// Role defines a user's permissions.
type Role string

// The roles. Each includes the permissions of those before it.
const (
	RoleRead   Role = "read"   // view the cluster
	RoleDeploy Role = "deploy" // change services
	RoleAdmin  Role = "admin"  // manage the cluster and its users
)

var roles = []Role{RoleRead, RoleDeploy, RoleAdmin}

// Valid reports whether the role exists.
func (r Role) Valid() bool { return slices.Contains(roles, r) }

// Includes reports whether r has all permissions of least. An invalid role has none.
func (r Role) Includes(least Role) bool {
	return r.Valid() && slices.Index(roles, r) >= slices.Index(roles, least)
}

// User has remote access to the API with a client certificate for Key.
type User struct {
	Name  string `json:"name"`
	Role  Role   `json:"role"`
	Key   string `json:"key"`   // digest of the public key
	Until int64  `json:"until"` // expiry of the certificate, ms
	Since int64  `json:"since"`
	By    string `json:"by,omitempty"`
	// Projects, if set, limits the role to these isolated projects.
	Projects UserScope `json:"projects,omitempty" level:"18"`
	// ExposedTo names a revoked admin who may have a copy of the bundle, having granted it directly or through others.
	ExposedTo string `json:"exposed_to,omitempty" level:"23"`
}

// IsUnscopedAdmin reports whether the user manages the whole cluster, and so can read the join token.
func (u User) IsUnscopedAdmin() bool { return u.Role == RoleAdmin && u.Projects == "" }

// User returns the user with that name.
func (t Trust) User(name string) (User, bool) {
	i, ok := findUser(t.Users, name)
	if !ok {
		return User{}, false
	}
	return t.Users[i], true
}

func findUser(s []User, name string) (int, bool) {
	return slices.BinarySearchFunc(s, name, func(p User, n string) int { return cmp.Compare(p.Name, n) })
}

// UserScope lists the only projects that a user may see and change. Empty means the whole cluster.
// An entry with PreviewsPrefix gives only the previews of a project.
// It is a string of sorted names, so that the structs that hold it stay comparable, and a list in JSON.
type UserScope string

// NewUserScope returns the scope that has these projects, whose names must be valid.
func NewUserScope(projects ...string) UserScope {
	return UserScope(strings.Join(slices.Compact(slices.Sorted(slices.Values(projects))), " "))
}

// Projects returns the sorted names.
func (u UserScope) Projects() []string { return strings.Fields(string(u)) }

// Has reports whether a project is listed. An empty scope lists none.
func (u UserScope) Has(project string) bool { return slices.Contains(u.Projects(), project) }

// HasPreviewsOf reports whether the scope covers the previews of a project.
func (u UserScope) HasPreviewsOf(parent string) bool {
	return u.Has(parent) || u.Has(appspec.PreviewsPrefix+parent)
}

// Covers reports whether a project is listed, or its record makes it a preview that the scope covers.
func (u UserScope) Covers(v *State, project string) bool {
	if p, _ := v.Project(project); p.Preview.Rehearsal { // it has the parent's data and secrets
		return u.Has(p.Preview.Parent)
	} else if p.IsPreview() {
		return u.HasPreviewsOf(p.Preview.Parent)
	}
	return u.Has(project) && !strings.HasPrefix(project, appspec.PreviewsPrefix)
}

// String returns "project a", "projects a, b" or "the previews of project a".
func (u UserScope) String() string {
	if projects := u.Projects(); len(projects) > 1 {
		return "projects " + strings.Join(projects, ", ")
	}
	if parent, ok := strings.CutPrefix(string(u), appspec.PreviewsPrefix); ok {
		return "the previews of project " + parent
	}
	return "project " + string(u)
}

// GrantFlags returns the flags of 'orchctl grant' for this scope, each after a space.
func (u UserScope) GrantFlags() (flags string) {
	for _, entry := range u.Projects() {
		if parent, ok := strings.CutPrefix(entry, appspec.PreviewsPrefix); ok {
			flags += " --previews-of " + parent
		} else {
			flags += " --project " + entry
		}
	}
	return flags
}

// MarshalJSON implements json.Marshaler.
func (u UserScope) MarshalJSON() ([]byte, error) { return json.Marshal(u.Projects()) }

// UnmarshalJSON implements json.Unmarshaler.
func (u *UserScope) UnmarshalJSON(data []byte) error {
	var projects []string
	if err := json.Unmarshal(data, &projects); err != nil {
		return err
	}
	for _, name := range projects {
		// An empty name would mean the whole cluster.
		if !appspec.ValidProjectName(strings.TrimPrefix(name, appspec.PreviewsPrefix)) {
			return fmt.Errorf("invalid project %.80q: expected %s", name, appspec.ExpectedOfProject(name))
		}
	}
	*u = NewUserScope(projects...)
	return nil
}

// checkGrantScope refuses a scope that would protect nothing, and a renewal that forgets the scope.
func (s *State) checkGrantScope(user User) error {
	if old, _ := s.Trust.User(user.Name); old.Projects != "" && user.Projects == "" {
		return fmt.Errorf("%w: %s is scoped to %s, and this grant is for the whole cluster: add --project, or run 'orchctl revoke %[2]s' first",
			ErrProjectConflict, user.Name, old.Projects)
	}
	for _, entry := range user.Projects.Projects() {
		name, onlyPreviews := strings.CutPrefix(entry, appspec.PreviewsPrefix)
		switch p, ok := s.Project(name); {
		case !ok:
			return fmt.Errorf("%w: %q: create it with 'orchctl project create %[2]s'", ErrNoSuchProject, name)
		case p.IsPreview():
			return fmt.Errorf("%w: %s is a preview, which expires: use --previews-of %s", ErrProjectConflict, name, p.Preview.Parent)
		case !p.Isolated && !onlyPreviews:
			return fmt.Errorf("%w: project %s is open, so its containers reach other projects: run 'orchctl project isolate %[2]s' first",
				ErrProjectConflict, name)
		}
	}
	return nil
}

// UsersOf returns the names of the users who are scoped to a project or its previews.
func (t Trust) UsersOf(project string) (names []string) {
	for _, user := range t.Users {
		if user.Projects.HasPreviewsOf(project) {
			names = append(names, user.Name)
		}
	}
	return names
}

// dropFromGrants revokes a user whose last project it is, because an empty scope allows everything.
func (d *draft) dropFromGrants(project string) {
	var kept []User
	for _, user := range d.Trust.Users {
		if user.Projects == NewUserScope(project) {
			d.addEvent("revoked", "", 0, "", user.Name)
			continue
		}
		user.Projects = NewUserScope(filter(user.Projects.Projects(), func(name string) bool { return name != project })...)
		kept = append(kept, user)
	}
	d.Trust.Users = kept
}

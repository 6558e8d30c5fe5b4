package fsm

import (
	"fmt"
	"slices"
)

// Grant gives a user access, or changes an existing user's role or key.
type Grant struct {
	User User `json:"person"` // without Since and ExposedTo
}

// Revoke revokes a user's access.
type Revoke struct {
	Name string `json:"name"`
	By   string `json:"by,omitempty"`
	// Token replaces the secret of the join token if the user could read it. The expiry and the uses stay.
	Token *JoinToken `json:"token,omitempty" level:"23"`
}

func (Grant) Kind() Kind  { return KindGrant }
func (Revoke) Kind() Kind { return KindRevoke }

func (g Grant) author() string  { return g.User.By }
func (r Revoke) author() string { return r.By }

func (g Grant) apply(d *draft) (any, error) {
	p := g.User
	if p.Name == "" || p.Key == "" || !p.Role.Valid() {
		return nil, fmt.Errorf("%w: a grant needs a name, a key and a role of read, deploy or admin, not %q", ErrOutOfRange, p.Role)
	}
	if err := d.checkGrantScope(p); err != nil {
		return nil, err
	}

	grantor, _ := d.Trust.User(p.By)
	p.ExposedTo = grantor.ExposedTo // the revoked admin may be the one who uses the grantor's bundle

	i, ok := findUser(d.Trust.Users, p.Name)
	if ok {
		p.Since = d.Trust.Users[i].Since
		if p == d.Trust.Users[i] {
			return nil, nil
		}
	}
	if !ok && len(d.Trust.Users) >= MaxUsers {
		return nil, fmt.Errorf("%w: the limit of %d users is reached: revoke one first with 'orchctl revoke NAME'", ErrOutOfRange, MaxUsers)
	}

	p.Since = d.Stamp
	d.Trust.Users = slices.Clone(d.Trust.Users)
	if ok {
		d.Trust.Users[i] = p
	} else {
		d.Trust.Users = slices.Insert(d.Trust.Users, i, p)
	}

	reason := fmt.Sprintf("%s has the role %s", p.Name, p.Role)
	if p.Projects != "" {
		reason += " in " + p.Projects.String()
	}
	d.addEvent("granted", "", 0, "", reason)
	return nil, nil
}

func (r Revoke) apply(d *draft) (any, error) {
	i, ok := findUser(d.Trust.Users, r.Name)
	if !ok {
		return nil, fmt.Errorf("%w: %q", ErrNoSuchUser, r.Name)
	}

	user := d.Trust.Users[i]
	d.Trust.Users = slices.Delete(slices.Clone(d.Trust.Users), i, i+1)
	d.addEvent("revoked", "", 0, "", r.Name)
	if d.AtLevel() >= SafeDefaultsLevel {
		markExposed(d.Trust.Users, r.Name)
	}

	if r.Token != nil && user.IsUnscopedAdmin() {
		token := &d.Trust.Token
		token.Digest, token.Secret = r.Token.Digest, r.Token.Secret
		token.Since = d.Stamp
		d.addEvent("token-made", "", 0, "", "because the admin "+r.Name+" was revoked")
	}

	return nil, nil
}

// markExposed marks the users that a revoked user has granted, directly or through others. They keep their access,
// because they may be the whole team.
func markExposed(users []User, revoked string) {
	grantors := []string{revoked}
	for next := 0; next < len(grantors); next++ {
		for i, user := range users {
			if user.By == grantors[next] && !slices.Contains(grantors, user.Name) {
				users[i].ExposedTo = revoked
				grantors = append(grantors, user.Name)
			}
		}
	}
}

package fsm

import (
	"fmt"
	"slices"
)

// Grant gives a user access, or changes an existing user's role or key.
type Grant struct {
	User User `json:"person"` // without Since
}

// Revoke revokes a user's access.
type Revoke struct {
	Name string `json:"name"`
	By   string `json:"by,omitempty"`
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
	d.Trust.Users = slices.Delete(slices.Clone(d.Trust.Users), i, i+1)
	d.addEvent("revoked", "", 0, "", r.Name)
	return nil, nil
}

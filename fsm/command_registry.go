package fsm

import (
	"fmt"
	"slices"
)

// PutRegistry stores the credentials for a registry.
type PutRegistry struct {
	Host   string `json:"host" level:"5"`
	User   string `json:"user"`
	Secret string `json:"secret"`
	By     string `json:"by,omitempty"`
}

// Kind implements Command.
func (PutRegistry) Kind() Kind { return KindPutRegistry }

func (p PutRegistry) author() string { return p.By }

func (p PutRegistry) apply(d *draft) (any, error) {
	if p.Host == "" || p.Secret == "" {
		return nil, fmt.Errorf("%w: a registry needs a host and a password", ErrOutOfRange)
	}

	i, exists := findRegistry(d.Registries, p.Host)
	r := Registry{Host: p.Host, User: p.User, Secret: p.Secret, Since: d.Stamp, By: truncate(p.By)}
	d.Registries = slices.Clone(d.Registries)
	switch {
	case exists && d.Registries[i].User == p.User && d.Registries[i].Secret == p.Secret:
		return nil, nil
	case exists:
		d.Registries[i] = r
	case len(d.Registries) >= MaxRegistries:
		return nil, fmt.Errorf("%w: the limit of %d registries is reached: remove one with 'orchctl registry logout'",
			ErrOutOfRange, MaxRegistries)
	default:
		d.Registries = slices.Insert(d.Registries, i, r)
	}

	d.addEvent("registry-known", "", 0, "", fmt.Sprintf("%s, as %s", p.Host, p.User))
	return nil, nil
}

// RemoveRegistry deletes the credentials for a registry.
type RemoveRegistry struct {
	Host string `json:"host" level:"5"`
	By   string `json:"by,omitempty"`
}

// Kind implements Command.
func (RemoveRegistry) Kind() Kind { return KindRemoveRegistry }

func (r RemoveRegistry) author() string { return r.By }

func (r RemoveRegistry) apply(d *draft) (any, error) {
	i, exists := findRegistry(d.Registries, r.Host)
	if !exists {
		return nil, nil
	}
	d.Registries = slices.Delete(slices.Clone(d.Registries), i, i+1)
	d.addEvent("registry-forgotten", "", 0, "", r.Host)
	return nil, nil
}

package fsm

import (
	"cmp"
	"fmt"
	"slices"
)

// Registry is what the cluster knows of a registry: by whom it is asked. Its key is Host.
type Registry struct {
	Host string `json:"host"`
	User string `json:"user"`
	// Secret is the password, sealed; see agent/pki.
	Secret string `json:"secret"`
	Since  int64  `json:"since"` // stamp, ms
	By     string `json:"by,omitempty"`
}

// MaxRegistries is more than anybody has accounts at.
const MaxRegistries = 100

func findRegistry(list []Registry, host string) (int, bool) {
	return slices.BinarySearchFunc(list, host, func(r Registry, host string) int { return cmp.Compare(r.Host, host) })
}

// Registry returns the registry of a host.
func (s *State) Registry(host string) (Registry, bool) {
	i, ok := findRegistry(s.Registries, host)
	if !ok {
		return Registry{}, false
	}
	return s.Registries[i], true
}

// PutRegistry has a registry be asked by a user from now on.
type PutRegistry struct {
	Host   string `json:"host" level:"5"`
	User   string `json:"user"`
	Secret string `json:"secret"`
	By     string `json:"by,omitempty"`
}

// Kind of the command.
func (PutRegistry) Kind() Kind { return KindPutRegistry }

func (c PutRegistry) author() string { return c.By }

func (c PutRegistry) apply(d *draft) (any, error) {
	if c.Host == "" || c.Secret == "" {
		return nil, fmt.Errorf("%w: a registry needs a host and a password", ErrOutOfRange)
	}
	i, exists := findRegistry(d.Registries, c.Host)
	r := Registry{Host: c.Host, User: c.User, Secret: c.Secret, Since: d.Stamp, By: truncate(c.By)}
	d.Registries = slices.Clone(d.Registries)
	switch {
	case exists && d.Registries[i].User == c.User && d.Registries[i].Secret == c.Secret:
		return nil, nil
	case exists:
		d.Registries[i] = r
	case len(d.Registries) >= MaxRegistries:
		return nil, fmt.Errorf("%w: %d registries are known already: 'orchctl registry logout' forgets one", ErrOutOfRange, MaxRegistries)
	default:
		d.Registries = slices.Insert(d.Registries, i, r)
	}
	d.addEvent("registry-known", "", 0, "", fmt.Sprintf("%s, as %s", c.Host, c.User))
	return nil, nil
}

// RemoveRegistry forgets by whom a registry was asked.
type RemoveRegistry struct {
	Host string `json:"host" level:"5"`
	By   string `json:"by,omitempty"`
}

// Kind of the command.
func (RemoveRegistry) Kind() Kind { return KindRemoveRegistry }

func (c RemoveRegistry) author() string { return c.By }

func (c RemoveRegistry) apply(d *draft) (any, error) {
	i, exists := findRegistry(d.Registries, c.Host)
	if !exists {
		return nil, nil
	}
	d.Registries = slices.Delete(slices.Clone(d.Registries), i, i+1)
	d.addEvent("registry-forgotten", "", 0, "", c.Host)
	return nil, nil
}

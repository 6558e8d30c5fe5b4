package fsm

import (
	"cmp"
	"slices"
)

// Registry holds the credentials for an image registry. Its key is Host.
type Registry struct {
	Host string `json:"host"`
	User string `json:"user"`
	// Secret is the password, sealed; see agent/cluster/pki.
	Secret string `json:"secret"`
	Since  int64  `json:"since"` // timestamp, ms
	By     string `json:"by,omitempty"`
}

// MaxRegistries limits the number of registry logins.
const MaxRegistries = 100

func findRegistry(list []Registry, host string) (int, bool) {
	return slices.BinarySearchFunc(list, host, func(r Registry, host string) int { return cmp.Compare(r.Host, host) })
}

// Registry returns the credentials for a host.
func (s *State) Registry(host string) (Registry, bool) {
	i, ok := findRegistry(s.Registries, host)
	if !ok {
		return Registry{}, false
	}
	return s.Registries[i], true
}

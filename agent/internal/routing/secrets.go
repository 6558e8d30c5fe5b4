package routing

import (
	"bytes"
	"log/slog"
	"maps"

	"orch/agent/pki"
	"orch/fsm"
	"orch/proxy"
)

// invalidHash matches no password.
const invalidHash = "!"

// routingSecrets adds to routing tables what needs the cluster key. It keeps its results, because a
// table is built for every change of the state.
type routingSecrets struct {
	log        *slog.Logger
	clusterKey []byte
	services   map[string]serviceSecrets
}

type serviceSecrets struct {
	sealed, hashes map[string]string
	stickyKeys     [][]byte
}

// addTo completes t, which must be the Table of v.
func (r *routingSecrets) addTo(t *proxy.Table, v *fsm.State, clusterKey []byte) {
	previous := r.services
	if !bytes.Equal(clusterKey, r.clusterKey) {
		previous = nil
	}
	r.clusterKey, r.services = clusterKey, map[string]serviceSecrets{}
	for i := range v.Services {
		s := &v.Services[i]
		if !s.Spec.Sticky && len(s.Spec.BasicAuth) == 0 {
			continue
		}
		secrets, known := previous[s.Name]
		if !known || !maps.Equal(secrets.sealed, s.Spec.BasicAuth) {
			secrets = serviceSecrets{s.Spec.BasicAuth, r.unsealHashes(s), r.stickyKeys(s.Name)}
		}
		r.services[s.Name] = secrets
		t.Services[i].BasicAuth = secrets.hashes
		if s.Spec.Sticky {
			t.Services[i].StickyKeys = secrets.stickyKeys
		}
	}
}

// unsealHashes keeps a user whose hash cannot be unsealed, because a service without users is open.
func (r *routingSecrets) unsealHashes(s *fsm.Service) map[string]string {
	unsealed, _ := fsm.Spec{BasicAuth: s.Spec.BasicAuth}.MapSecrets(func(key, name, value string) (string, error) { // the callback never fails
		hash, err := pki.OpenEnv(r.clusterKey, s.Name, name, value)
		if err != nil {
			r.log.Error("a user cannot log in through this node; check that its cluster.key equals that of the other nodes",
				"service", s.Name, "key", key, "error", err)
			return invalidHash, nil
		}
		return hash, nil
	})
	return unsealed.BasicAuth
}

func (r *routingSecrets) stickyKeys(service string) [][]byte {
	key, err := pki.StickyKey(r.clusterKey, service)
	if err != nil {
		return nil // the node is not a member yet
	}
	return [][]byte{key}
}

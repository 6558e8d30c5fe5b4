package routing

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"

	"orch/agent/api/specfile"
	"orch/agent/cluster/pki"
	"orch/fsm"
	"orch/fsm/appspec"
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
	loginKey       []byte
}

// addTo completes t, which must be the Table of v, also with the access rules that previews get from their parent.
func (r *routingSecrets) addTo(t *proxy.Table, v *fsm.State, clusterKey []byte) {
	previous := r.services
	if !bytes.Equal(clusterKey, r.clusterKey) {
		previous = nil
	}

	r.clusterKey, r.services = clusterKey, map[string]serviceSecrets{}
	for i := range v.Services {
		s := &v.Services[i]
		sealed, sealedFor := s.Spec.BasicAuth, s.Name
		if p, _ := v.Project(s.Spec.Project); p.IsPreview() && s.Spec.Public() {
			rules := v.PreviewSettingsOf(p)
			t.Services[i].Allow = allowedByBoth(t.Services[i].Allow, specfile.AllowedPrefixes(appspec.Spec{Allow: rules.Allow}))
			if len(rules.BasicAuth) > 0 { // a request has only one password
				sealed, sealedFor = rules.BasicAuth, appspec.PreviewsPrefix+p.Preview.Parent
			}
		}
		if !s.Spec.Sticky && len(sealed) == 0 {
			continue
		}

		secrets, known := previous[s.Name]
		if !known || !maps.Equal(secrets.sealed, sealed) {
			secrets = serviceSecrets{sealed, r.unsealHashes(sealedFor, sealed), r.stickyKeys(s.Name), nil}
			if sealedFor != s.Name { // the password for previews
				secrets.loginKey = r.loginKey(s.Spec.Project, secrets.hashes)
			}
		}
		r.services[s.Name] = secrets
		t.Services[i].BasicAuth, t.Services[i].LoginKey = secrets.hashes, secrets.loginKey

		if s.Spec.Sticky {
			t.Services[i].StickyKeys = secrets.stickyKeys
		}
	}
}

// allowedByBoth returns the intersection of two allow lists. An empty list allows everyone.
func allowedByBoth(a, b []netip.Prefix) []netip.Prefix {
	if len(a) == 0 || len(b) == 0 {
		return slices.Concat(a, b)
	}
	both := []netip.Prefix{{}} // contains no address, and keeps the list from being empty
	for _, p := range a {
		for _, q := range b {
			if p.Overlaps(q) && p.Bits() >= q.Bits() {
				both = append(both, p)
			} else if p.Overlaps(q) {
				both = append(both, q)
			}
		}
	}
	return both
}

// unsealHashes keeps a user whose hash cannot be unsealed, because a service without users is open.
func (r *routingSecrets) unsealHashes(service string, sealed map[string]string) map[string]string {
	unsealed, _ := appspec.Spec{BasicAuth: sealed}.MapSecrets(func(key, name, value string) (string, error) { // the callback never fails
		hash, err := pki.OpenEnv(r.clusterKey, service, name, value)
		if err != nil {
			r.log.Error("a user cannot log in through this node; check that its cluster.key equals that of the other nodes",
				"service", service, "key", key, "error", err)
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

// loginKey derives the key of a preview's login cookies. Its services share it, because they may share a
// host. Nodes of different releases must derive the same key.
func (r *routingSecrets) loginKey(project string, hashes map[string]string) []byte {
	if len(r.clusterKey) != pki.SealKeyLen {
		return nil // the node is not a member yet
	}
	mac := hmac.New(sha256.New, r.clusterKey)
	fmt.Fprintf(mac, "orch login cookie %q %q", project, hashes) // fmt sorts a map
	return mac.Sum(nil)
}

package cluster

import (
	"fmt"

	"orch/agent/api"
	"orch/agent/cluster/pki"
	"orch/fsm/appspec"
)

// Seal encrypts the secret values of a spec. Values that are sealed already must belong to this
// cluster and service.
func (k *Keyring) Seal(s appspec.Spec) (appspec.Spec, error) {
	if !s.HasSecrets() {
		return s, nil
	}
	sealKey := k.auth.ClusterKey()
	if sealKey == nil {
		return s, fmt.Errorf("%w: run 'orchctl init', or 'orchctl join'", api.ErrNotMember)
	}
	return s.MapSecrets(func(key, name, v string) (string, error) {
		if !pki.SealedEnv(v) {
			return pki.SealEnv(sealKey, s.Name, name, v)
		}
		if _, err := pki.OpenEnv(sealKey, s.Name, name, v); err != nil {
			return "", fmt.Errorf("%w: %s was sealed by another cluster or for another service: give the plaintext value",
				api.ErrBadRequest, key)
		}
		return v, nil
	})
}

// Unseal decrypts the secret values of a spec for a container on this node.
func (k *Keyring) Unseal(s appspec.Spec) (appspec.Spec, error) {
	return s.MapSecrets(func(key, name, v string) (string, error) {
		if !pki.SealedEnv(v) {
			return "", fmt.Errorf("%s is not sealed: apply the service's spec again", key)
		}
		text, err := pki.OpenEnv(k.auth.ClusterKey(), s.Name, name, v)
		if err != nil {
			return "", fmt.Errorf("%s: %w: apply the service's spec again with the plaintext value", key, err)
		}
		return text, nil
	})
}

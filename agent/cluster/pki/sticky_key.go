package pki

import (
	"crypto/hkdf"
	"crypto/sha256"
	"fmt"
)

// StickyKey derives the key that signs a service's sticky cookies. The cluster key is never rotated,
// so a cookie stays valid on every node. Nodes of different releases must derive the same key.
func StickyKey(clusterKey []byte, service string) ([]byte, error) {
	if len(clusterKey) != SealKeyLen {
		return nil, fmt.Errorf("derive the key for sticky cookies: expected a cluster key of %d bytes, got %d", SealKeyLen, len(clusterKey))
	}
	return hkdf.Key(sha256.New, clusterKey, nil, "orch sticky cookie "+service, sha256.Size)
}

package datadir

import (
	"bytes"
	"crypto/ecdsa"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"orch/agent/cluster/pki"
)

// The key files, each with mode 0600. docs/security.md explains their purpose and rotation.
const (
	keyFile        = "node.key"    // PEM, created once
	CertFile       = "node.crt"    // PEM
	authorityFile  = "ca.crt"      // PEM, one or two CAs
	ClusterKeyFile = "cluster.key" // hex; decrypts the sealed values in the log
	gossipFile     = "gossip.keys" // base64, one per line; the first one encrypts
)

// secretFiles are moved aside together with the rest of a cluster's data.
var secretFiles = []string{keyFile, CertFile, authorityFile, ClusterKeyFile, gossipFile}

// readPrivateFile reads a file, provided that no other user can read or replace it.
func (d *Dir) readPrivateFile(name string) ([]byte, error) {
	path := filepath.Join(d.Path, name)
	err := pki.CheckPrivate(path)
	if err == nil {
		err = pki.CheckOwner(path)
	}
	if err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		return nil, fmt.Errorf("%w: %w", ErrUnusable, err)
	}
	return os.ReadFile(path)
}

// CheckPermissions fails if another user owns or can read a key file.
func (d *Dir) CheckPermissions() error {
	for _, name := range append([]string{IdentityFile}, secretFiles...) {
		if _, err := d.readPrivateFile(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// NodeKey returns this node's private key. It creates one unless there is one, for example from an
// interrupted join.
func (d *Dir) NodeKey() (*ecdsa.PrivateKey, error) {
	b, err := d.readPrivateFile(keyFile)
	if err == nil {
		key, err := pki.DecodeKey(b)
		if err != nil {
			return nil, fmt.Errorf("%w: %s: %w: move it away, and a new key is created", ErrUnusable, filepath.Join(d.Path, keyFile), err)
		}
		return key, nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}

	key, err := pki.NewKey()
	if err != nil {
		return nil, err
	}

	b, err = pki.EncodeKey(key)
	if err != nil {
		return nil, err
	}

	return key, d.writeFile(keyFile, b)
}

// ClusterKey reads the cluster key. With create set, it creates one if there is none.
func (d *Dir) ClusterKey(create bool) ([]byte, error) {
	b, err := d.readPrivateFile(ClusterKeyFile)
	if create && errors.Is(err, fs.ErrNotExist) {
		key := pki.NewSealKey()
		return key, d.SaveClusterKey(key)
	}
	if err != nil {
		return nil, err
	}
	return decodeClusterKey(b, filepath.Join(d.Path, ClusterKeyFile))
}

func decodeClusterKey(b []byte, path string) ([]byte, error) {
	key, err := pki.DecodeSealKey(b)
	if err != nil {
		return nil, fmt.Errorf("%w: %s is not a valid cluster key: copy it from another node of this cluster, with mode 0600",
			ErrUnusable, path)
	}
	return key, nil
}

// SaveClusterKey writes the cluster key.
func (d *Dir) SaveClusterKey(key []byte) error {
	return d.writeFile(ClusterKeyFile, pki.EncodeSealKey(key))
}

// GossipKeys reads the gossip keys. The first one encrypts outgoing messages.
func (d *Dir) GossipKeys() ([][]byte, error) {
	b, err := d.readPrivateFile(gossipFile)
	if err != nil {
		return nil, err
	}

	var keys [][]byte
	for line := range bytes.FieldsSeq(b) {
		k, err := base64.StdEncoding.DecodeString(string(line))
		if err != nil || len(k) != GossipKeyLen {
			return nil, fmt.Errorf("%w: %s contains an invalid key: copy it from another node of this cluster, with mode 0600",
				ErrUnusable, filepath.Join(d.Path, gossipFile))
		}
		keys = append(keys, k)
	}

	if len(keys) == 0 {
		return nil, fmt.Errorf("%w: %s is empty: copy it from another node of this cluster, with mode 0600",
			ErrUnusable, filepath.Join(d.Path, gossipFile))
	}

	return keys, nil
}

// SaveGossipKeys writes the gossip keys.
func (d *Dir) SaveGossipKeys(keys [][]byte) error {
	var b []byte
	for _, k := range keys {
		b = base64.StdEncoding.AppendEncode(b, k)
		b = append(b, '\n')
	}
	return d.writeFile(gossipFile, b)
}

// GossipKeyLen selects AES-256.
const GossipKeyLen = 32

// SaveCredentials writes the trusted CAs and the node's certificate. After a crash between the two
// writes, the node starts with the old certificate and syncs with the state again.
func (d *Dir) SaveCredentials(c *pki.Credentials) error {
	if err := d.writeFile(authorityFile, pki.EncodeCerts(c.CAs...)); err != nil {
		return err
	}
	return d.writeFile(CertFile, pki.EncodeCerts(c.Cert))
}

// Credentials reads what SaveCredentials wrote, and the node's key.
func (d *Dir) Credentials(cluster string) (*pki.Credentials, error) {
	parts := map[string][]byte{}
	for _, name := range []string{keyFile, CertFile, authorityFile} {
		b, err := d.readPrivateFile(name)
		if err != nil {
			return nil, err
		}
		parts[name] = b
	}

	key, err := pki.DecodeKey(parts[keyFile])
	if err != nil {
		return nil, fmt.Errorf("%s: %w", keyFile, err)
	}

	certs, err := pki.DecodeCerts(parts[CertFile])
	if err != nil {
		return nil, fmt.Errorf("%s: %w", CertFile, err)
	}

	cas, err := pki.DecodeCerts(parts[authorityFile])
	if err != nil {
		return nil, fmt.Errorf("%s: %w", authorityFile, err)
	}

	return pki.Credentials{Cluster: cluster, Key: key, Cert: certs[0], CAs: cas}.Complete()
}

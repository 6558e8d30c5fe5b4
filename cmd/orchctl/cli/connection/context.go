package connection

import (
	"bytes"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/agent/cluster/pki"
	"orch/agent/lib/disk"
)

// contextsDir returns the directory that stores the contexts, each in a file of mode 0600.
func contextsDir() (string, error) {
	dir, err := os.UserConfigDir()
	if err != nil {
		return "", fmt.Errorf("cannot find the configuration directory: %w", err)
	}
	return filepath.Join(dir, "orch", "contexts"), nil
}

// CurrentFile names the current context, so no context can have this name.
const CurrentFile = "current"

// CurrentContext returns the name of the current context, or "" if there is none.
func CurrentContext() (string, error) {
	dir, err := contextsDir()
	if err != nil {
		return "", err
	}
	b, err := os.ReadFile(filepath.Join(dir, CurrentFile))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return strings.TrimSpace(string(b)), err
}

// LoadContext reads a context. An empty name means the current context.
func LoadContext(name string) (*Bundle, error) {
	if name == "" {
		var err error
		if name, err = CurrentContext(); err != nil {
			return nil, err
		}
	}
	if name == "" {
		return nil, errors.New("remote access requires credentials: log in with 'orchctl login BUNDLE' (an admin creates the bundle with 'orchctl grant NAME --role ROLE'), or run orchctl on the node itself")
	}

	dir, err := contextsDir()
	if err != nil {
		return nil, err
	}

	path := filepath.Join(dir, name+".json")
	if !pki.ValidName(name) {
		return nil, fmt.Errorf("context %q: use lower-case letters, digits, dots, dashes and underscores", name)
	}

	if err := pki.CheckPrivate(path); errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("context %q not found: run 'orchctl context' to list contexts", name)
	} else if err != nil {
		return nil, err
	}

	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}

	out, err := ReadBundle(b)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}

	out.Context = name
	return out, nil
}

// SaveAsCurrent stores the bundle as a context and makes it the current one.
func (b *Bundle) SaveAsCurrent() error {
	if err := b.store(); err != nil {
		return err
	}
	return SetCurrentContext(b.Context)
}

// SetCurrentContext makes a context the current one.
func SetCurrentContext(name string) error {
	dir, err := contextsDir()
	if err != nil {
		return err
	}
	return disk.WriteAtomically(filepath.Join(dir, CurrentFile), []byte(name+"\n"))
}

// RemoveContext deletes a context. If it was the current one, none is.
func RemoveContext(name string) error {
	dir, err := contextsDir()
	if err == nil {
		err = os.Remove(filepath.Join(dir, name+".json"))
	}
	if current, _ := CurrentContext(); err != nil || current != name {
		return err
	}
	return os.Remove(filepath.Join(dir, CurrentFile))
}

// ContextNames lists the stored contexts, in the order of their files.
func ContextNames() ([]string, error) {
	dir, err := contextsDir()
	if err != nil {
		return nil, err
	}
	names, err := filepath.Glob(filepath.Join(dir, "*.json"))
	for i, path := range names {
		names[i] = strings.TrimSuffix(filepath.Base(path), ".json")
	}
	return names, err
}

func (b *Bundle) store() error {
	dir, err := contextsDir()
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	content, err := json.MarshalIndent(b, "", "  ")
	if err != nil {
		return err
	}
	return disk.WriteAtomically(filepath.Join(dir, b.Context+".json"), content)
}

// StoreRenewedCertificate stores the certificate that the new CA issued for this context.
func (b *Bundle) StoreRenewedCertificate(r api.Rotated) error {
	next := *b
	next.Certificate, next.Authorities = r.Certificate, r.Authorities
	creds, err := next.Credentials()
	if err != nil {
		return err
	}
	id, err := creds.Identity()
	if err != nil {
		return err
	}
	if id.User != b.Name || id.Cluster != b.ClusterID {
		return fmt.Errorf("the certificate was issued for %s in cluster %s", id, id.Cluster)
	}
	next.Until = creds.Cert.NotAfter
	return next.store()
}

// dropOldCAs makes the context stop trusting CAs older than its own issuer, once a node presents a
// certificate from that issuer. By then the new CA signs and every node trusts it, and the key of
// an older CA may be compromised. If the context cannot be saved, the next connection tries again.
func (b *Bundle) dropOldCAs(creds *pki.Credentials, node *x509.Certificate) {
	issuer := slices.IndexFunc(creds.CAs, func(ca *x509.Certificate) bool { return pki.Digest(ca) == creds.Issuer() })
	if issuer < 1 || b.InVariable() || node.CheckSignatureFrom(creds.CAs[issuer]) != nil {
		return
	}
	stored, err := LoadContext(b.Context)
	if err != nil || !bytes.Equal(stored.Certificate, b.Certificate) {
		return // the context was replaced and has its own list of CAs
	}
	stored.Authorities = pki.EncodeCerts(creds.CAs[issuer:]...)
	stored.store()
}

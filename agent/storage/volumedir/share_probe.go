package volumedir

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
)

// Two nodes share a volume directory if one reads the nonce that the other has just written. A
// file that merely exists proves nothing, because it survives the cloning of a disk.

func (s Store) probeFile(node string) string {
	return filepath.Join(s.Dir, probeDir, "node-"+url.PathEscape(node))
}

// WriteNonce replaces this node's nonce with a fresh one and returns it.
func (s Store) WriteNonce() (string, error) {
	if err := os.MkdirAll(filepath.Join(s.Dir, probeDir), 0o700); err != nil {
		return "", err
	}
	nonce := rand.Text()
	return nonce, os.WriteFile(s.probeFile(s.Node), []byte(nonce), 0o600)
}

// ReadNonce returns the nonce of a node, or nothing if that node has never written here.
func (s Store) ReadNonce(node string) (string, error) {
	nonce, err := os.ReadFile(s.probeFile(node))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return string(nonce), err
}

package datadir

import (
	"bytes"
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestNodeKeySurvivesAnInterruptedJoin(t *testing.T) {
	f := openDir(t, filepath.Join(t.TempDir(), "d"))
	defer f.Close()
	one, err := f.NodeKey()
	if err != nil {
		t.Fatal(err)
	}
	two, err := f.NodeKey()
	if err != nil || !one.Equal(two) {
		t.Errorf("another key: %v", err)
	}
	if info, err := os.Stat(filepath.Join(f.Path, keyFile)); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("key file = %v, %v; want mode 0600", info, err)
	}
	if err := os.WriteFile(filepath.Join(f.Path, keyFile), []byte("garbage"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := f.NodeKey(); !errors.Is(err, ErrUnusable) || strings.Contains(err.Error(), "garbage") {
		t.Errorf("invalid key file: error = %v, want ErrUnusable without the content", err)
	}
}

// FuzzKeyFiles checks that invalid key files are rejected and that valid ones survive a round trip.
func FuzzKeyFiles(f *testing.F) {
	f.Add([]byte(hex.EncodeToString(bytes.Repeat([]byte{7}, 32)) + "\n"))
	f.Add([]byte("BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc=\nCQkJCQkJCQkJCQkJCQkJCQkJCQkJCQkJCQkJCQkJCQk=\n"))
	f.Add([]byte("=\n\n"))
	dir := f.TempDir()
	keyDir, err := Open(filepath.Join(dir, "d"))
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() { keyDir.Close() })
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, name := range []string{ClusterKeyFile, gossipFile, keyFile, CertFile} {
			if err := os.WriteFile(filepath.Join(keyDir.Path, name), data, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if key, err := keyDir.ClusterKey(false); err == nil && len(key) != 32 {
			t.Fatalf("a key of %d bytes", len(key))
		}
		if keys, err := keyDir.GossipKeys(); err == nil {
			if err := keyDir.SaveGossipKeys(keys); err != nil {
				t.Fatal(err)
			}
			again, err := keyDir.GossipKeys()
			if err != nil || len(again) != len(keys) {
				t.Fatalf("%d keys, then %d: %v", len(keys), len(again), err)
			}
		}
		keyDir.NodeKey()
		keyDir.Credentials("c")
	})
}

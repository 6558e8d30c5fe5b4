package main

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// dockerContextHost is the address of a Docker context, of the one in use where name is empty; the
// address is empty for the usual engine. Docker keeps them in its configuration's folder, each
// under the digest of its name.
func dockerContextHost(dir, name string) (string, error) {
	if name == "" {
		var config struct {
			CurrentContext string `json:"currentContext"`
		}
		if err := readJSON(filepath.Join(dir, "config.json"), &config); err != nil {
			return "", err
		}
		name = config.CurrentContext
	}
	if name == "" || name == "default" {
		return "", nil
	}
	var meta struct {
		Endpoints map[string]struct{ Host string }
	}
	file := filepath.Join(dir, "contexts", "meta", fmt.Sprintf("%x", sha256.Sum256([]byte(name))), "meta.json")
	if err := readJSON(file, &meta); err != nil {
		return "", err
	}
	host := meta.Endpoints["docker"].Host
	switch {
	case host == "":
		return "", fmt.Errorf("docker context %q has no address: choose another with 'docker context use', or set $DOCKER_HOST", name)
	case strings.HasPrefix(host, "ssh://"):
		return "", fmt.Errorf("docker context %q goes by ssh (%s): run orchctl there, or give $DOCKER_HOST a socket that ssh forwards", name, host)
	}
	return host, nil
}

// readJSON reads a file; one that is not there is empty.
func readJSON(file string, into any) error {
	b, err := os.ReadFile(file)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = json.Unmarshal(b, into)
	}
	if err != nil {
		return fmt.Errorf("docker's configuration: %s: %w", file, err)
	}
	return nil
}

package docker

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	dockerengine "orch/agent/runner/engine/docker"
)

// dockerContextHost returns the address of a Docker context, or of the current one if name is
// empty. It returns "" for the default engine. Docker stores each context in its configuration
// directory, under the digest of the name.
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
		return "", fmt.Errorf("docker context %q uses SSH (%s), which is not supported: run orchctl on that host, or set $DOCKER_HOST to a socket forwarded by ssh",
			name, host)
	}

	return host, nil
}

// readJSON decodes a JSON file. A missing file is treated as empty.
func readJSON(file string, into any) error {
	b, err := os.ReadFile(file)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = json.Unmarshal(b, into)
	}
	if err != nil {
		return fmt.Errorf("read Docker configuration %s: %w", file, err)
	}
	return nil
}

// dockerHost returns the engine address that the docker command would use. An empty address means
// $DOCKER_HOST or the default socket.
func dockerHost() (string, error) {
	if os.Getenv("DOCKER_HOST") != "" {
		return "", nil
	}
	dir := os.Getenv("DOCKER_CONFIG")
	if home, err := os.UserHomeDir(); dir == "" && err == nil {
		dir = filepath.Join(home, ".docker")
	}
	return dockerContextHost(dir, os.Getenv("DOCKER_CONTEXT"))
}

// connect connects to the engine that the docker command would use.
func connect() (*dockerengine.Engine, error) {
	host, err := dockerHost()
	if err != nil {
		return nil, err
	}
	return dockerengine.New(host)
}

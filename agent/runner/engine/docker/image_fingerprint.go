package docker

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"

	"github.com/docker/docker/api/types/image"
)

// fingerprint hashes an image's layers and the configuration that its containers are created with.
// The prefix is the version of the algorithm.
func fingerprint(i image.InspectResponse) string {
	if i.Config == nil || len(i.RootFS.Layers) == 0 {
		return ""
	}

	c := i.Config
	b, err := json.Marshal(struct {
		OS           string              `json:"OS"`
		Architecture string              `json:"Architecture"`
		Variant      string              `json:"Variant"`
		Layers       []string            `json:"Layers"`
		User         string              `json:"User,omitempty"`
		WorkingDir   string              `json:"WorkingDir,omitempty"`
		Signal       string              `json:"Signal,omitempty"`
		Env          []string            `json:"Env,omitempty"`
		Entrypoint   []string            `json:"Entrypoint,omitempty"`
		Cmd          []string            `json:"Cmd,omitempty"`
		Ports        map[string]struct{} `json:"Ports,omitempty"`
		Volumes      map[string]struct{} `json:"Volumes,omitempty"`
		Labels       map[string]string   `json:"Labels,omitempty"`
	}{
		i.Os, i.Architecture, i.Variant, i.RootFS.Layers,
		c.User, c.WorkingDir, c.StopSignal, c.Env, c.Entrypoint, c.Cmd, c.ExposedPorts, c.Volumes, c.Labels,
	})
	if err != nil {
		return ""
	}

	sum := sha256.Sum256(b)
	return "1:" + hex.EncodeToString(sum[:])
}

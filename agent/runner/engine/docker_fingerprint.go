package engine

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
		OS, Architecture, Variant string
		Layers                    []string
		User, WorkingDir, Signal  string              `json:",omitempty"`
		Env, Entrypoint, Cmd      []string            `json:",omitempty"`
		Ports, Volumes            map[string]struct{} `json:",omitempty"`
		Labels                    map[string]string   `json:",omitempty"`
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

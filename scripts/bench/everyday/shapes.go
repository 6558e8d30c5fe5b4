package main

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"strings"
	"time"
)

const (
	shortSteady = "1ms"
	// registryDelay stands for the round trip to a registry on the internet.
	registryDelay = 50 * time.Millisecond
	versionFile   = "src/version"
)

type object = map[string]any

// service is a service of a Compose file.
type service struct {
	Image       string            `json:"image"`
	Command     []string          `json:"command"`
	Environment map[string]string `json:"environment"`
	DependsOn   []string          `json:"depends_on,omitempty"`
	Volumes     []string          `json:"volumes,omitempty"`
	Deploy      object            `json:"deploy,omitempty"`
	Logging     object            `json:"logging"`
	Orch        object            `json:"x-orch"`
}

func serviceName(i int) string { return fmt.Sprint("s", i) }
func hostName(i int) string    { return serviceName(i) + ".test" }

// addServices adds web servers, each with a host of its own, and returns the last. Under Compose, their logs get
// the limits that they have under orch.
func (t *trial) addServices(count int) *service {
	for range count {
		t.services = append(t.services, &service{
			Image: t.image, Command: []string{"serve"}, Environment: map[string]string{},
			Logging: object{"driver": "json-file", "options": object{"max-size": "10m", "max-file": "3"}},
			Orch: object{
				"hosts": []string{hostName(len(t.services))}, "container_port": 8080,
				"rollout": object{"steady": shortSteady},
			},
		})
	}
	return t.services[len(t.services)-1]
}

// writeProject writes the Compose file. With a mounted directory, the version is in a file instead of a variable.
func (t *trial) writeProject(first, rest string) error {
	services := map[string]*service{}
	for i, s := range t.services {
		s.Environment["VERSION"] = rest
		services[serviceName(i)] = s
	}

	if len(t.services[0].Volumes) == 0 {
		t.services[0].Environment["VERSION"] = first
	} else if err := t.writeFile(versionFile, first); err != nil {
		return err
	}

	file, err := json.Marshal(object{"services": services})
	return errors.Join(err, t.writeFile("compose.yaml", string(file)))
}

func (t *trial) writeFile(name, content string) error {
	name = filepath.Join(t.projectDir, name)
	return errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, []byte(content), 0o644))
}

func single(t *trial) error {
	t.addServices(1)
	return nil
}

func flat(t *trial) error {
	t.addServices(t.size)
	return nil
}

func replicas(t *trial) error {
	t.addServices(1).Deploy = object{"replicas": t.size}
	return nil
}

func chain(t *trial) error {
	t.addServices(1)
	for i := range t.size - 1 {
		t.addServices(1).DependsOn = []string{serviceName(i)}
	}
	return nil
}

func chainWithDefaults(t *trial) error {
	err := chain(t)
	for _, s := range t.services {
		delete(s.Orch, "rollout")
	}
	return err
}

func fanIn(t *trial) error {
	last := t.addServices(t.size + 1)
	for i := range t.size {
		last.DependsOn = append(last.DependsOn, serviceName(i))
	}
	return nil
}

// randomGraph makes each service depend on up to three earlier ones.
func randomGraph(t *trial) error {
	for i := range t.size {
		s := t.addServices(1)
		for _, earlier := range t.random.Perm(i)[:min(i, t.random.IntN(4))] {
			s.DependsOn = append(s.DependsOn, serviceName(earlier))
		}
	}
	return nil
}

func manyVariables(t *trial) error {
	for range 3 {
		s := t.addServices(1)
		for i := range t.size {
			s.Environment[fmt.Sprint("SETTING_", i)] = t.randomText(1 + t.random.IntN(40))
		}
	}
	return nil
}

// wideMount counts its directories in the size, as orch does for its limit of 10,000 entries.
func wideMount(t *trial) error {
	return t.addMount(t.size-t.size/100-2, func(i int) string { return fmt.Sprint(i / 100) })
}

func deepMount(t *trial) error {
	return t.addMount(t.size, func(int) string {
		return fmt.Sprint(t.random.IntN(1+t.size/50), strings.Repeat("/nested", t.random.IntN(40)))
	})
}

// addMount adds a service that mounts source files of 2 KB.
func (t *trial) addMount(files int, directoryOf func(int) string) error {
	s := t.addServices(1)
	s.Volumes = []string{"./src:/src:ro"}
	s.Environment["VERSION_FILE"] = "/" + versionFile

	for i := range files {
		if err := t.writeFile(fmt.Sprintf("src/%s/%d.js", directoryOf(i), i), t.randomText(2000)); err != nil {
			return err
		}
	}
	return nil
}

func (t *trial) randomText(length int) string {
	text := make([]byte, length)
	for i := range text {
		text[i] = 'a' + byte(t.random.IntN(26))
	}
	return string(text)
}

// fromRegistry gives all services one image, from a mock registry that counts its requests.
func fromRegistry(t *trial) error {
	const (
		configFormat = `{"architecture": %q, "os": "linux", "author": %q, "config": {"Entrypoint": ["/app"]},
			"rootfs": {"type": "layers", "diff_ids": [%q]}}`
		manifestType   = "application/vnd.oci.image.manifest.v1+json"
		manifestFormat = `{"schemaVersion": 2, "mediaType": %q,
			"config": {"mediaType": "application/vnd.oci.image.config.v1+json", "size": %d, "digest": %q},
			"layers": [{"mediaType": "application/vnd.oci.image.layer.v1.tar", "size": %d, "digest": %q}]}`
	)
	digest := func(content []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(content)) }
	layerID := digest(t.layer)
	config := fmt.Appendf(nil, configFormat, runtime.GOARCH, t.project, layerID) // the author makes its ID unique
	manifest := fmt.Appendf(nil, manifestFormat, manifestType, len(config), digest(config), len(t.layer), layerID)
	contents := map[string][]byte{
		"v2": []byte("{}"), "1": manifest, digest(manifest): manifest, digest(config): config, layerID: t.layer,
	}

	t.pulledImage = digest(config)
	t.registry = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		t.registryRequests.Add(1)
		content := contents[path.Base(r.URL.Path)]
		if pause(r.Context(), registryDelay) != nil || content == nil {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Type", manifestType)
		w.Header().Set("Content-Length", fmt.Sprint(len(content)))
		w.Header().Set("Docker-Content-Digest", digest(content))
		w.Write(content)
	}))

	for range t.size {
		t.addServices(1).Image = t.registry.Listener.Addr().String() + "/app:1"
	}
	return nil
}

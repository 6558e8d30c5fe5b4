package compose

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"orch/agent/api/specfile"
)

// FuzzRead checks that Read returns either valid specs or a specfile.Error, and never panics.
func FuzzRead(f *testing.F) {
	file := writeProject(f, map[string]string{"app.env": "A=1\n", "x.conf": "x"})
	shop, err := os.ReadFile(filepath.Join("testdata", "shop", "compose.yaml"))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(shop)
	f.Add([]byte("services: {a: {image: x, ports: ['80-82:80-82', '::1:1:1'], volumes: [x.conf:/x, /y, 'v:/z:ro'], env_file: app.env, healthcheck: {test: a, interval: 1ms}}}\nvolumes: {v: }"))
	f.Add([]byte("services:\n  a: &a\n    image: \"\\0\\r\\x85\"\n    <<: *a\n    labels: {a: }\n    command: ''\n    entrypoint: []\n    tmpfs: ['', 'x:y']\n    user: '-1'\n    deploy: {replicas: -1, resources: {limits: {cpus: 1e9, memory: 1b}}}"))
	f.Add([]byte("include: [compose.yaml]\nservices:\n  a: null\n  b:\n    x-orch: {env: {A: 1}, secret_env: [], health: 1, files: [{source: x.conf, target: /a}], env_file: app.env}\n    extends: b"))
	f.Add([]byte("services: {a: {image: x, volumes: [v:/v, /w]}}\nvolumes: {v: {x-orch: {scope: node, if_lost: begin}}, w: {name: V, x-orch: [1]}}"))
	f.Fuzz(func(t *testing.T, content []byte) {
		p, err := Read(t.Context(), file, content, map[string]string{"A": "1"})
		var fileErr specfile.Error
		if err != nil && (!errors.As(err, &fileErr) || len(fileErr) == 0 || len(p.Specs) > 0) {
			t.Fatalf("%q: error = %v, want a specfile.Error", content, err)
		}
		for _, s := range p.Specs {
			if err := s.Validate(); err != nil {
				t.Errorf("%q became %+v: %v", content, s, err)
			}
		}
		if err == nil && len(p.Specs) != len(p.Chosen) {
			t.Errorf("%q: %d services, %q", content, len(p.Specs), p.Chosen)
		}
	})
}

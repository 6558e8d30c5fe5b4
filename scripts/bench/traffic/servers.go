package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// allServers are the Compose projects in apps/, which all have the same application. /page?N occupies a
// worker for N milliseconds, /health returns 200, and other paths return 404; each of them waits for a
// worker. The files "failing", "hanging" and "slow" in /dev/shm make /page return 500, hang, or take ten
// times as long.
var allServers = []string{"gunicorn", "puma", "php", "node"}

type healthCheck int

const (
	noCheck   healthCheck = iota // orch then checks that the port accepts connections
	curlCheck                    // Compose's healthcheck
	pathCheck                    // health.path in x-orch
)

// connectionReuse selects whether a proxy keeps its connections to the containers.
type connectionReuse int

const (
	reuseExceptForPuma connectionReuse = iota
	alwaysReuse
	neverReuse
)

// wantsNewConnections reports whether the proxy should open a connection for each request, if it can.
func (t *trial) wantsNewConnections() bool {
	if t.reuse == reuseExceptForPuma {
		return t.server == "puma"
	}
	return t.reuse == neverReuse
}

// writeProject copies the server's Compose project to dir, and adds the settings of the case.
func (t *trial) writeProject(dir, image string) error {
	if err := os.CopyFS(dir, os.DirFS(filepath.Join(sourceDir, "apps", t.server))); err != nil {
		return err
	}

	override, err := json.Marshal(t.composeOverride())
	if err != nil {
		return err
	}
	env := fmt.Appendf(nil, "IMAGE=%s\nWORKERS=%d\nSERVER_FLAGS=%q\n", image, t.workers, t.serverFlags)

	return errors.Join(
		os.WriteFile(filepath.Join(dir, "compose.override.yaml"), override, 0o600),
		os.WriteFile(filepath.Join(dir, ".env"), env, 0o600),
	)
}

type object = map[string]any

func (t *trial) composeOverride() object {
	orch := object{"name": t.service(), "hosts": []string{t.host()}, "rollout": object{"steady": "1s"}}
	web := object{"deploy": object{"replicas": t.replicas}, "x-orch": orch}

	switch t.check {
	case curlCheck:
		web["healthcheck"] = object{
			"test": "curl -f http://127.0.0.1:8000/health", "interval": "10s", "timeout": "5s", "retries": 3,
		}
	case pathCheck:
		orch["health"] = object{"path": "/health"}
	}
	if t.wantsNewConnections() && t.proxy.hasKeepAliveKey {
		orch["keep_alive"] = false
	}

	return object{"services": object{"web": web}}
}

package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
)

// allServers are the Compose projects in apps/ that have the same application. /page?N occupies a
// worker for N milliseconds, /health returns 200, and other paths return 404; each of them waits for a
// worker. The files "failing", "hanging" and "slow" in /dev/shm make /page return 500, hang, or take ten
// times as long. gunicorn's workers also serve the file /static/style.css.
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

func (t *trial) projectPath(file string) string {
	return filepath.Join(t.cluster.Dir, t.service(), file)
}

// writeProject copies the server's Compose project, and adds the settings of the case.
func (t *trial) writeProject(image string) error {
	if err := os.CopyFS(t.projectPath("."), os.DirFS(filepath.Join(sourceDir, "apps", t.server))); err != nil {
		return err
	}

	env := fmt.Appendf(nil, "IMAGE=%s\nWORKERS=%d\nSERVER_FLAGS=%q\n", image, t.workers, t.serverFlags)
	if err := os.WriteFile(t.projectPath(".env"), env, 0o600); err != nil {
		return err
	}
	return t.writeOverride()
}

func (t *trial) writeOverride() error {
	override, err := json.Marshal(t.composeOverride())
	if err != nil {
		return err
	}
	return os.WriteFile(t.projectPath("compose.override.yaml"), override, 0o600)
}

type object = map[string]any

func (t *trial) composeOverride() object {
	orch := object{"name": t.service(), "hosts": []string{t.host()}, "rollout": object{"steady": "1s"}}
	web := object{"deploy": object{"replicas": t.replicas}, "environment": object{"VERSION": t.version}, "x-orch": orch}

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

	if t.maxInFlight > 0 {
		orch["max_in_flight"] = t.maxInFlight
	}
	if len(t.deniedAgents) > 0 {
		orch["deny"] = object{"agents": t.deniedAgents}
	}

	if t.kind == autoscaling {
		delete(web, "deploy")
		orch["scale"] = t.scaleKeys()
		web["environment"] = object{"LOADING_SECONDS": loadingTime.Seconds()}
	}

	// The trials share a cluster, so each needs its own names.
	services := object{"web": web}
	volumes := object{}
	if t.server == django {
		services["db"] = object{"x-orch": object{"name": t.databaseService()}}
		volumes["data"] = object{"name": t.databaseService()}
	}
	if t.hasVolume {
		web["volumes"] = []string{"uploads:/uploads"}
		volumes["uploads"] = object{"name": t.service()}
	}

	return object{"services": services, "volumes": volumes}
}

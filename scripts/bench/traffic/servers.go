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
// times as long. gunicorn's workers also serve the file /static/style.css, and 60 MB as /large.
var allServers = []string{"gunicorn", "puma", "php", "node"}

// uwsgi runs gunicorn's project with another command.
const (
	uwsgi        = "uwsgi"
	uwsgiCommand = "uwsgi --plugin python3 --http-socket :8000 --master --die-on-term --disable-logging " +
		"--processes ${WORKERS} --module app:app"
)

// workerServers have a few workers, each of which a connection can occupy.
var workerServers = []string{"gunicorn", uwsgi, "puma", "php"}

type healthCheck int

const (
	noCheck   healthCheck = iota // orch then checks that the port accepts connections
	curlCheck                    // Compose's healthcheck
	pathCheck                    // health.path in x-orch
)

// tunesKeepAlive reports whether the proxy is told to open a connection for each request. orch gets no such setting.
func (t *trial) tunesKeepAlive() bool {
	return t.proxy.name == haproxy && (t.closesConns || t.server == "puma" || t.server == uwsgi)
}

func (t *trial) projectPath(file string) string {
	return filepath.Join(t.cluster.Dir, t.service(), file)
}

// writeProject copies the server's Compose project, and adds the settings of the case.
func (t *trial) writeProject(image string) error {
	project := t.server
	if project == uwsgi {
		project = "gunicorn"
	}
	if err := os.CopyFS(t.projectPath("."), os.DirFS(filepath.Join(sourceDir, "apps", project))); err != nil {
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
	if t.server == uwsgi {
		web["command"] = uwsgiCommand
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

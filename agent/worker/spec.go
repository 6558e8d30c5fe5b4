package worker

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"orch/fsm"
)

// Limits of a container's log on disk: 30 MB a container, so that ten of them
// stay below a third of a gigabyte.
const (
	logMaxSize  = "10m"
	logMaxFiles = 3
)

// containerSpec is what the engine is asked to run for a row, from the spec of its build, whose
// secret values are open. replica is the container number whose volumes it mounts.
func (w *Worker) containerSpec(row fsm.Container, s fsm.Spec, replica int) (Spec, error) {
	env := map[string]string{}
	maps.Copy(env, s.Env)
	maps.Copy(env, s.SecretEnv)
	out := Spec{
		Name: Name(w.cfg.ClusterID(), row), Image: row.Image, ImageID: row.ImageID, Labels: maps.Clone(s.Labels),
		Env: containerEnv(row, env, w.cfg.Proxy), Entrypoint: s.Entrypoint, Command: s.Command, User: s.User,
		WorkingDir: s.WorkingDir, StopSignal: s.StopSignal, Tmpfs: s.Tmpfs, Writable: s.Writable(), Capabilities: s.Keeps(),
		HostIP: w.cfg.HostIP, HostPort: row.Port, ContainerPort: s.ContainerPort,
		MemoryBytes: s.Resources.MemoryMiB << 20, NanoCPUs: int64(s.Resources.CPUs * 1e9), PidsLimit: s.Resources.Pids,
		LogMaxSize: logMaxSize, LogMaxFiles: logMaxFiles,
		Hostname: s.HostnameOf(row.Number), Init: s.HasInit(), InitOptional: s.HasInit() && s.Init == nil, ShmBytes: s.ShmSize.Bytes(), Ulimits: s.Ulimits,
	}
	if w.cfg.NamesFor != nil {
		out.DNS, out.Search, out.Hosts = w.cfg.NamesFor(s)
	} else if w.cfg.Names != nil {
		out.DNS, out.Search, out.Hosts = w.cfg.Names()
	}
	if out.Labels == nil {
		out.Labels = map[string]string{}
	}
	maps.Copy(out.Labels, w.rowLabels(row)) // by which it is known
	for _, v := range s.Volumes {
		// Specs are checked before they are proposed; a name that leaves the volume
		// folder would still hand the machine to a container, so look again.
		if v.Name == "" || v.Name == "." || v.Name == ".." || strings.ContainsAny(v.Name, `/\`) {
			return Spec{}, fmt.Errorf("volume name %q: give it a name without slashes in the spec", v.Name)
		}
		out.Mounts = append(out.Mounts, Mount{Source: filepath.Join(w.cfg.VolumeDir, v.Key(replica)), Target: v.Target})
	}
	for _, m := range s.Mounts {
		if !slices.Contains(w.cfg.Allowed, m.Source) {
			return Spec{}, mountNotAllowedError(m.Source)
		}
		out.Mounts = append(out.Mounts, Mount{Source: m.Source, Target: m.Target, There: true, ReadOnly: !m.Writable})
	}
	return out, nil
}

// mountNotAllowedError is a path that containers of this machine do not get.
type mountNotAllowedError string

func (e mountNotAllowedError) Error() string {
	return fmt.Sprintf("containers there do not get %s: start orchd with --allow-mount %s, or choose other nodes", string(e), string(e))
}

// containerEnv is the spec's own, then what tells a container who it is.
// A value of the spec may name the proxy of the container's node, by which it reaches
// every service of the cluster wherever it runs: ${ORCH_PROXY}.
func containerEnv(row fsm.Container, own map[string]string, proxy string) []string {
	identity := []string{
		"ORCH_GENERATION=" + fmt.Sprint(row.Generation),
		"ORCH_NODE=" + row.Node,
		"ORCH_NUMBER=" + fmt.Sprint(row.Number),
		"ORCH_PROXY=" + proxy,
		"ORCH_SERVICE=" + row.Service,
	}
	var env []string
	for k, v := range own {
		ours := slices.ContainsFunc(identity, func(s string) bool { return strings.HasPrefix(s, k+"=") })
		if !ours {
			env = append(env, k+"="+strings.ReplaceAll(v, "${ORCH_PROXY}", proxy))
		}
	}
	slices.Sort(env)
	return append(env, identity...)
}

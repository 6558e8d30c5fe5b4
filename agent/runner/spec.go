package runner

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// Limits of a container's log on disk. At 30 MB per container, ten containers use less than a third
// of a gigabyte.
const (
	logMaxSize  = "10m"
	logMaxFiles = 3
)

const (
	// lowOOMScoreAdj makes the kernel kill a container first, even before restic.
	lowOOMScoreAdj = 1000
	// lowCPUShares is a sixteenth of the default with cgroup v1, and a 33rd or an eighth with v2.
	// With the minimum, a busy node would fail its health checks.
	lowCPUShares = 64
)

// containerSpec returns the engine spec for a row. s is the spec of its build, with secrets
// decrypted. replica is the container number whose volumes it mounts.
func (r *Runner) containerSpec(row fsm.Container, s appspec.Spec, replica int) (Spec, error) {
	env := s.Environment()
	out := Spec{
		Name: Name(r.cfg.ClusterID(), row), Image: row.Image, ImageID: row.ImageID, Labels: maps.Clone(s.Labels),
		Env: containerEnv(row, env, r.cfg.Proxy), Entrypoint: s.ExpandSecrets(s.Entrypoint), Command: s.ExpandSecrets(s.Command), User: s.User,
		WorkingDir: s.WorkingDir, StopSignal: s.StopSignal, Tmpfs: s.Tmpfs, Writable: s.Writable(), Capabilities: s.EffectiveCapabilities(),
		HostIP: r.cfg.HostIP, HostPort: row.Port, ContainerPort: s.ContainerPort,
		MemoryBytes: max(0, s.Resources.MemoryMiB) << 20, NanoCPUs: int64(max(0, s.Resources.CPUs) * 1e9), PidsLimit: s.Resources.Pids,
		LogMaxSize: logMaxSize, LogMaxFiles: logMaxFiles,
		Hostname: s.HostnameOf(row.Number), Init: s.HasInit(), InitOptional: s.HasInit() && s.Init == nil,
		ShmBytes: s.ShmSize.Bytes(), Ulimits: s.Ulimits, SwapBytes: s.Resources.SwapMiB << 20,
		TmpfsOptions: s.TmpfsOptions, ImageTmp: s.ImageTmp, AllowSetuid: s.AllowSetuid,
		TTY: s.TTY, StdinOpen: s.StdinOpen, Groups: s.GroupAdd, Sysctls: s.Sysctls,
	}

	v := r.views.View()
	sv, _ := v.Service(row.Service) // s may be from before a project adopted the service
	project, _ := v.Project(cmp.Or(sv.Spec.Project, s.Project))
	setPriority(&out, project)
	out.StopTimeout = time.Duration(max(s.Grace, sv.Spec.Grace))

	// For a one-off command, the service's name must lead to the service. Replicas must not share it as a host name.
	isScaledOut := sv.Manual > s.Scale.Max && s.Hostname == s.NameInFile()
	if isScaledOut || (row.Number == 0 && s.HostnameIsOwnName()) {
		s.Hostname = ""
		out.Hostname = s.HostnameOf(row.Number)
	}

	if r.cfg.DNSConfigFor != nil {
		out.DNS, out.Search, out.Hosts = r.cfg.DNSConfigFor(s)
	} else if r.cfg.DNSConfig != nil {
		out.DNS, out.Search, out.Hosts = r.cfg.DNSConfig()
	}

	if s.HasScope(appspec.ScopeReplica) {
		// The engine adds the host name, with an address that the container can bind to.
		out.Hosts = slices.DeleteFunc(out.Hosts, func(entry string) bool { return strings.HasPrefix(entry, out.Hostname+":") })
	}

	// Resolvers use the first match in /etc/hosts, so the user's entries come first.
	out.Hosts, out.Search = slices.Concat(s.ExtraHosts, out.Hosts), slices.Concat(out.Search, s.DNSSearch)
	if out.Labels == nil {
		out.Labels = map[string]string{}
	}
	maps.Copy(out.Labels, r.rowLabels(row)) // these identify the container, so they override the user's

	for _, v := range s.Volumes {
		// Specs are validated before they are proposed. Check again anyway, because a name that
		// escapes the volume directory would give the container access to the host.
		if v.Name == "" || v.Name == "." || v.Name == ".." || strings.ContainsAny(v.Name, `/\`) {
			return Spec{}, fmt.Errorf("invalid volume name %q: use a name without slashes in the spec", v.Name)
		}
		out.Mounts = append(out.Mounts, Mount{Source: filepath.Join(r.cfg.VolumeDir, v.Key(replica)), Target: v.Target,
			ReadOnly: v.ReadOnly, Volume: v.ReadOnly, NoCopy: v.NoCopy, Owner: v.Owner, Mode: v.Mode.Bits()})
	}

	for _, m := range s.Mounts {
		if !slices.Contains(r.cfg.AllowedMounts, m.Source) {
			return Spec{}, mountNotAllowedError(m.Source)
		}
		out.Mounts = append(out.Mounts, Mount{Source: m.Source, Target: m.Target, MustExist: true,
			ReadOnly: !m.Writable})
	}

	return out, nil
}

// setPriority makes the containers of previews, rehearsals and low-priority projects yield CPU and memory.
// The engine adopts a running container whatever its priority, so a change restarts nothing.
func setPriority(out *Spec, project fsm.Project) {
	if project.IsPreview() || project.Settings.LowPriority {
		out.OOMScoreAdj, out.CPUShares = lowOOMScoreAdj, lowCPUShares
	}
	if project.IsPreview() && !project.Preview.Rehearsal { // a rehearsal has the limits of its parent
		out.MemoryBytes, out.SwapBytes = cmp.Or(out.MemoryBytes, fsm.MaxPreviewMemoryMiB<<20), 0
	}
}

// setVolumeHistory tells a container what has become of its replica's data.
func (r *Runner) setVolumeHistory(out *Spec, s appspec.Spec, replica int) {
	const prefix = "ORCH_VOLUME_HISTORY="
	if r.cfg.HasData == nil {
		return
	}
	if history := r.views.View().VolumeHistory(s, replica, r.cfg.HasData); history != "" {
		out.Env = append(slices.DeleteFunc(out.Env, func(v string) bool { return strings.HasPrefix(v, prefix) }), prefix+history)
	}
}

// mountNotAllowedError is a host path that containers on this node may not mount.
type mountNotAllowedError string

func (e mountNotAllowedError) Error() string {
	return fmt.Sprintf("mounting %s is not allowed on that node: start orchd with --allow-mount %s, or choose other nodes",
		string(e), string(e))
}

// containerEnv returns the spec's variables, followed by those that identify the container. In the
// spec's values, ${ORCH_PROXY} expands to the address of the node's proxy, through which a
// container reaches every service in the cluster.
func containerEnv(row fsm.Container, specEnv map[string]string, proxy string) []string {
	identity := []string{
		"ORCH_GENERATION=" + fmt.Sprint(row.Generation),
		"ORCH_NODE=" + row.Node,
		"ORCH_NUMBER=" + fmt.Sprint(row.Number),
		"ORCH_PROXY=" + proxy,
		"ORCH_SERVICE=" + row.Service,
	}
	var env []string
	for k, v := range specEnv {
		reserved := slices.ContainsFunc(identity, func(s string) bool { return strings.HasPrefix(s, k+"=") })
		if !reserved {
			env = append(env, k+"="+strings.ReplaceAll(v, "${ORCH_PROXY}", proxy))
		}
	}
	slices.Sort(env)
	return append(env, identity...)
}

package compose

import (
	"cmp"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/types"
	"gopkg.in/yaml.v3"

	"orch/agent/specfile"
	"orch/fsm"
)

// Default container limits. Compose sets none, and typical Compose workloads need more than orch's
// own defaults. There is no default for cpus, because the value must fit every node.
const (
	defaultMemoryMiB = 1024
	defaultPids      = 1024
)

// minStartTimeout is the least time that a container gets to become healthy. A database initializes
// its files on the first start.
const minStartTimeout = time.Minute

// convertService converts one service and describes how it is exposed. If the service has errors,
// ok is false.
func (cr *converter) convertService(s types.ServiceConfig) (spec fsm.Spec, exposure string, ok bool) {
	before := len(cr.errs)
	at := func(keys ...string) int { return cr.lines.lineOf(append([]string{"services", s.Name}, keys...)...) }
	extension := cr.readExtension(s)
	d := newSpecDraft(at())
	d.set(at(), s.Name, "name")
	cr.checkUnsupportedKeys(s)
	cr.convertImage(s, d)
	cr.convertRuntime(s, d, at)
	cr.convertEnvironment(s, d)
	cr.convertHealthCheck(s, d)
	cr.convertMounts(s, d)
	cr.convertScaleAndLimits(s, d)
	exposure = cr.convertNetworking(s, extension, d)
	d.applyExtension(extension)
	if len(cr.errs) > before {
		return spec, "", false
	}
	spec, fileErr := specfile.ParseDocument(cr.file, d.root)
	for _, f := range fileErr {
		f.Text = "services." + s.Name + ": " + f.Text
		cr.errs = append(cr.errs, f)
	}
	spec.Source.Compose = true
	cr.anonymousVolumes(s, spec, extension)
	return spec, s.Name + ": " + exposure, len(fileErr) == 0
}

// readExtension returns the service's x-orch mapping, with line numbers.
func (cr *converter) readExtension(s types.ServiceConfig) *yaml.Node {
	value, present := s.Extensions["x-orch"]
	var n yaml.Node
	if present && value != nil && (n.Encode(value) != nil || n.Kind != yaml.MappingNode) {
		cr.addError("expected a mapping of orch spec keys, such as {protocol: tcp}", "services", s.Name, "x-orch")
	}
	if n.Kind != yaml.MappingNode {
		return newSpecDraft(0).root
	}
	cr.assignLines(&n, "services", s.Name, "x-orch")
	return &n
}

// assignLines sets the line number of n and its children to their position in the file.
func (cr *converter) assignLines(n *yaml.Node, at ...string) {
	n.Line = cr.lines.lineOf(at...)
	for i, c := range n.Content {
		switch {
		case n.Kind == yaml.SequenceNode:
			cr.assignLines(c, append(slices.Clone(at), strconv.Itoa(i))...)
		case i%2 == 0:
			c.Line = cr.lines.lineOf(append(slices.Clone(at), c.Value)...)
		default:
			cr.assignLines(c, append(slices.Clone(at), n.Content[i-1].Value)...)
		}
	}
}

func (cr *converter) convertImage(s types.ServiceConfig, d specDraft) {
	switch {
	case s.Image == "" && s.Build != nil:
		cr.addError("the built image needs a name: add image: "+s.Name+":1, then run 'docker compose build && orchctl push "+s.Name+":1'",
			"services", s.Name, "build")
	case s.Build != nil:
		cr.addNote("orch does not build images: run 'docker compose build && orchctl push "+s.Image+"'", "services", s.Name, "build")
	}
	if s.Image != "" {
		d.set(cr.lines.lineOf("services", s.Name, "image"), s.Image, "image")
	}
	switch policy, _, _ := s.GetPullPolicy(); policy {
	case types.PullPolicyAlways, types.PullPolicyNever:
		d.set(cr.lines.lineOf("services", s.Name, "pull_policy"), policy, "pull")
	case types.PullPolicyRefresh:
		cr.addNote("the registry is only checked by 'orchctl apply'", "services", s.Name, "pull_policy")
	}
}

// convertRuntime converts the settings of the container's process. As with Compose, the root file
// system is writable and Docker's default capabilities apply, unless the file says otherwise.
func (cr *converter) convertRuntime(s types.ServiceConfig, d specDraft, at func(...string) int) {
	for key, args := range map[string][]string{"entrypoint": s.Entrypoint, "command": s.Command} {
		if args == nil {
			continue
		}
		if len(args) == 0 {
			cr.addNote("an empty value does not clear the image's default", "services", s.Name, key)
			continue
		}
		d.set(at(key), args, key)
	}
	if s.WorkingDir != "" {
		d.set(at("working_dir"), containerPath(s.WorkingDir), "working_dir")
	}
	cr.convertContainerOptions(s, d, at)
	if s.StopSignal != "" {
		signal := strings.ToUpper(s.StopSignal)
		if _, err := strconv.Atoi(signal); err != nil && !strings.HasPrefix(signal, "SIG") {
			signal = "SIG" + signal
		}
		d.set(at("stop_signal"), signal, "stop_signal")
	}
	if s.StopGracePeriod != nil && *s.StopGracePeriod != 0 {
		d.set(at("stop_grace_period"), s.StopGracePeriod.String(), "grace")
	}
	d.set(at("read_only"), s.ReadOnly, "read_only")
	d.set(at("cap_drop"), effectiveCapabilities(s), "capabilities")
	if len(s.Labels) > 0 {
		d.set(at("labels"), map[string]string(s.Labels), "labels")
	}
}

// effectiveCapabilities returns Docker's default capabilities, minus cap_drop, plus cap_add.
func effectiveCapabilities(s types.ServiceConfig) []string {
	caps := []string{"default"}
	for _, c := range s.CapDrop {
		switch c = fsm.NormalCapability(c); {
		case c == "ALL":
			caps = nil
		case slices.Contains(caps, "default"):
			caps = slices.Clone(fsm.DefaultCapabilities)
			fallthrough
		default:
			caps = slices.DeleteFunc(caps, func(k string) bool { return k == c })
		}
	}
	for _, c := range s.CapAdd {
		c = fsm.NormalCapability(c)
		granted := slices.Contains(caps, c) || slices.Contains(caps, "default") && slices.Contains(fsm.DefaultCapabilities, c)
		if !granted {
			caps = append(caps, c)
		}
	}
	return caps
}

// secretNameRE and secretValueRE match variables that should not be stored unencrypted in the Raft log
// and snapshots.
var (
	secretNameRE  = regexp.MustCompile(`(?i)passw|secret|token|credential|(api|private|access|encryption|signing)_?key`)
	secretValueRE = regexp.MustCompile(`://[^/\s:@]*:[^/\s@]+@`)
)

func (cr *converter) convertEnvironment(s types.ServiceConfig, d specDraft) {
	for _, name := range slices.Sorted(maps.Keys(s.Environment)) {
		value, line := s.Environment[name], cr.lines.lineOf("services", s.Name, "environment", name)
		if value == nil {
			cr.addNote("ignored: it is not set in orchctl's environment", "services", s.Name, "environment", name)
			continue
		}
		key := "env"
		if secretNameRE.MatchString(name) && !strings.HasSuffix(name, "_FILE") || secretValueRE.MatchString(*value) {
			key = "secret_env"
		}
		d.setNew(line, *value, key, name)
	}
}

// convertScaleAndLimits converts the number of replicas, the resource limits and the rolling
// update's parallelism.
func (cr *converter) convertScaleAndLimits(s types.ServiceConfig, d specDraft) {
	deploy := types.DeployConfig{}
	if s.Deploy != nil {
		deploy = *s.Deploy
	}
	limits := types.Resource{}
	if deploy.Resources.Limits != nil {
		limits = *deploy.Resources.Limits
	}
	line := func(keys ...string) int { return cr.lines.lineOf(append([]string{"services", s.Name}, keys...)...) }
	replicas := line("deploy", "replicas")
	d.set(replicas, s.GetScale(), "scale", "min")
	d.set(replicas, s.GetScale(), "scale", "max")
	memory := cmp.Or(max(0, int64(limits.MemoryBytes)), max(0, int64(s.MemLimit)), defaultMemoryMiB<<20)
	d.set(line("deploy", "resources", "limits"), (memory+1<<20-1)>>20, "resources", "memory_mib")
	d.set(line("deploy", "resources", "limits"), cmp.Or(max(0, limits.Pids), max(0, s.PidsLimit), defaultPids), "resources", "pids")
	if cpus := cmp.Or(limits.NanoCPUs.Value(), s.CPUS); cpus > 0 {
		d.set(line("deploy", "resources", "limits"), math.Round(float64(cpus)*1000)/1000, "resources", "cpus")
	}
	if u := deploy.UpdateConfig; u != nil && u.Parallelism != nil && *u.Parallelism > 0 {
		d.set(line("deploy", "update_config", "parallelism"), *u.Parallelism, "rollout", "parallel")
	}
}

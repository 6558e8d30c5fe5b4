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

	"orch/agent/api"
	"orch/fsm"
)

// Limits of a container for which the file names none. Compose has none by itself, and what
// people run in it needs more than our own defaults; cpus has to be what any node has.
const (
	defaultMemoryMiB = 1024
	defaultPids      = 1024
)

// minStartTimeout is how long a container may take to be healthy first: a database makes its files then.
const minStartTimeout = time.Minute

// convertService makes one service, and says how it is reached. Not ok is one that has a fault.
func (r *converter) convertService(s types.ServiceConfig) (spec fsm.Spec, exposure string, ok bool) {
	before := len(r.errs)
	at := func(keys ...string) int { return r.lines.lineOf(append([]string{"services", s.Name}, keys...)...) }
	own := r.readExtension(s)
	d := newSpecDraft(at())
	d.set(at(), s.Name, "name")
	r.checkUnsupportedKeys(s)
	r.convertImage(s, d)
	r.convertRuntime(s, d, at)
	r.convertEnvironment(s, d)
	r.convertHealthCheck(s, d)
	r.convertMounts(s, d)
	r.convertScaleAndLimits(s, d)
	exposure = r.convertNetworking(s, own, d)
	d.applyExtension(own)
	if len(r.errs) > before {
		return spec, "", false
	}
	spec, faults := api.ParseSpec(r.file, d.root)
	for _, f := range faults {
		f.Text = "services." + s.Name + ": " + f.Text
		r.errs = append(r.errs, f)
	}
	spec.Source.Compose = true
	r.anonymousVolumes(s, spec, own)
	return spec, s.Name + ": " + exposure, len(faults) == 0
}

// readExtension is what x-orch of a service says, with its lines.
func (r *converter) readExtension(s types.ServiceConfig) *yaml.Node {
	value, there := s.Extensions["x-orch"]
	var n yaml.Node
	if there && value != nil && (n.Encode(value) != nil || n.Kind != yaml.MappingNode) {
		r.addError("write keys of our own specs below it, as {protocol: tcp}", "services", s.Name, "x-orch")
	}
	if n.Kind != yaml.MappingNode {
		return newSpecDraft(0).root
	}
	r.assignLines(&n, "services", s.Name, "x-orch")
	return &n
}

// assignLines gives each part of a value the line that it has in the file.
func (r *converter) assignLines(n *yaml.Node, at ...string) {
	n.Line = r.lines.lineOf(at...)
	for i, c := range n.Content {
		switch {
		case n.Kind == yaml.SequenceNode:
			r.assignLines(c, append(slices.Clone(at), strconv.Itoa(i))...)
		case i%2 == 0:
			c.Line = r.lines.lineOf(append(slices.Clone(at), c.Value)...)
		default:
			r.assignLines(c, append(slices.Clone(at), n.Content[i-1].Value)...)
		}
	}
}

func (r *converter) convertImage(s types.ServiceConfig, d specDraft) {
	switch {
	case s.Image == "" && s.Build != nil:
		r.addError("give what it makes a name, with image: "+s.Name+":1 beside it, then 'docker compose build && orchctl push "+s.Name+":1'", "services", s.Name, "build")
	case s.Build != nil:
		r.addNote("building is yours: 'docker compose build && orchctl push "+s.Image+"'", "services", s.Name, "build")
	}
	if s.Image != "" {
		d.set(r.lines.lineOf("services", s.Name, "image"), s.Image, "image")
	}
	switch policy, _, _ := s.GetPullPolicy(); policy {
	case types.PullPolicyAlways, types.PullPolicyNever:
		d.set(r.lines.lineOf("services", s.Name, "pull_policy"), policy, "pull")
	case types.PullPolicyRefresh:
		r.addNote("a registry is asked at each 'orchctl apply', and not between", "services", s.Name, "pull_policy")
	}
}

// convertRuntime is what a container finds around it. It may write to its image and has Docker's own
// capabilities, as with Compose, unless the file says otherwise.
func (r *converter) convertRuntime(s types.ServiceConfig, d specDraft, at func(...string) int) {
	for key, args := range map[string][]string{"entrypoint": s.Entrypoint, "command": s.Command} {
		if args == nil {
			continue
		}
		if len(args) == 0 {
			r.addNote("an empty one does not clear the image's", "services", s.Name, key)
			continue
		}
		d.set(at(key), args, key)
	}
	if s.WorkingDir != "" {
		d.set(at("working_dir"), containerPath(s.WorkingDir), "working_dir")
	}
	r.convertContainerOptions(s, d, at)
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

// effectiveCapabilities are Docker's own, without those that cap_drop names and with those of cap_add.
func effectiveCapabilities(s types.ServiceConfig) []string {
	keeps := []string{"default"}
	for _, c := range s.CapDrop {
		switch c = fsm.NormalCapability(c); {
		case c == "ALL":
			keeps = nil
		case slices.Contains(keeps, "default"):
			keeps = slices.Clone(fsm.DefaultCapabilities)
			fallthrough
		default:
			keeps = slices.DeleteFunc(keeps, func(k string) bool { return k == c })
		}
	}
	for _, c := range s.CapAdd {
		c = fsm.NormalCapability(c)
		here := slices.Contains(keeps, c) || slices.Contains(keeps, "default") && slices.Contains(fsm.DefaultCapabilities, c)
		if !here {
			keeps = append(keeps, c)
		}
	}
	return keeps
}

// secretName and secretValue are of variables that the log and snapshots should not have open.
var (
	secretName  = regexp.MustCompile(`(?i)passw|secret|token|credential|(api|private|access|encryption|signing)_?key`)
	secretValue = regexp.MustCompile(`://[^/\s:@]*:[^/\s@]+@`)
)

func (r *converter) convertEnvironment(s types.ServiceConfig, d specDraft) {
	for _, name := range slices.Sorted(maps.Keys(s.Environment)) {
		value, line := s.Environment[name], r.lines.lineOf("services", s.Name, "environment", name)
		if value == nil {
			r.addNote("it has no value where orchctl runs, and is left out", "services", s.Name, "environment", name)
			continue
		}
		key := "env"
		if secretName.MatchString(name) && !strings.HasSuffix(name, "_FILE") || secretValue.MatchString(*value) {
			key = "secret_env"
		}
		d.setNew(line, *value, key, name)
	}
}

// convertScaleAndLimits is how many containers there are, and what each may take.
func (r *converter) convertScaleAndLimits(s types.ServiceConfig, d specDraft) {
	deploy := types.DeployConfig{}
	if s.Deploy != nil {
		deploy = *s.Deploy
	}
	limits := types.Resource{}
	if deploy.Resources.Limits != nil {
		limits = *deploy.Resources.Limits
	}
	line := func(keys ...string) int { return r.lines.lineOf(append([]string{"services", s.Name}, keys...)...) }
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

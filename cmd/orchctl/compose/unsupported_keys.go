package compose

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// supportedKeys are the keys of a service that other files of this package read, or that mean nothing on
// a cluster.
var supportedKeys = strings.Fields(`name profiles deploy restart scale attach container_name extends links networks
	cap_add cap_drop command configs cpus entrypoint environment env_file image labels label_file mem_limit pids_limit pull_policy
	read_only secrets stop_grace_period stop_signal tmpfs user volumes working_dir build depends_on expose healthcheck ports
	hostname init shm_size ulimits`)

// Reasons that several keys share.
const (
	noLimit          = "not kept: a container is limited in memory, processors and processes"
	noDNS            = "not kept: containers ask the names of the cluster, then the DNS of their node"
	noCustomIdentity = "not kept: each container has one of its own"
	noLogs           = "not kept: 'orchctl logs' has what containers print, 30 MB of each"
	noPrivileges     = "no container gets more than a Docker Engine gives by itself"
	noShare          = "containers of a cluster share nothing but volumes: they may be on different nodes"
	noHook           = "nothing is run beside the program of a container: have its entrypoint do it"
	noDevice         = "a cluster has no devices to give"
	noDriver         = "a volume is a directory on a node's own disk, and has no driver"
	// overrideAdvice is where a line can stay that is for the machine of a developer.
	overrideAdvice = "take it out, or move it to compose.override.yaml, which only 'docker compose' reads"
)

// ignoredKeys are keys without which a service works.
var ignoredKeys = map[string]string{
	"annotations": "not kept: containers have labels", "develop": "for 'docker compose watch' alone",
	"blkio_config": noLimit, "cgroup_parent": noLimit, "cgroup": noLimit, "cpu_count": noLimit, "cpu_percent": noLimit, "cpu_period": noLimit, "cpu_quota": noLimit,
	"cpu_rt_period": noLimit, "cpu_rt_runtime": noLimit, "cpuset": noLimit, "cpu_shares": noLimit, "mem_reservation": noLimit, "memswap_limit": noLimit,
	"mem_swappiness": noLimit, "oom_kill_disable": noLimit, "oom_score_adj": noLimit, "storage_opt": noLimit,
	"dns": noDNS, "dns_opt": noDNS, "dns_search": noDNS, "domainname": noCustomIdentity, "mac_address": noCustomIdentity, "uts": noCustomIdentity,
	"extra_hosts": "not kept: the container does not know these names", "external_links": "not kept: the container does not know these names",
	"group_add": "not kept: user: UID:GID gives it one group",
	"isolation": "for Windows alone", "log_driver": noLogs, "log_opt": noLogs, "logging": noLogs,
	"platform": "not kept: a node runs images for its own processor", "pull_refresh_after": "a registry is asked at each 'orchctl apply', and not between",
	"security_opt": "not kept: every container has no-new-privileges and the engine's own profile",
	"stdin_open":   "not kept: there is no terminal", "tty": "not kept: there is no terminal", "sysctls": "not kept: the engine's own hold",
	"umask": "not kept: the image's own holds", "userns_mode": "not kept: the engine's own holds",
}

// rejectedKeys are keys without which it would not.
var rejectedKeys = map[string]string{
	"credential_spec": "for Windows alone", "device_cgroup_rules": noDevice, "devices": noDevice, "gpus": noDevice, "dockerfile": "write build: and image: instead",
	"ipc": noShare, "net": noShare, "network_mode": noShare, "pid": noShare, "volumes_from": noShare + "; name the same volume in both services",
	"models": "a cluster has no models to give: run one as a service", "provider": "only containers run here: name an image",
	"post_start": noHook, "pre_start": noHook, "pre_stop": noHook, "privileged": noPrivileges, "use_api_socket": noPrivileges,
	"runtime": "nodes have the engine's own runtime", "volume_driver": noDriver,
}

// defaultValues are values that ask for what is so anyway.
var defaultValues = map[string][]string{
	"network_mode": {"bridge", "default"}, "ipc": {"private", "shareable"}, "runtime": {"runc"}, "cgroup": {"private"}, "isolation": {"default"},
}

// checkUnsupportedKeys says what of a service can not be kept.
func (r *converter) checkUnsupportedKeys(s types.ServiceConfig) {
	v := reflect.ValueOf(s)
	for _, f := range reflect.VisibleFields(v.Type()) {
		key, _, _ := strings.Cut(f.Tag.Get("yaml"), ",")
		value := v.FieldByIndex(f.Index)
		if f.Anonymous || value.IsZero() || slices.Contains(defaultValues[key], fmt.Sprint(value)) {
			continue
		}
		if text, ok := ignoredKeys[key]; ok {
			r.addNote(text, "services", s.Name, key)
		}
		if text, ok := rejectedKeys[key]; ok {
			r.addError(text+"; "+overrideAdvice, "services", s.Name, key)
		}
	}
	r.checkAliases(s)
	r.checkDeploy(s)
	r.checkLifecycle(s)
}

// checkAliases: a service has one name, its own.
func (r *converter) checkAliases(s types.ServiceConfig) {
	const text = "other containers find it as %s, and not as %s"
	if s.ContainerName != "" && s.ContainerName != s.Name {
		r.addNote(fmt.Sprintf(text, s.Name, s.ContainerName), "services", s.Name, "container_name")
	}
	for _, l := range s.Links {
		if service, alias, _ := strings.Cut(l, ":"); alias != "" && alias != service {
			r.addNote(fmt.Sprintf("it finds %s by that name, and not as %s", service, alias), "services", s.Name, "links")
		}
	}
	for _, network := range slices.Sorted(maps.Keys(s.Networks)) {
		n := s.Networks[network]
		if n == nil {
			continue
		}
		for _, alias := range n.Aliases {
			if alias != s.Name {
				r.addNote(fmt.Sprintf(text, s.Name, alias), "services", s.Name, "networks", network, "aliases")
			}
		}
		if n.Ipv4Address != "" || n.Ipv6Address != "" {
			r.addNote("it has no address that stays: others find it by its name", "services", s.Name, "networks", network)
		}
	}
}

// checkDeploy goes over what swarms know beside replicas and limits.
func (r *converter) checkDeploy(s types.ServiceConfig) {
	if s.Deploy == nil {
		return
	}
	d, at := *s.Deploy, []string{"services", s.Name, "deploy"}
	noteIf := func(is bool, key, text string) {
		if is {
			r.addNote(text, append(slices.Clone(at), key)...)
		}
	}
	if strings.HasSuffix(d.Mode, "-job") {
		r.addError("the cluster runs services that stay, and starts again what ends", append(at, "mode")...)
	}
	noteIf(d.Mode == "global", "mode", "not kept: replicas says how many containers there are, and they are spread over the nodes")
	noteIf(d.EndpointMode != "", "endpoint_mode", "not kept: the proxy of each node shares the requests out")
	noteIf(len(d.Labels) > 0, "labels", "not kept: containers have those of labels: beside deploy:")
	noteIf(len(d.Placement.Constraints)+len(d.Placement.Preferences) > 0 || d.Placement.MaxReplicas > 0, "placement", "not kept: containers are spread over all nodes")
	noteIf(d.RollbackConfig != nil, "rollback_config", "not kept: a version that does not become healthy goes back by itself")
	if u := d.UpdateConfig; u != nil {
		noteIf(u.Delay != 0 || u.FailureAction != "" || u.Monitor != 0 || u.MaxFailureRatio != 0 || u.Order != "", "update_config",
			"only parallelism is kept: a new container is healthy before an old one goes, unless a volume allows only one writer, and what does not become healthy goes back")
	}
	if p := d.RestartPolicy; p != nil {
		noteIf(p.Condition == "none" || p.MaxAttempts != nil, "restart_policy", "not kept: a container that ends is started again, after pauses that grow")
	}
	if given := d.Resources.Reservations; given != nil {
		noteIf(true, "resources", "reservations are not kept: limits are")
		if len(given.Devices)+len(given.GenericResources) > 0 {
			r.addError(noDevice, append(at, "resources", "reservations")...)
		}
	}
}

// checkLifecycle: services are applied in their order, and what ends is started again.
func (r *converter) checkLifecycle(s types.ServiceConfig) {
	if s.Restart == types.RestartPolicyNo {
		r.addNote("not kept: a container that ends is started again", "services", s.Name, "restart")
	}
	for _, other := range slices.Sorted(maps.Keys(s.DependsOn)) {
		if s.DependsOn[other].Condition == types.ServiceConditionCompletedSuccessfully {
			r.addError(fmt.Sprintf("%s waits for the end of %s, and the cluster runs services that stay. Run that by itself before ('docker compose run %s'), and move both to compose.override.yaml, which only 'docker compose' reads", s.Name, other, other),
				"services", s.Name, "depends_on", other)
			continue
		}
		r.addNoteOnce("services are applied in this order, and none waits until another is ready: one that ends for that is started again", "services", s.Name, "depends_on")
	}
}

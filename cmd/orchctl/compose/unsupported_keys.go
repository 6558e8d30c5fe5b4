package compose

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// supportedKeys are the service keys that this package converts, or that have no meaning in a
// cluster.
var supportedKeys = strings.Fields(`name profiles deploy restart scale attach container_name extends links external_links networks
	cap_add cap_drop command configs cpus entrypoint environment env_file image labels label_file mem_limit pids_limit pull_policy
	read_only secrets stop_grace_period stop_signal tmpfs user volumes working_dir build depends_on expose healthcheck ports
	hostname init shm_size ulimits extra_hosts dns_search group_add tty stdin_open sysctls security_opt memswap_limit cpu_quota cpu_period
	platform logging log_driver log_opt develop pull_refresh_after`)

// Reasons that several keys share.
const (
	noLimit          = "ignored: only memory, swap, CPU and process limits are supported"
	noDNS            = "ignored: containers use the cluster's service discovery, then their node's DNS; for single names, use extra_hosts"
	noCustomIdentity = "ignored: each container gets its own"
	noPrivileges     = "more privileges than Docker's defaults would give root on the node to everyone who can deploy; " + overrideAdvice
	noSharing        = "containers cannot share namespaces: the node's would give root on it to everyone who can deploy, and another container may run on another node"
	noNetworkMode    = noSharing + "; publish ports with ports:, and reach other services by name"
	noHook           = "lifecycle hooks are not supported: run the command from the entrypoint"
	noDevice         = "devices are not supported, because they would give root on the node to everyone who can deploy; " + overrideAdvice
	noDriver         = "volume drivers are not supported, because a volume is a directory on a node's disk"
	// overrideAdvice tells the user where to keep settings that are only for local development.
	overrideAdvice = "remove it if the service works without it, or move it to a file that only 'docker compose -f' is given"
)

// ignoredKeys are unsupported keys that a service can work without.
var ignoredKeys = map[string]string{
	"annotations":  "ignored: use labels instead",
	"blkio_config": noLimit, "cgroup_parent": noLimit, "cgroup": noLimit, "cpu_count": noLimit, "cpu_percent": noLimit,
	"cpu_rt_period": noLimit, "cpu_rt_runtime": noLimit, "cpuset": noLimit, "cpu_shares": noLimit, "mem_reservation": noLimit,
	"mem_swappiness": noLimit, "oom_kill_disable": noLimit, "oom_score_adj": noLimit, "storage_opt": noLimit,
	"dns": noDNS, "dns_opt": noDNS, "mac_address": noCustomIdentity, "uts": noCustomIdentity,
	"domainname": "ignored: put the full name in hostname",
	"isolation":  "only applies to Windows",
	"umask":      "ignored: the image's default applies", "userns_mode": "ignored: the engine's default applies",
}

// rejectedKeys are unsupported keys that a service cannot work without.
var rejectedKeys = map[string]string{
	"credential_spec": "only applies to Windows: remove it", "device_cgroup_rules": noDevice, "devices": noDevice, "gpus": noDevice,
	"dockerfile": "use build: instead",
	"ipc":        noSharing + "; for more shared memory, set shm_size", "net": noNetworkMode, "network_mode": noNetworkMode, "pid": noSharing + "; " + overrideAdvice,
	"volumes_from": "another container's mounts cannot be inherited: mount the same volume in both services",
	"models":       "models are not supported: run the model as a service", "provider": "providers are not supported: specify an image",
	"post_start": noHook, "pre_start": noHook, "pre_stop": noHook, "privileged": noPrivileges, "use_api_socket": noPrivileges,
	"runtime": "only the engine's default runtime is supported; " + overrideAdvice, "volume_driver": noDriver,
}

// defaultValues are the values of unsupported keys that match what orch does anyway.
var defaultValues = map[string][]string{
	"network_mode": {"bridge", "default"}, "ipc": {"private", "shareable"}, "runtime": {"runc"}, "cgroup": {"private"},
	"isolation": {"default"},
}

// checkUnsupportedKeys reports the settings of a service that cannot be converted.
func (cr *converter) checkUnsupportedKeys(s types.ServiceConfig) {
	v := reflect.ValueOf(s)
	for _, f := range reflect.VisibleFields(v.Type()) {
		key, _, _ := strings.Cut(f.Tag.Get("yaml"), ",")
		value := v.FieldByIndex(f.Index)
		if f.Anonymous || value.IsZero() || slices.Contains(defaultValues[key], fmt.Sprint(value)) {
			continue
		}

		if text, ok := ignoredKeys[key]; ok {
			cr.addNote(text, "services", s.Name, key)
		}
		if text, ok := rejectedKeys[key]; ok {
			cr.addError(text, "services", s.Name, key)
		}
	}

	if s.Logging != nil && !slices.Contains([]string{"", "json-file", "local"}, s.Logging.Driver) {
		cr.explain("ignored: 'orchctl logs' shows container output, up to 30 MB per container", "services", s.Name, "logging")
	}

	// A Linux platform needs no note: each node runs the image for its own architecture.
	if system, _, _ := strings.Cut(s.Platform, "/"); system == "windows" || system == "wasi" {
		cr.addError("the nodes run only Linux containers, not "+s.Platform+": use a Linux image", "services", s.Name, "platform")
	}

	cr.checkDeploy(s)
}

// checkDeploy reports the Swarm settings under deploy, other than replicas and limits.
func (cr *converter) checkDeploy(s types.ServiceConfig) {
	if s.Deploy == nil {
		return
	}

	d, at := *s.Deploy, []string{"services", s.Name, "deploy"}
	noteIf := func(condition bool, key, text string) {
		if condition {
			cr.addNote(text, append(slices.Clone(at), key)...)
		}
	}
	noteIf(d.Mode == "global", "mode", "one container runs, as with 'docker compose up'; for one on each node, set replicas to the number of nodes")
	noteIf(d.EndpointMode != "", "endpoint_mode", "ignored: each node's proxy balances the requests")
	noteIf(len(d.Labels) > 0, "labels", "ignored: containers get the service's labels:, not those under deploy:")

	// Every node is both a manager and a worker, so it meets any constraint on its role.
	constrained := slices.ContainsFunc(d.Placement.Constraints, func(c string) bool { return !strings.HasPrefix(c, "node.role") })
	noteIf(constrained || len(d.Placement.Preferences) > 0 || d.Placement.MaxReplicas > 0, "placement",
		"ignored: containers are spread across all nodes; to choose nodes by label, set x-orch: {nodes: {KEY: VALUE}}")
	noteIf(d.RollbackConfig != nil, "rollback_config", "ignored: a revision that does not become healthy is rolled back automatically")

	if u := d.UpdateConfig; u != nil {
		noteIf(u.Delay != 0 || u.FailureAction != "" || u.Monitor != 0 || u.MaxFailureRatio != 0, "update_config",
			"only parallelism and order are supported: an unhealthy revision is rolled back")
	}

	if reservations := d.Resources.Reservations; reservations != nil {
		noteIf(true, "resources", "reservations are ignored: only limits are supported")
		if len(reservations.Devices)+len(reservations.GenericResources) > 0 {
			cr.addError(noDevice, append(at, "resources", "reservations")...)
		}
	}
}

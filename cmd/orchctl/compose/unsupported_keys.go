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
	hostname init shm_size ulimits`)

// Reasons that several keys share.
const (
	noLimit          = "ignored: only memory, CPU and process limits are supported"
	noDNS            = "ignored: containers use the cluster's service discovery, then their node's DNS"
	noCustomIdentity = "ignored: each container gets its own"
	noLogs           = "ignored: 'orchctl logs' shows container output, up to 30 MB per container"
	noPrivileges     = "containers cannot get more privileges than Docker's defaults"
	noSharing        = "containers can only share volumes, because they may run on different nodes"
	noHook           = "lifecycle hooks are not supported: run the command from the entrypoint"
	noDevice         = "devices are not supported"
	noDriver         = "volume drivers are not supported, because a volume is a directory on a node's disk"
	// overrideAdvice tells the user where to keep settings that are only for local development.
	overrideAdvice = "remove it, or move it to compose.override.yaml, which only 'docker compose' reads"
)

// ignoredKeys are unsupported keys that a service can work without.
var ignoredKeys = map[string]string{
	"annotations": "ignored: use labels instead", "develop": "only used by 'docker compose watch'",
	"blkio_config": noLimit, "cgroup_parent": noLimit, "cgroup": noLimit, "cpu_count": noLimit, "cpu_percent": noLimit,
	"cpu_period": noLimit, "cpu_quota": noLimit,
	"cpu_rt_period": noLimit, "cpu_rt_runtime": noLimit, "cpuset": noLimit, "cpu_shares": noLimit, "mem_reservation": noLimit,
	"memswap_limit":  noLimit,
	"mem_swappiness": noLimit, "oom_kill_disable": noLimit, "oom_score_adj": noLimit, "storage_opt": noLimit,
	"dns": noDNS, "dns_opt": noDNS, "dns_search": noDNS, "domainname": noCustomIdentity, "mac_address": noCustomIdentity,
	"uts":         noCustomIdentity,
	"extra_hosts": "ignored: the container cannot resolve these names",
	"group_add":   "ignored: set a single group with user: UID:GID",
	"isolation":   "only applies to Windows", "log_driver": noLogs, "log_opt": noLogs, "logging": noLogs,
	"platform":           "ignored: each node runs the image for its own architecture",
	"pull_refresh_after": "the registry is only checked by 'orchctl apply'",
	"security_opt":       "ignored: every container runs with no-new-privileges and the engine's default profile",
	"stdin_open":         "ignored: services have no terminal", "tty": "ignored: services have no terminal",
	"sysctls": "ignored: the engine's defaults apply",
	"umask":   "ignored: the image's default applies", "userns_mode": "ignored: the engine's default applies",
}

// rejectedKeys are unsupported keys that a service cannot work without.
var rejectedKeys = map[string]string{
	"credential_spec": "only applies to Windows", "device_cgroup_rules": noDevice, "devices": noDevice, "gpus": noDevice,
	"dockerfile": "use build: and image: instead",
	"ipc":        noSharing, "net": noSharing, "network_mode": noSharing, "pid": noSharing,
	"volumes_from": noSharing + "; mount the same volume in both services",
	"models":       "models are not supported: run the model as a service", "provider": "providers are not supported: specify an image",
	"post_start": noHook, "pre_start": noHook, "pre_stop": noHook, "privileged": noPrivileges, "use_api_socket": noPrivileges,
	"runtime": "only the engine's default runtime is supported", "volume_driver": noDriver,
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
			cr.addError(text+"; "+overrideAdvice, "services", s.Name, key)
		}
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
	noteIf(d.Mode == "global", "mode", "ignored: replicas sets the number of containers, which are spread across the nodes")
	noteIf(d.EndpointMode != "", "endpoint_mode", "ignored: each node's proxy balances the requests")
	noteIf(len(d.Labels) > 0, "labels", "ignored: containers get the service's labels:, not those under deploy:")
	noteIf(len(d.Placement.Constraints)+len(d.Placement.Preferences) > 0 || d.Placement.MaxReplicas > 0, "placement",
		"ignored: containers are spread across all nodes")
	noteIf(d.RollbackConfig != nil, "rollback_config", "ignored: a revision that does not become healthy is rolled back automatically")
	if u := d.UpdateConfig; u != nil {
		noteIf(u.Delay != 0 || u.FailureAction != "" || u.Monitor != 0 || u.MaxFailureRatio != 0 || u.Order != "", "update_config",
			"only parallelism is supported: a new container is healthy before an old one stops, unless a volume allows only one writer, and an unhealthy revision is rolled back")
	}
	if reservations := d.Resources.Reservations; reservations != nil {
		noteIf(true, "resources", "reservations are ignored: only limits are supported")
		if len(reservations.Devices)+len(reservations.GenericResources) > 0 {
			cr.addError(noDevice, append(at, "resources", "reservations")...)
		}
	}
}

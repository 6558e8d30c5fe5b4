package service

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/fsm/appspec"
)

// otherKeys is the entry of Service.Config with the names of the keys whose values are not shown.
const otherKeys = "other_keys"

// shownKeys are those whose values the description has. Any other key is only named, because it may hold a secret.
var shownKeys = []string{
	"name", "project", "image", "hosts", "routes", "scale.min", "scale.max", "defaults_level",
	"env", "secret_env", "env_set", "jobs", "depends_on", "nodes", "entrypoint", "command", "before",
	"health.type", "health.path", "health.command", "volumes", "mounts", "resources.memory_mib", "resources.cpus",
	"max_in_flight", "alert", "rollout.max_errors", "rollout.order",
	"allow", "deny", "basic_auth", "rate_limit", "private", "shared_with",
}

// describedConfig returns the settings that people look for first, by their keys in a spec. Under otherKeys, it names
// every further key that does not have its default.
func describedConfig(s appspec.Spec) map[string][]string {
	others := otherKeysOf(s)
	s.Env, s.SecretEnv = maps.Clone(s.Env), maps.Clone(s.SecretEnv)
	for name := range s.EnvSet { // the file's value is not in force
		delete(s.Env, name)
		delete(s.SecretEnv, name)
	}

	config := map[string][]string{"secret_env": slices.Sorted(maps.Keys(s.SecretEnv)),
		"env_set": slices.Sorted(maps.Keys(s.EnvSet)), "jobs": slices.Sorted(maps.Keys(s.Jobs))}
	add := func(key, value string) {
		if value != "" {
			config[key] = append(config[key], value)
		}
	}

	for key, pairs := range map[string]map[string]string{"env": s.Env, "depends_on": s.DependsOn, "nodes": s.Nodes} {
		for _, name := range slices.Sorted(maps.Keys(pairs)) {
			add(key, name+"="+pairs[name])
		}
	}

	for i, value := range config["env"] {
		config["env"][i] = cli.HideCredentials(value)
	}

	add("command", cli.HideCredentialsInCommand(slices.Concat(s.Entrypoint, s.Command)))
	add("before", cli.HideCredentialsInCommand(s.Before))

	check, remark := s.Health.Command, ""
	if s.HealthType() == appspec.HealthHTTP {
		check = []string{s.Health.Path}
	}
	if s.HealthType() == appspec.HealthHTTP && s.UsesDefaultHealthCheck() {
		remark = " (404 passes too, unless it has served this path)"
	}
	add("health", cli.HideCredentialsInCommand(append([]string{s.HealthType()}, check...))+remark)

	for _, v := range s.Volumes {
		add("volumes", v.Name+":"+v.Target)
		if v.Backup != nil {
			add("backup", v.Name)
		}
	}

	for _, m := range s.Mounts {
		add("mounts", m.Source+":"+m.Target)
	}

	if s.Resources.MemoryMiB > 0 {
		add("resources", fmt.Sprintf("memory_mib=%d", s.Resources.MemoryMiB))
	}
	if s.Resources.CPUs > 0 {
		add("resources", fmt.Sprintf("cpus=%g", s.Resources.CPUs))
	}

	if s.MaxInFlight > 0 {
		add("max_in_flight", fmt.Sprint(s.MaxInFlight))
	}

	alerts := map[string]string{"errors": string(s.Alert.Errors), "memory": string(s.Alert.Memory), "p95": s.Alert.P95}
	for _, name := range slices.Sorted(maps.Keys(alerts)) {
		if alerts[name] != "" {
			add("alert", name+"="+alerts[name])
		}
	}

	add("rollout.max_errors", string(s.Rollout.MaxErrors))
	add("rollout.order", s.Rollout.Order)
	maps.Copy(config, accessRules(s))
	config[otherKeys] = others

	maps.DeleteFunc(config, func(_ string, values []string) bool { return len(values) == 0 })
	return config
}

// accessRules returns who may reach a service. Of basic_auth, it has only the names of the users.
func accessRules(s appspec.Spec) map[string][]string {
	rules := map[string][]string{
		"allow":          s.Allow,
		"deny.addresses": s.Deny.Addresses,
		"deny.agents":    s.Deny.Agents,
		"basic_auth":     slices.Sorted(maps.Keys(s.BasicAuth)),
		"shared_with":    s.SharedWith,
	}

	if limit := s.RateLimit; limit != nil {
		rules["rate_limit"] = []string{fmt.Sprintf("%d requests per %s", limit.Requests, appspec.FormatDuration(limit.Period()))}
	}
	if s.Private {
		rules["private"] = []string{"true"}
	}

	return rules
}

// otherKeysOf returns the keys that differ from their defaults and are not in shownKeys, sorted.
func otherKeysOf(s appspec.Spec) (keys []string) {
	// Some defaults follow from keys that are shown.
	defaults := appspec.Spec{Private: s.Private, Volumes: s.Volumes, Health: appspec.Health{Command: s.Health.Command}}
	for _, change := range api.Diff(defaults.WithDefaults(), s) {
		key, _, _ := strings.Cut(change.Key, ".")
		isShownInPart := slices.ContainsFunc(shownKeys, func(shown string) bool { return strings.HasPrefix(shown, key+".") })
		if isShownInPart {
			parts := strings.SplitN(change.Key, ".", 3)
			key = strings.Join(parts[:min(2, len(parts))], ".")
		}

		if change.To != "" && !slices.Contains(shownKeys, key) {
			keys = append(keys, key)
		}
	}

	slices.Sort(keys)
	return slices.Compact(keys)
}

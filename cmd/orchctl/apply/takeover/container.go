package takeover

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Both versions of Compose set these labels, although they name containers differently.
const (
	projectLabel   = "com.docker.compose.project"
	serviceLabel   = "com.docker.compose.service"
	oneOffLabel    = "com.docker.compose.oneoff"
	directoryLabel = "com.docker.compose.project.working_dir" // absent before Compose 1.25
	filesLabel     = "com.docker.compose.project.config_files"
	envFilesLabel  = "com.docker.compose.project.environment_file"
)

const (
	// nodeLabel is on the containers that a node runs.
	nodeLabel = "orch.node"
	noRestart = "no"
)

// The types of a mount.
const (
	volumeMount = "volume"
	bindMount   = "bind"
)

// container is a part of the output of 'docker inspect'.
type container struct {
	ID, Name string
	Image    string // an ID
	SizeRw   int64
	Mounts   []mount
	State    struct {
		Running    bool // also if it is paused or restarting
		Restarting bool
		ExitCode   int
		Error      string // of a failed start
		StartedAt  time.Time
		FinishedAt time.Time
		Health     struct{ Status string }
	}
	Config struct {
		Hostname, Domainname string

		Image  string
		Env    []string
		Labels map[string]string
	}
	NetworkSettings struct {
		Networks map[string]struct{ Aliases []string }
	}
	HostConfig struct {
		NetworkMode   string
		PortBindings  map[string][]struct{ HostPort string }
		RestartPolicy struct {
			Name              string
			MaximumRetryCount int
		}
	}
}

type mount struct {
	Type, Name          string
	Source, Destination string
	RW                  bool
}

func (m mount) isAnonymous() bool {
	return len(m.Name) == 64 && strings.Trim(m.Name, "0123456789abcdef") == ""
}

func (m mount) String() string {
	switch {
	case m.isAnonymous():
		return fmt.Sprintf("anonymous volume %.12s (%s)", m.Name, m.Destination)
	case m.Type == volumeMount:
		return "Docker volume " + m.Name
	}
	return "directory " + m.Source
}

// project is "" for a node's container, which may have inherited the label from an image that Compose has built.
// So may any other, but only containers of Compose have oneOffLabel.
func (c container) project() string {
	if c.Config.Labels[oneOffLabel] == "" || c.belongsToNode() {
		return ""
	}
	return c.Config.Labels[projectLabel]
}

func (c container) service() string     { return c.Config.Labels[serviceLabel] }
func (c container) isOneOff() bool      { return c.Config.Labels[oneOffLabel] == "True" }
func (c container) belongsToNode() bool { return c.Config.Labels[nodeLabel] != "" }

func (c container) String() string {
	if c.project() == "" {
		return "container " + c.Name
	}
	return fmt.Sprintf("container %s of Compose project %s", c.Name, c.project())
}

// restartPolicy returns the value for 'docker update --restart'.
func (c container) restartPolicy() string {
	p := c.HostConfig.RestartPolicy
	switch {
	case p.Name == "":
		return noRestart
	case p.MaximumRetryCount > 0:
		return fmt.Sprintf("%s:%d", p.Name, p.MaximumRetryCount)
	}
	return p.Name
}

// returnsAtBoot reports whether Docker would start a stopped container again when Docker itself starts.
func (c container) returnsAtBoot() bool {
	if c.State.Running || c.State.StartedAt.IsZero() {
		return false
	}

	switch c.HostConfig.RestartPolicy.Name {
	case "always":
		return true
	case "on-failure":
		return c.State.ExitCode != 0
	case "unless-stopped":
		return c.State.Error != "" // it could not start, so no user has stopped it
	}

	return false
}

// stopCommand returns the command after which the container stays stopped.
func (c container) stopCommand() string {
	update, stop := "docker update --restart=no "+c.Name, "docker stop "+c.Name
	if !c.State.Running {
		return update
	}
	if policy := c.restartPolicy(); policy == noRestart || policy == "unless-stopped" {
		return stop
	}

	return update + " && " + stop
}

// publishes reports whether the container has a TCP port of the host while it runs.
func (c container) publishes(port int) bool {
	for inside, bindings := range c.HostConfig.PortBindings {
		for _, b := range bindings {
			if b.HostPort == strconv.Itoa(port) && !strings.HasSuffix(inside, "/udp") {
				return true
			}
		}
	}
	return false
}

func (c container) publishesWebPort() bool { return c.publishes(80) || c.publishes(443) }

// splitProject returns the containers of a Compose project's services, and all others.
func splitProject(all []container, project string) (own, others []container) {
	for _, c := range all {
		if c.project() == project && !c.isOneOff() {
			own = append(own, c)
		} else {
			others = append(others, c)
		}
	}
	return own, others
}

// findProject returns the name that the application has under Compose. It may differ from that in the cluster:
// either may have come from -p, and Compose v1 derives it by other rules.
func findProject(all []container, name string, isAppDirectory func(string) bool) (string, error) {
	here := map[string]bool{}
	elsewhere := ""
	for _, c := range all {
		switch dir := c.Config.Labels[directoryLabel]; {
		case c.project() == "" || c.isOneOff():
		case isAppDirectory(dir), dir == "" && c.project() == name:
			here[c.project()] = true
		case c.project() == name:
			elsewhere = dir
		}
	}

	switch names := slices.Sorted(maps.Keys(here)); {
	case here[name]:
		return name, nil
	case len(names) == 1:
		return names[0], nil
	case len(names) > 1:
		return "", fmt.Errorf("this directory has the Compose projects %s: choose one with -p",
			strings.Join(names, ", "))
	case elsewhere != "":
		return "", fmt.Errorf("the Compose project %s was started in %s: run --take-over there, "+
			"or make that path a link to this directory if it has moved", name, elsewhere)
	}

	return "", fmt.Errorf("the local Docker has no container of Compose project %s: run --take-over on the old "+
		"server, in the application's directory, after 'docker compose up'", name)
}

// lastStart returns fsm.TakeOver.LastStart.
func lastStart(containers []container) (ms int64) {
	for _, c := range containers {
		ms = max(ms, c.State.StartedAt.UnixMilli())
	}
	return ms
}

func idsOf(containers []container) (ids []string) {
	for _, c := range containers {
		ids = append(ids, c.ID)
	}
	return ids
}

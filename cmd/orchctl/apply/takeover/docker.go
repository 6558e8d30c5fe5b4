package takeover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// maxListAttempts is how often the containers are listed if one cannot be inspected.
const maxListAttempts = 5

// dockerImage and dockerVolume are parts of the output of 'docker inspect'.
type dockerImage struct {
	ID           string
	Architecture string
	Config       struct {
		Env     []string
		Volumes map[string]struct{}
	}
}

type dockerVolume struct {
	Name, Driver, Mountpoint string
	Options                  map[string]string
}

// isPlain reports whether the data stay at the mount point while no container runs.
func (v dockerVolume) isPlain() bool { return v.Driver == "local" && len(v.Options) == 0 }

// runDocker runs the docker command in a process group of its own, so that only ctx ends it, and not Ctrl-C.
func runDocker(ctx context.Context, args ...string) ([]byte, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, "docker", args...)
	cmd.Stderr = &stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	out, err := cmd.Output()
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if err != nil {
		return out, fmt.Errorf("docker %s: %w: %s", args[0], err, strings.TrimSpace(stderr.String()))
	}
	return out, nil
}

// inspect returns the objects that exist, also with the error about those that do not.
func inspect[T any](ctx context.Context, kind string, names []string, flags ...string) (found []T, err error) {
	if len(names) == 0 {
		return nil, nil
	}
	out, err := runDocker(ctx, slices.Concat([]string{kind, "inspect"}, flags, []string{"--"}, names)...)
	if decodeErr := json.Unmarshal(out, &found); err == nil && decodeErr != nil {
		err = fmt.Errorf("docker %s inspect: %w", kind, decodeErr)
	}
	return found, err
}

func inspectContainers(ctx context.Context, ids []string, flags ...string) ([]container, error) {
	list, err := inspect[container](ctx, "container", ids, flags...)
	for i, c := range list {
		list[i].Name = strings.TrimPrefix(c.Name, "/")
		for j, m := range c.Mounts {
			c.Mounts[j].Source = resolvePath(m.Source)
			c.Mounts[j].Destination = filepath.Clean(m.Destination)
		}
		slices.SortFunc(c.Mounts, func(a, b mount) int { return strings.Compare(a.Destination, b.Destination) })
	}
	slices.SortFunc(list, compareNames)
	return list, err
}

func compareNames(a, b container) int { return strings.Compare(a.Name, b.Name) }

// listContainers returns all containers by name. Some may be removed between the listing and the inspection.
func listContainers(ctx context.Context) (all []container, err error) {
	for range maxListAttempts {
		var out []byte
		if out, err = runDocker(ctx, "ps", "--all", "--quiet", "--no-trunc"); err != nil {
			return nil, err
		}

		known := idsOf(all)
		ids := slices.DeleteFunc(strings.Fields(string(out)), func(id string) bool {
			return slices.Contains(known, id)
		})

		var found []container
		found, err = inspectContainers(ctx, ids)
		all = append(all, found...)
		if err == nil {
			break
		}
	}

	slices.SortFunc(all, compareNames)
	return all, err
}

// findContainersDir returns the directory in which Docker keeps the settings of containers. It fails unless this
// process sees the files of that Docker, with the owners that its containers see.
func findContainersDir(ctx context.Context, c container) (string, error) {
	var info struct {
		DockerRootDir   string
		SecurityOptions []string
	}

	out, err := runDocker(ctx, "info", "--format", "{{json .}}")
	if err == nil {
		err = json.Unmarshal(out, &info)
	}
	if err != nil {
		return "", err
	}
	if slices.Contains(info.SecurityOptions, "name=userns") || slices.Contains(info.SecurityOptions, "name=rootless") {
		return "", errors.New("this Docker is rootless or has userns-remap, so files would arrive with other owners: " +
			"copy the data with 'docker cp' and 'orchctl volume import', and apply without --take-over")
	}

	dir := filepath.Join(info.DockerRootDir, "containers")
	_, err = os.Stat(filepath.Join(dir, c.ID))
	if errors.Is(err, fs.ErrPermission) {
		return "", fmt.Errorf("--take-over reads the volumes in %s: run it as root, or with '%s'; "+
			"add the variables that the Compose file takes from your shell",
			info.DockerRootDir, sudoCommand(os.Environ()))
	}
	if err != nil {
		return "", fmt.Errorf("the Docker Engine is on another machine: run --take-over there: %w", err)
	}

	return dir, nil
}

package compose

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/compose-spec/compose-go/v2/types"
)

// describeDevClusterIn returns a refusal if a build would get the directory of 'orchctl dev up', or else "". It looks
// at the top of the context, and in the current directory, where that command puts it.
func describeDevClusterIn(build *types.BuildConfig) string {
	if isRemoteContext(build.Context) {
		return ""
	}

	for _, parent := range []string{build.Context, "."} {
		entries, _ := os.ReadDir(parent) // the build reports a context that cannot be read
		for _, e := range entries {
			dir, _ := filepath.Abs(filepath.Join(parent, e.Name()))
			name, inContext := relativeTo(build.Context, dir)
			if e.IsDir() && inContext && isDevCluster(dir) && !excludesDevCluster(build, name) {
				return fmt.Sprintf("the build context has the keys and volumes of the cluster in %s, which no image "+
					"may get: add the line '%s' to %s", dir, filepath.ToSlash(name), dockerIgnorePath(build))
			}
		}
	}
	return ""
}

// isDevCluster recognizes the directory by files that 'orchctl dev up' writes.
func isDevCluster(dir string) bool {
	node, err := os.Stat(filepath.Join(dir, "node1"))
	return err == nil && node.IsDir() && isFile(filepath.Join(dir, "engine"))
}

func excludesDevCluster(build *types.BuildConfig, name string) bool {
	matcher := readDockerIgnore(build)
	if matcher == nil {
		return false
	}

	isExcluded, _ := matcher.MatchesOrParentMatches(filepath.Join(name, "node1"))
	return isExcluded
}

// dockerIgnorePath returns the file from which a build takes its exclusions. It may not exist.
func dockerIgnorePath(build *types.BuildConfig) string {
	if own := dockerfilePath(build) + ".dockerignore"; isFile(own) {
		return own
	}
	return filepath.Join(build.Context, ".dockerignore")
}

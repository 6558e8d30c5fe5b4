package tidy

import (
	"path"
	"slices"
	"strings"
)

// publicPackages were released, so their import paths and exported names are permanent. The list
// does not grow.
var publicPackages = []string{
	"acts", "acts/contract", "acts/gps", "acts/scaled", "agent", "agent/network/acme", "agent/api", "agent/lib/disk", "agent/cluster/auth",
	"cmd/orchaws/autojoin", "cmd/orchaws/aws", "agent/lib/objects", "agent/cluster/snapshot", "agent/beside", "agent/runner/bundles", "agent/cluster",
	"agent/cluster/consensus", "agent/control", "agent/cluster/datadir", "agent/network/discovery", "agent/network/dns", "agent/runner/engine", "agent/network/failover",
	"agent/network/firewall", "agent/gather", "agent/host/handover", "agent/images/imagestore", "agent/inside", "agent/cluster/membership", "agent/ops/notify",
	"agent/cluster/pki", "agent/images/registry", "agent/storage/restic", "agent/signpost", "agent/api/specfile", "agent/api/stats", "agent/host/systemd",
	"agent/storage/volumecopy", "agent/storage/volumedir", "agent/host/watchdog", "agent/whole", "agent/network/wireguard", "agent/runner", "agent/lib/manpage",
	"cmd/orchctl/compose", "cmd/orchctl/cli", "cmd/orchctl/admin/setup", "cmd/orchctl/ui", "fsm", "proxy",
}

// internalParents are the top-level directories that may contain internal packages. The state
// machine stays one package.
var internalParents = []string{"agent", "cmd", "proxy", "acts"}

// checkPrivateByDefault rejects a new package that other modules could import.
func checkPrivateByDefault(t *sourceTree) (found []finding) {
	seen := map[string]bool{}
	for _, f := range t.goFiles {
		if f.test || seen[f.dir] {
			continue
		}
		seen[f.dir] = true
		parts := strings.Split(f.dir, "/")
		switch {
		case slices.Contains(parts, "internal"):
			if !slices.Contains(internalParents, parts[0]) {
				found = append(found, finding{f.dir, 0, "internal packages belong below one of " + strings.Join(internalParents, ", ")})
			}
		case f.ast.Name.Name != "main" && parts[0] != "scripts" && !slices.Contains(publicPackages, f.dir):
			found = append(found, finding{f.dir, 0, "a public package can never be changed or removed; move it below internal/"})
		}
	}
	return found
}

// agentTopFiles configure a node and wire its components.
var agentTopFiles = []string{
	"adapters.go", "address.go", "config.go", "deprecated.go", "node.go", "proxy_config.go", "purge.go", "reset.go", "run.go",
	"serve.go", "systemd.go", "tasks.go", "watchdog.go",
}

// checkOnlyWiringInAgent rejects a further production file at the top of agent/.
func checkOnlyWiringInAgent(t *sourceTree) (found []finding) {
	for _, f := range t.goFiles {
		if f.dir == "agent" && !f.test && !slices.Contains(agentTopFiles, path.Base(f.path)) {
			found = append(found, finding{f.path, 0, "agent/ has only configuration and wiring; put the feature in a package below " + agentInternal})
		}
	}
	return found
}

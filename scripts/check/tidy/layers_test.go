package tidy

import (
	"go/ast"
	"path"
	"slices"
	"strings"
)

// topLevelDirs are the only directories at the top. docs/architecture.md describes them.
var topLevelDirs = []string{"cmd", "fsm", "proxy", "agent", "acts", "deploy", "scripts", "docs", ".ci", ".github"}

func checkTopLevel(t *sourceTree) (found []finding) {
	for _, f := range t.topDirs {
		if !slices.Contains(topLevelDirs, f) {
			found = append(found, finding{f, 0, "unexpected top-level directory; move it below one of " + strings.Join(topLevelDirs, ", ")})
		}
	}
	return found
}

// These packages import nothing from this module. Any code may import a shared library, and any
// test a test library.
var (
	sharedLibraries = []string{"agent/lib/disk", "agent/lib/objects"}
	testLibraries   = []string{"scripts/testkit/memnet", "scripts/testkit/testutil"}
)

// agentTiers are the public packages below agent/ that combine others, lowest first. Each may import
// those before it and the leaf packages, which are all the other public ones and import only fsm.
var agentTiers = []string{"agent/cluster/datadir", "agent/cluster/auth", "agent/cluster"}

// agentInternal holds the node's features. Each may import every package below agent/, except for
// lowInternal, which the public packages import.
const agentInternal = "agent/internal"

// fixtureDirs hold helpers that only tests may import, so they may import the test libraries.
var fixtureDirs = []string{agentInternal + "/fixture", agentInternal + "/plan/shoptest", "cmd/orchctl/root/clitest"}

// isTestOrFixture reports whether only tests compile a file.
func (f goFile) isTestOrFixture() bool { return f.test || slices.Contains(fixtureDirs, f.dir) }

// lowInternal maps the internal packages that lie below the public ones to what they may import.
var lowInternal = map[string][]string{
	"agent/lib/backoff":    nil,
	"agent/api/stats":      nil,
	"agent/lib/disk":       nil,
	"agent/control/health": {"fsm", "agent/lib/backoff"},
	"agent/runner":         {"fsm"},
	"agent/api/plan":       {"fsm"},
	"agent/api/scope":      {"fsm"},
}

// extraImports are the exceptions for leaf packages.
var extraImports = map[string][]string{
	"agent/api":           {"agent/api/specfile", "agent/api/stats"},
	"agent/host/handover": {"agent/host/systemd", "proxy"},
	"agent/runner":        {"agent/runner/engine"},
}

// component returns the part of the tree whose packages may import each other freely: a library, a
// directory in agent/internal/, agent/ or cmd/, or another top-level directory.
func component(dir string) string {
	for _, library := range slices.Concat(sharedLibraries, testLibraries) {
		if isUnder(dir, library) {
			return library
		}
	}
	parts := strings.Split(dir, "/")
	if len(parts) > 2 && isUnder(dir, agentInternal) {
		return agentInternal + "/" + parts[2]
	}
	if len(parts) > 1 && (parts[0] == "agent" || parts[0] == "cmd") {
		return parts[0] + "/" + parts[1]
	}
	return parts[0]
}

// mayImport reports whether the production code of one component may import another.
func mayImport(from, to string) bool {
	underAny := func(dirs ...string) bool {
		return slices.ContainsFunc(dirs, func(dir string) bool { return isUnder(to, dir) })
	}
	lowImports, fromLow := lowInternal[from]
	_, toLow := lowInternal[to]
	switch tier := slices.Index(agentTiers, from); {
	case from == to:
		return true
	case slices.Contains(sharedLibraries, from), slices.Contains(testLibraries, from):
		return false
	case slices.Contains(sharedLibraries, to):
		return true
	case fromLow:
		return slices.Contains(lowImports, to)
	case isUnder(from, agentInternal):
		return to == "fsm" || to == "proxy" || strings.HasPrefix(to, "agent/")
	case isUnder(to, agentInternal):
		return from == "agent" || toLow && isUnder(from, "agent")
	case tier >= 0:
		return to == "fsm" || strings.HasPrefix(to, "agent/") && slices.Index(agentTiers, to) < tier
	case strings.HasPrefix(from, "agent/"):
		return to == "fsm" || slices.Contains(extraImports[from], to)
	case from == "agent":
		return underAny("fsm", "proxy", "agent")
	case strings.HasPrefix(from, "cmd/"):
		return underAny("fsm", "proxy", "agent", "acts", "agent/lib/manpage")
	case from == "scripts":
		return underAny("fsm", "proxy", "agent", "acts", "scripts")
	}
	return false
}

func checkImports(t *sourceTree) (found []finding) {
	for _, f := range t.goFiles {
		if t.isForwardingPackage(f.dir) {
			continue
		}
		f.forEachImport(func(imported string, at *ast.ImportSpec) {
			dir, ours := strings.CutPrefix(imported, module+"/")
			if !ours {
				return
			}
			from, to := component(f.dir), component(dir)
			switch {
			case t.isForwardingPackage(dir) && f.dir != dir:
				found = append(found, f.findingAt(at, "%s is deprecated; import the package that replaces it", dir))
			case slices.Contains(fixtureDirs, dir) && !f.test:
				found = append(found, f.findingAt(at, "only tests may import %s", dir))
			case !mayImport(from, to) && !(f.isTestOrFixture() && slices.Contains(testLibraries, to)):
				found = append(found, f.findingAt(at,
					"%s may not import %s; declare the interface that you need, and let a higher tier pass it in", from, dir))
			}
		})
	}
	return found
}

// isForwardingPackage reports whether dir is the old path of a renamed package.
func (t *sourceTree) isForwardingPackage(dir string) bool {
	return slices.Contains(t.paths, dir+"/deprecated.go") && !slices.ContainsFunc(t.goFiles, func(f goFile) bool {
		return f.dir == dir && !strings.HasPrefix(path.Base(f.path), "deprecated")
	})
}

// checkLibraries confines each large dependency to one package, so that replacing it changes only
// that package.
func checkLibraries(t *sourceTree) (found []finding) {
	owners := map[string]string{
		"github.com/hashicorp/raft":        "agent/cluster/consensus",
		"github.com/hashicorp/raft-boltdb": "agent/cluster/consensus",
		"go.etcd.io/bbolt":                 "agent/cluster/consensus",
		"github.com/hashicorp/memberlist":  "agent/cluster/membership",
		"github.com/docker/docker":         "agent/runner/engine",
		"github.com/spf13/cobra":           "cmd",
		"github.com/aws/aws-sdk-go-v2":     "cmd/orchaws/aws",
		"golang.org/x/crypto/acme":         "agent/network/acme",
		"github.com/miekg/dns":             "agent/network/dns",
	}
	for _, f := range t.goFiles {
		if f.test || isUnder(f.dir, "scripts") {
			continue
		}
		f.forEachImport(func(from string, at *ast.ImportSpec) {
			for library, owner := range owners {
				if isUnder(from, library) && !isUnder(f.dir, owner) {
					found = append(found, f.findingAt(at, "%s may be imported only by %s; add what you need to that package", library,
						owner))
				}
			}
		})
	}
	return found
}

func checkPackageNames(t *sourceTree) (found []finding) {
	vague := []string{"util", "utils", "common", "types", "pkg", "helper", "helpers", "misc", "shared"}
	seen := map[string]bool{}
	for _, f := range t.goFiles {
		if seen[f.dir] {
			continue
		}
		seen[f.dir] = true
		name := strings.TrimSuffix(f.ast.Name.Name, "_test")
		if name == "internal" || slices.Contains(vague, name) || slices.ContainsFunc(strings.Split(f.dir, "/"), func(s string) bool { return slices.Contains(vague, s) }) {
			found = append(found, f.findingAt(f.ast.Name,
				"the name of %s is too vague; name it for its job, or move the code next to its first user", f.dir))
		}
	}
	return found
}

// checkPackageComments requires exactly one comment per package: "Package x …", or "Command x …".
func checkPackageComments(t *sourceTree) (found []finding) {
	first := map[string]goFile{}
	comment := map[string]goFile{}
	for _, f := range t.goFiles {
		if strings.HasSuffix(f.ast.Name.Name, "_test") {
			continue
		}
		if was, ok := first[f.dir]; !ok || was.test && !f.test {
			first[f.dir] = f
		}
		if f.ast.Doc == nil {
			continue
		}
		if other, ok := comment[f.dir]; ok {
			found = append(found, f.findingAt(f.ast.Name, "%s already has the package comment; keep one", other.path))
		}
		comment[f.dir] = f
		want := "Package " + f.ast.Name.Name + " "
		if f.ast.Name.Name == "main" {
			want = "Command " + path.Base(f.dir) + " "
		}
		if !strings.HasPrefix(f.ast.Doc.Text(), want) {
			found = append(found, f.findingAt(f.ast.Doc, "begin the package comment with %q", want))
		}
	}
	for _, f := range t.goFiles {
		if _, ok := comment[f.dir]; !ok && f.path == first[f.dir].path {
			found = append(found, f.findingAt(f.ast.Name, "package %s has no comment; describe what it owns and guarantees", f.dir))
		}
	}
	return found
}

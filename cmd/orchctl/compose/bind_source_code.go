package compose

import (
	"bytes"
	"cmp"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/patternmatcher"
	"github.com/moby/patternmatcher/ignorefile"

	"orch/fsm/lazyregexp"
)

// This file finds what a container would lose when a mounted directory is left out or copied.

var (
	// toolingDirRE matches the directories of a checkout that a running program does not use.
	toolingDirRE = lazyregexp.New(`(?i)^(\.(git|github|hg|svn|idea|vs|vscode|devcontainer|tox|terraform|yarn|.*cache)|__pycache__|` +
		`tests?|__tests__|testdata|spec|e2e|fixtures?|examples?|docs?|coverage)$`)
	// disposableRE matches the files and directories that a program creates again, or does not read.
	disposableRE = lazyregexp.New(`(?i)^(logs?|te?mp|cache|dist|build|out|obj|env)$|\.(log|py[cod]|pid|swp|bak|example|sample|dist)$|~$`)
	// settingsFileRE matches the files that configure a program, and are often kept out of its image.
	settingsFileRE = lazyregexp.New(`(?i)(settings|config|secrets?|credentials|database|local)[\w.-]*\.(py|php|rb|[cm]?js|ts|exs|json|ya?ml|toml|ini|properties)$`)
)

// maxListedFiles limits the files that one message names.
const maxListedFiles = 5

// walkMount calls visit for what a container sees through a mount, with names relative to the
// directory. It leaves out dependencies, tooling and whatever it cannot read.
func (cr *converter) walkMount(dir *plannedDir, u *bindUse, visit func(name string, e fs.DirEntry) error) {
	if cr.input.WithoutMountContent {
		return
	}

	volumes := cr.volumesIn(dir)
	fs.WalkDir(os.DirFS(dir.path), ".", func(name string, e fs.DirEntry, err error) error { // nothing returns an error
		if err != nil || name == "." {
			return nil
		}
		covered := cr.hasMountAt(u.service, path.Join(u.target, name)) || slices.Contains(volumes, filepath.Join(dir.path, name))
		switch {
		case e.IsDir() && (covered || dependencyDirRE.MatchString(e.Name()) || toolingDirRE.MatchString(e.Name())):
			return fs.SkipDir
		case covered:
			return nil
		}
		return visit(name, e)
	})
}

// hasMountAt reports whether a service has a volume, config or secret at a path.
func (cr *converter) hasMountAt(s types.ServiceConfig, target string) bool {
	return slices.ContainsFunc(s.Volumes, func(v types.ServiceVolumeConfig) bool {
		anonymous := v.Type == types.VolumeTypeVolume && v.Source == ""
		return containerPath(v.Target) == target && !(anonymous && cr.masksSourceCode(s.Name, target))
	}) || slices.ContainsFunc(s.Configs, func(c types.ServiceConfigObjConfig) bool { return containerPath(cmp.Or(c.Target, c.Source)) == target }) ||
		slices.ContainsFunc(s.Secrets, func(c types.ServiceSecretConfig) bool { return path.Clean(c.Target) == target })
}

// readDockerIgnore returns the patterns that a build excludes from its context, or nil.
func readDockerIgnore(build *types.BuildConfig) *patternmatcher.PatternMatcher {
	file := joinPath(build.Context, cmp.Or(build.Dockerfile, "Dockerfile")) + ".dockerignore"
	if !isFile(file) {
		file = filepath.Join(build.Context, ".dockerignore")
	}
	// The build reports a faulty file.
	patterns, _ := ignorefile.ReadAll(bytes.NewReader(readStart(file, maxDockerfileSize)))
	matcher, _ := patternmatcher.New(patterns)
	return matcher
}

// supplyIgnoredFiles handles what a mount that is left out would have added to the image. Settings
// are sent as sealed files. The rest may be data or build output, so it is only named.
func (cr *converter) supplyIgnoredFiles(dir *plannedDir, u *bindUse, m *serviceMounts) {
	build := cr.buildOf(u.service)
	matcher, copies := readDockerIgnore(build), contextCopies(build)

	var sent, missing []string
	cr.walkMount(dir, u, func(name string, e fs.DirEntry) error {
		file, target := filepath.Join(dir.path, name), path.Join(u.target, name)
		ignored := false
		if matcher != nil {
			inContext, _ := relativeTo(build.Context, file)
			ignored, _ = matcher.MatchesOrParentMatches(inContext)
		}

		secret := cr.isEnvFile(file) || keyFileRE.MatchString(e.Name())
		switch {
		case e.IsDir() && (disposableRE.MatchString(e.Name()) || e.Name()[0] == '.'):
			return fs.SkipDir
		case e.IsDir() || disposableRE.MatchString(e.Name()):
			return nil
		case !secret && notCodeRE.MatchString(e.Name()):
			return nil
		case !ignored && (!secret || isCopied(copies, file, target)):
			return nil
		}

		if (secret || settingsFileRE.MatchString(e.Name())) && !cr.keepsEarlierDefaults(u.service.Name) && len(sent) < maxSuppliedFiles {
			if f, problem := cr.readSmallFile(file, target); problem == "" {
				f.Secret = true
				m.origins[target] = originOfFile(file, u.at)
				m.files, sent = append(m.files, f), append(sent, name)
				return nil
			}
		}

		missing = append(missing, name)
		return nil
	})

	if len(sent) > 0 {
		cr.explain("sent as read-only files, because the image is built without them: "+joinLimited(sent, maxListedFiles), u.at...)
	}
	if len(missing) > 0 {
		cr.addNote("containers do not get these files, because the image is built without them (see .dockerignore): "+
			joinLimited(missing, maxListedFiles)+". Mount those that are needed, or their directory", u.at...)
	}
}

// maxSuppliedFiles leaves room in a spec for the files that the Compose file names.
const maxSuppliedFiles = 16

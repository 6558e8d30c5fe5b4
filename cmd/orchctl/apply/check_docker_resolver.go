package apply

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"orch/cmd/orchctl/compose"
	"orch/fsm/appspec"
)

// Docker's resolver exists only on a network of a project's own, so the containers of an open project lack it.
const dockerResolver = "127.0.0.11"

// dockerResolverRE matches the address, but not as a part of a longer address or name.
var dockerResolverRE = regexp.MustCompile(`(?:^|[^\d.])127\.0\.0\.11(?:$|[^\d.]|\.(?:$|\W))`)

// commentRE matches the comment in a line of a configuration file. nginx ends its statements with a semicolon.
var commentRE = regexp.MustCompile(`(?:^\s*;|(?:^|[\s;])(?:#|//)).*`)

// Limits of the search, because a mount may hold any amount of data.
const (
	maxResolverFileSize = 1 << 20
	maxResolverEntries  = 200 // of a directory that is not sent as a bundle
	maxResolverPlaces   = 3   // that a warning names
)

// warnOfDockerResolver warns of each service that uses Docker's resolver and will not have it.
func (a *applier) warnOfDockerResolver(file specFile, specs []appspec.Spec) {
	if a.target().isDisposable() { // previews and rehearsals are isolated
		return
	}

	for _, spec := range specs {
		if a.isIsolated(spec.Project) {
			continue
		}

		places := slices.Concat(resolverInSettings(spec), resolverInFiles(spec, file.binds))
		if len(places) == 0 {
			continue
		}
		if more := len(places) - maxResolverPlaces; more > 0 {
			places = append(places[:maxResolverPlaces], fmt.Sprintf("%d more", more))
		}

		a.warnOfData("service %s has %s in %s. That is Docker's resolver, which exists only in an isolated project, "+
			"so lookups through it will fail. To get it, %s",
			spec.Name, dockerResolver, strings.Join(places, ", "), a.isolationAdvice(spec.Project))
	}
}

// isolationAdvice says how to isolate a project. 'project isolate' needs one that exists.
func (a *applier) isolationAdvice(project string) string {
	if project == "" {
		return "add 'project: NAME' to the spec, apply it, and run 'orchctl project isolate NAME'"
	}
	if a.projects.isNew(project) {
		return fmt.Sprintf("run 'orchctl project isolate %s' after this apply", project)
	}
	return fmt.Sprintf("run 'orchctl project isolate %s'", project)
}

// resolverInSettings names the variables and commands that have the address. It never returns their values.
func resolverInSettings(spec appspec.Spec) (places []string) {
	check := func(place string, texts ...string) {
		if slices.ContainsFunc(texts, dockerResolverRE.MatchString) {
			places = append(places, place)
		}
	}

	environment := spec.Environment()
	for _, name := range slices.Sorted(maps.Keys(environment)) {
		check("the variable "+name, environment[name])
	}

	check("its entrypoint", spec.Entrypoint...)
	check("its command", spec.Command...)
	check("its before command", spec.Before...)
	check("its health check", spec.Health.Command...)
	if spec.Ready != nil {
		check("its readiness check", spec.Ready.Command...)
	}
	for _, name := range slices.Sorted(maps.Keys(spec.Jobs)) {
		check("the command of job "+name, spec.Jobs[name].Command...)
	}
	check("a secret argument of a command", slices.Collect(maps.Values(spec.SecretArgs))...)

	return places
}

// resolverSearch collects the lines that have the address, by the paths of their files in the container.
type resolverSearch struct{ places []string }

// resolverInFiles searches all that a service mounts from this machine.
func resolverInFiles(spec appspec.Spec, binds compose.Binds) []string {
	var search resolverSearch
	for _, f := range spec.Files {
		content, _ := f.Bytes() // the spec is valid
		search.addFile(f.Target, bytes.NewReader(content))
	}

	for _, b := range spec.Bundles {
		search.addBundle(b.Target, binds.Bundles[b.Digest])
	}

	for _, dir := range binds.Imports {
		for _, v := range spec.Volumes {
			if v.Name == dir.Volume || v.Name == spec.Separated.Volumes[dir.Volume] {
				search.addLocalPath(v.Target, dir.Path)
			}
		}
	}

	for _, m := range spec.Mounts { // the path is a node's, which is often this machine
		search.addLocalPath(m.Target, m.Source)
	}

	return search.places
}

// addFile records the first line of a text file that has the address and is no comment.
func (s *resolverSearch) addFile(target string, r io.Reader) {
	content, _ := io.ReadAll(io.LimitReader(r, maxResolverFileSize)) // a warning does not justify an error
	if !bytes.Contains(content, []byte(dockerResolver)) || bytes.IndexByte(content, 0) >= 0 {
		return
	}

	for i, line := range strings.Split(string(content), "\n") {
		if dockerResolverRE.MatchString(commentRE.ReplaceAllString(line, "")) {
			s.places = append(s.places, fmt.Sprintf("%s:%d", target, i+1))
			return
		}
	}
}

func (s *resolverSearch) addBundle(target string, archive []byte) {
	r := tar.NewReader(bytes.NewReader(archive))
	for {
		header, err := r.Next()
		if err != nil {
			return
		}

		_, name, _ := strings.Cut(header.Name, "/") // the first element stands for the mount itself
		s.addFile(path.Join(target, name), r)
	}
}

// addLocalPath searches a file, or the first entries of a directory. What cannot be read is left out.
func (s *resolverSearch) addLocalPath(target, source string) {
	root, err := filepath.EvalSymlinks(source)
	if err != nil {
		return
	}

	entries := 0
	_ = filepath.WalkDir(root, func(file string, e fs.DirEntry, err error) error {
		entries++
		if entries > maxResolverEntries {
			return filepath.SkipAll
		}
		if err != nil || !isSmallFile(e) {
			return nil
		}

		if f, err := os.Open(file); err == nil {
			defer f.Close()
			s.addFile(path.Join(target, strings.TrimPrefix(file, root)), f)
		}
		return nil
	})
}

// isSmallFile is false for the files of /proc, which have no size and whose reading may block.
func isSmallFile(e fs.DirEntry) bool {
	info, err := e.Info()
	return err == nil && info.Mode().IsRegular() && info.Size() > 0 && info.Size() <= maxResolverFileSize
}

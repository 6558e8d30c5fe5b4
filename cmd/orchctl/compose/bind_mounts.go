package compose

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"orch/agent/api/specfile"
	"orch/agent/runner/bundles"
	"orch/fsm/appspec"
	"orch/fsm/lazyregexp"
)

// serviceMounts collects the mounts of one service, by their keys in the spec.
type serviceMounts struct {
	volumes []appspec.Volume
	files   []appspec.File
	bundles []appspec.Bundle
	host    []appspec.Mount
	// toSeal has the targets of further files with secrets, and where the Compose file names them.
	toSeal map[string][]string
	// origins are those of the files, by target.
	origins map[string]fileOrigin
}

func (m serviceMounts) setIn(d specDraft, line int) {
	set := func(key string, length int, list any) {
		if length > 0 {
			d.set(line, list, key)
		}
	}
	set("volumes", len(m.volumes), m.volumes)
	set("files", len(m.files), m.files)
	set("bundles", len(m.bundles), m.bundles)
	set("mounts", len(m.host), m.host)
}

// convertBindMount converts a bind mount according to the plan.
func (cr *converter) convertBindMount(s types.ServiceConfig, v types.ServiceVolumeConfig, m *serviceMounts, at []string) {
	source, target := filepath.Clean(v.Source), containerPath(v.Target)
	if dir := cr.binds.dirs[source]; dir != nil {
		if i := slices.IndexFunc(dir.uses, func(u *bindUse) bool { return slices.Equal(u.at, at) }); i >= 0 {
			cr.mountDirectory(dir, dir.uses[i], m)
			return
		}
	}

	switch _, local := cr.localName(source); {
	case isEngineSocket(source):
		cr.addError(socketRefusal(s), at...)
	case source == "/etc/localtime" || source == "/etc/timezone":
		if content := readTimeZone(source); len(content) > 0 { // otherwise this machine uses UTC, as images do
			m.files = append(m.files, appspec.FileOf(target, content))
		}
	case local || isFile(source):
		cr.mountFile(s, v, m, at)
	case source == "/":
		cr.addError("the root directory of a node cannot be mounted: mount the directories that are needed, and allow each with 'orchd --allow-mount PATH'", at...)
	default:
		mount := appspec.Mount{Source: source, Target: target, Writable: !v.ReadOnly}
		m.host = append(m.host, mount)
		cr.binds.HostPaths = append(cr.binds.HostPaths, HostPath{mount, cr.place(at...)})
	}
}

var (
	engineSocketRE = lazyregexp.New(`(docker|podman|containerd)\.sock$`)
	// routerImageRE matches the reverse proxies that find containers through the Docker socket.
	routerImageRE = lazyregexp.New(`traefik|nginx-proxy|docker-gen|acme-companion|caddy-docker-proxy`)
)

func isEngineSocket(source string) bool { return engineSocketRE.MatchString(source) }

func socketRefusal(s types.ServiceConfig) string {
	const text = "the Docker socket cannot be mounted, because it gives root access to the node"
	if routerImageRE.MatchString(s.Image) {
		// The proxy's own configuration leaves the file with it, so no later check can see its access rules.
		return text + ". The cluster routes by host name and gets certificates itself: remove this service, " +
			"and give each web service 'x-orch: {hosts: [example.com]}'. Add basic_auth or allow wherever this " +
			"proxy restricts access, as with an entry point's middlewares, client certificates, htpasswd or vhost.d"
	}
	return text + ": remove the mount if the service works without it, or run the service outside the cluster"
}

// readTimeZone returns this machine's /etc/localtime or /etc/timezone. Many systems lack the
// second, and have the name only in the link of the first.
func readTimeZone(file string) []byte {
	if content := readStart(file, appspec.MaxFiles); content != nil || file != "/etc/timezone" {
		return content
	}
	link, _ := os.Readlink("/etc/localtime")
	if _, zone, ok := strings.Cut(link, "zoneinfo/"); ok {
		return []byte(zone + "\n")
	}
	return nil
}

// mountDirectory adds one mount of a local directory, and the volumes inside it.
func (cr *converter) mountDirectory(dir *plannedDir, u *bindUse, m *serviceMounts) {
	switch {
	case u.inImage:
		cr.supplyIgnoredFiles(dir, u, m)
		cr.binds.SourceTargets = append(cr.binds.SourceTargets, SourceTarget{cr.serviceName(u.service.Name), u.target})
		return
	case dir.as == "":
		return
	case dir.as == asVolume:
		m.volumes = append(m.volumes, cr.mountOfVolume(dir, u, u.target))
	case u.files != nil:
		m.files = append(m.files, u.files...)
		for _, f := range u.files {
			if name, _ := relativeTo(u.target, f.Target); cr.isEnvFile(filepath.Join(dir.path, name)) {
				m.toSeal[f.Target] = u.at
			}
		}
		cr.explain("its files are copied as they are now, and added to the image's files in that directory", u.at...)
		return
	default:
		if err := cr.packDirectory(dir, u.at); err != nil {
			cr.addError(fmt.Sprintf("cannot send %s: %v", dir.name, err), u.at...)
			return
		}

		m.bundles = append(m.bundles, appspec.Bundle{Target: u.target, Digest: dir.digest, Writable: !u.readOnly})
		cr.noteUnsealedFiles(dir, u.at)

		if !u.readOnly && dir.chosen == "" {
			cr.addUnsavedCopy(dir, u)
		}
	}

	for _, p := range cr.volumesIn(dir) {
		rel, _ := relativeTo(dir.path, p)
		target := path.Join(u.target, rel)
		hidden := slices.ContainsFunc(u.service.Volumes, func(v types.ServiceVolumeConfig) bool {
			_, covers := relativeTo(containerPath(v.Target), target)
			return covers && isInside(u.target, containerPath(v.Target))
		})
		if !hidden {
			m.volumes = append(m.volumes, cr.mountOfVolume(cr.binds.dirs[p], u, target))
		}
	}
}

func (cr *converter) packDirectory(dir *plannedDir, at []string) (err error) {
	if dir.digest != "" {
		return nil
	}
	archive, volumes := bundles.EmptyDirectory(), cr.volumesIn(dir)
	if !dir.content.missing {
		skip := func(p string, e fs.DirEntry) bool { return isNeverCopied(p, e) || slices.Contains(volumes, p) }
		archive, err = cr.pack(dir.path, skip, at)
	}
	if err == nil {
		dir.digest = cr.addBundle(archive)
	}
	return err
}

func (cr *converter) addBundle(archive []byte) (digest string) {
	digest = bundles.Digest(archive)
	cr.binds.Bundles[digest] = archive
	return digest
}

// mountFile sends a single file: in the spec if it is small and read-only, and otherwise as a bundle.
func (cr *converter) mountFile(s types.ServiceConfig, v types.ServiceVolumeConfig, m *serviceMounts, at []string) {
	target := containerPath(v.Target)
	running, _ := cr.runningSpec(s.Name)
	runsWithFile := slices.ContainsFunc(running.Files, func(f appspec.File) bool { return f.Target == target })
	keepsForm := !cr.upgraded() || (runsWithFile && cr.keepsEarlierDefaults(s.Name))
	chosen := v.Extensions["x-orch"]
	file, problem := cr.readSmallFile(v.Source, target)
	m.origins[target] = originOfFile(v.Source, at)

	hasVariables := cr.isEnvFile(v.Source) || cr.isEnvFile(target)
	if hasVariables {
		m.toSeal[target] = at
	}

	switch {
	case !isFile(v.Source):
		cr.addError(problem+": create it; if it is meant to be a directory, set 'x-orch: {as: volume}' in the long form of the mount", at...)
	case chosen != nil && fmt.Sprint(chosen) != fmt.Sprint(map[string]any{"as": asCopy}):
		cr.addError("a file cannot be a volume: mount its directory instead", at...)
	case problem == "" && (v.ReadOnly || keepsForm):
		m.files = append(m.files, file)
		if !v.ReadOnly {
			cr.explain("the file is read-only in the container", at...)
		}
	case problem == "" && hasVariables && chosen == nil:
		m.files = append(m.files, file)
		cr.explain("the file is sealed, and so read-only in the container. For a writable copy that is stored unencrypted, "+
			"set 'x-orch: {as: copy}' in the long form of the mount", at...)
	case !cr.upgraded():
		cr.addError(needsUpgrade, at...)
	case !v.ReadOnly && chosen == nil && cr.refusesDataFile(s.Name, v.Source, target):
		cr.refuseMount(fmt.Sprintf("%s holds data, and changes to a single file are lost with the container: "+
			"move it into a directory and mount that (%s), or append ':ro' if it is only read",
			filepath.Base(v.Source), recreateAdvice), at...)
	default:
		archive, err := cr.pack(v.Source, nil, at)
		if err != nil {
			cr.addError(describePackError(v.Source, err), at...)
			return
		}

		m.bundles = append(m.bundles, appspec.Bundle{Target: target, Digest: cr.addBundle(archive),
			Writable: !v.ReadOnly})
		if !v.ReadOnly && chosen == nil {
			cr.addUnsavedFile(s.Name, v.Source, target, at)
		}
		if hasVariables && chosen == nil {
			cr.addNote(tooLargeToSeal(file), at...)
		} else if problem == "" && chosen == nil && keyFileRE.MatchString(filepath.Base(v.Source)) {
			cr.addNote("a writable copy is stored unencrypted: append ':ro' to have this key sealed", at...)
		}
	}
}

func describePackError(file string, err error) string {
	if errors.Is(err, bundles.ErrTooLarge) {
		return fmt.Sprintf("%s is larger than %d MiB: put it into the image, or mount its directory", file, bundles.MaxSize>>20)
	}
	return err.Error()
}

// secretFileRE matches the names of files that should not be stored unencrypted in the Raft log.
var secretFileRE = lazyregexp.New(`(?i)passw|secret|token|credential|\.(key|pem|p12|pfx|jks)$`)

// readSmallFile returns a file in the form that a spec holds, or why that is not possible.
func (cr *converter) readSmallFile(source, target string) (f appspec.File, problem string) {
	content, executable, problem := specfile.ReadInclude(cr.file, source)
	f = appspec.FileOf(target, content)
	f.Executable, f.Secret = executable, secretFileRE.MatchString(path.Base(source))
	return f, problem
}

// earlierFiles returns the files of a read-only directory if the service has the earlier defaults
// and they fit into its spec. Such a directory adds to the image's directory instead of hiding it.
func (cr *converter) earlierFiles(s types.ServiceConfig, v types.ServiceVolumeConfig) (files []appspec.File) {
	running, _ := cr.runningSpec(s.Name)
	if !v.ReadOnly || !cr.keepsEarlierDefaults(s.Name) || hasBundleAt(running, containerPath(v.Target)) || isFile(v.Source) {
		return nil
	}

	err := filepath.WalkDir(v.Source, func(p string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return nil
		}
		name, _ := relativeTo(v.Source, p)
		f, problem := cr.readSmallFile(p, containerPath(path.Join(v.Target, name)))
		if files = append(files, f); problem != "" || !appspec.FilesFit(files) {
			return bundles.ErrTooLarge
		}
		return nil
	})
	if err != nil {
		return nil
	}

	return files
}

// moveFilesToBundles turns the largest files into bundles until the others fit into the spec.
func (cr *converter) moveFilesToBundles(m *serviceMounts, at ...string) {
	for cr.upgraded() && !appspec.FilesFit(m.files) {
		largest := 0
		for i, f := range m.files {
			if len(f.Content) > len(m.files[largest].Content) {
				largest = i
			}
		}

		f := m.files[largest]
		archive, err := packFile(f)
		if err != nil {
			cr.addError(describePackError(f.Target, err), at...)
		}
		if f.Secret {
			cr.addNote(tooLargeToSeal(f), at...)
		}

		m.files = slices.Delete(m.files, largest, largest+1)
		m.bundles = append(m.bundles, appspec.Bundle{Target: f.Target, Digest: cr.addBundle(archive)})
	}
}

// masksSourceCode reports whether an anonymous volume only served to keep the image's files visible
// under source code that is left out.
func (cr *converter) masksSourceCode(service, target string) bool {
	for _, dir := range cr.binds.dirs {
		for _, u := range dir.uses {
			isPartOfCode := isInside(u.target, target) && purposeOf("", target) != purposeData
			masks := dependencyDirRE.MatchString(path.Base(target)) || isPartOfCode
			if u.inImage && u.service.Name == service && masks {
				return true
			}
		}
	}
	return false
}

var driveLetterRE = lazyregexp.New(`^[a-zA-Z]:/`)

// isDriveLetter reports whether the parser took a volume name of one letter for a Windows drive.
func isDriveLetter(v types.ServiceVolumeConfig) bool {
	return driveLetterRE.MatchString(v.Source) || (v.Source == "" && driveLetterRE.MatchString(v.Target))
}

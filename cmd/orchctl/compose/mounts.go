package compose

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"orch/agent/specfile"
	"orch/fsm"
)

// convertMounts converts the volumes, tmpfs mounts, configs and secrets of a service.
func (cr *converter) convertMounts(s types.ServiceConfig, d specDraft) {
	var volumes []fsm.Volume
	var files []fsm.File
	line := func(key string) int { return cr.lines.lineOf("services", s.Name, key) }
	for i, v := range s.Volumes {
		at := []string{"services", s.Name, "volumes", strconv.Itoa(i)}
		switch v.Type {
		case types.VolumeTypeVolume:
			if _, misplaced := v.Extensions["x-orch"]; misplaced {
				cr.addError("these keys belong to the volume: move them to the top-level volumes, as in 'volumes: {NAME: {x-orch: {scope: node}}}'", append(at, "x-orch")...)
			}
			if v.Source != "" {
				volumes = append(volumes, cr.namedVolume(v, at))
			}
		case types.VolumeTypeTmpfs: // see convertTmpfs
		case types.VolumeTypeBind:
			files = append(files, cr.convertBindMount(s, v, at)...)
		default:
			cr.addError("mount type "+v.Type+" is not supported: put its content in the image or in a volume", at...)
		}
	}
	for i, c := range s.Configs {
		from := types.FileObjectConfig(cr.project.Configs[c.Source])
		if f, ok := cr.convertFileObject(from, cmp.Or(c.Target, c.Source), types.FileReferenceConfig(c), "services", s.Name, "configs", strconv.Itoa(i)); ok {
			files = append(files, f)
		}
	}
	for i, c := range s.Secrets {
		from := types.FileObjectConfig(cr.project.Secrets[c.Source])
		f, ok := cr.convertFileObject(from, path.Join("/run/secrets", cmp.Or(c.Target, c.Source)), types.FileReferenceConfig(c), "services",
			s.Name, "secrets", strconv.Itoa(i))
		if path.IsAbs(c.Target) {
			f.Target = containerPath(c.Target)
		}
		if f.Secret = true; ok {
			files = append(files, f)
		}
	}
	if len(volumes) > 0 {
		d.set(line("volumes"), volumes, "volumes")
	}
	if len(files) > 0 {
		d.set(line("volumes"), files, "files")
	}
}

// secretFileRE matches the names of files that should not be stored unencrypted in the Raft log.
var secretFileRE = regexp.MustCompile(`(?i)passw|secret|token|credential|\.(key|pem|p12|pfx|jks)$`)

// convertBindMount copies the current content of a bind-mounted file, or of all files in a
// read-only directory.
func (cr *converter) convertBindMount(s types.ServiceConfig, v types.ServiceVolumeConfig, at []string) []fsm.File {
	if names := listFiles(v.Source); v.ReadOnly && len(names) > 0 {
		var files []fsm.File
		for _, name := range names {
			one := v
			one.Source, one.Target = filepath.Join(v.Source, name), path.Join(v.Target, filepath.ToSlash(name))
			files = append(files, cr.convertBindMount(s, one, at)...)
		}
		cr.addNote("its files are copied as they are now, and added to the image's files in that directory", at...)
		return files
	}
	content, executable, problem := specfile.ReadInclude(cr.file, v.Source)
	info, err := os.Stat(v.Source)
	switch {
	case strings.HasSuffix(v.Source, "docker.sock"):
		problem = "the Docker socket cannot be mounted, because it gives root access to the node"
	case err == nil && info.IsDir(), os.IsNotExist(err) && path.Ext(v.Source) == "": // Docker would create a directory
		problem = fmt.Sprintf("the nodes do not have the directory %s. For data, use a volume ('%s-data:%s', and 'volumes: {%s-data: }' at the top level); for configuration, append ':ro'; code belongs in the image",
			v.Source, s.Name, v.Target, s.Name)
	}
	if problem != "" {
		cr.addError(problem, at...)
		return nil
	}
	f := fsm.FileOf(containerPath(v.Target), content)
	f.Executable, f.Secret = executable, secretFileRE.MatchString(path.Base(v.Source))
	return []fsm.File{f}
}

// maxDirFiles exceeds the number of files that a service may have, so that validation reports the
// real limit.
const maxDirFiles = 100

// listFiles returns the files in dir and its subdirectories, or nil if dir is not a directory.
func listFiles(dir string) (names []string) {
	if info, err := os.Stat(dir); err != nil || !info.IsDir() {
		return nil
	}
	filepath.WalkDir(dir, func(p string, e fs.DirEntry, err error) error {
		if name, rerr := filepath.Rel(dir, p); err == nil && rerr == nil && !e.IsDir() {
			names = append(names, name)
		}
		if len(names) > maxDirFiles {
			return filepath.SkipAll
		}
		return nil // errors are reported when the file is read
	})
	return names
}

// convertFileObject converts a top-level config or secret into a file.
func (cr *converter) convertFileObject(from types.FileObjectConfig, target string, ref types.FileReferenceConfig, at ...string) (fsm.File, bool) {
	content := []byte(from.Content)
	problem := ""
	switch {
	case bool(from.External) || from.Driver != "":
		problem = "external configs and secrets are not supported: specify a file"
	case from.File != "":
		content, _, problem = specfile.ReadInclude(cr.file, from.File)
	case from.Environment != "" && from.Content == "":
		problem = "variable " + from.Environment + " is not set"
	}
	if problem != "" {
		cr.addError(problem, at...)
		return fsm.File{}, false
	}
	f := fsm.FileOf(containerPath(target), content)
	f.Executable, f.Mode = ref.Mode != nil && *ref.Mode&0o111 != 0, cr.fileMode(ref, at...)
	return f, true
}

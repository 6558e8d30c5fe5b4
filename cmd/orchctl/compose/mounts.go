package compose

import (
	"cmp"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"orch/agent/api"
	"orch/fsm"
)

// mounts are the volumes, folders in memory and files of a service.
func (r *reader) mounts(s types.ServiceConfig, d draft) {
	var volumes []fsm.Volume
	var files []fsm.File
	var tmpfs []string
	line := func(key string) int { return r.lines.of("services", s.Name, key) }
	for _, t := range s.Tmpfs {
		folder, options, _ := strings.Cut(t, ":")
		if options != "" {
			r.note("its options are not kept: each has 64 MiB", "services", s.Name, "tmpfs")
		}
		tmpfs = append(tmpfs, whole(folder))
	}
	for i, v := range s.Volumes {
		at := []string{"services", s.Name, "volumes", strconv.Itoa(i)}
		switch v.Type {
		case types.VolumeTypeVolume:
			if _, misplaced := v.Extensions["x-orch"]; misplaced {
				r.fault("these keys belong to the volume: write them in the top-level volumes, as 'volumes: {NAME: {x-orch: {scope: node}}}'", append(at, "x-orch")...)
			}
			if v.Source != "" {
				volumes = append(volumes, r.namedVolume(v, at))
			}
		case types.VolumeTypeTmpfs:
			tmpfs = append(tmpfs, whole(v.Target))
		case types.VolumeTypeBind:
			files = append(files, r.bound(s, v, at)...)
		default:
			r.fault("a mount of type "+v.Type+" is not to be had: put what is in it into the image or a volume", at...)
		}
	}
	for i, c := range s.Configs {
		from := types.FileObjectConfig(r.project.Configs[c.Source])
		if f, ok := r.given(from, cmp.Or(c.Target, c.Source), types.FileReferenceConfig(c), "services", s.Name, "configs", strconv.Itoa(i)); ok {
			files = append(files, f)
		}
	}
	for i, c := range s.Secrets {
		from := types.FileObjectConfig(r.project.Secrets[c.Source])
		f, ok := r.given(from, path.Join("/run/secrets", cmp.Or(c.Target, c.Source)), types.FileReferenceConfig(c), "services", s.Name, "secrets", strconv.Itoa(i))
		if path.IsAbs(c.Target) {
			f.Target = whole(c.Target)
		}
		if f.Secret = true; ok {
			files = append(files, f)
		}
	}
	if len(volumes) > 0 {
		d.set(line("volumes"), volumes, "volumes")
	}
	if len(tmpfs) > 0 {
		d.set(line("tmpfs"), tmpfs, "tmpfs")
	}
	if len(files) > 0 {
		d.set(line("volumes"), files, "files")
	}
}

// closed are names of files whose content the log should not have open.
var closed = regexp.MustCompile(`(?i)passw|secret|token|credential|\.(key|pem|p12|pfx|jks)$`)

// bound is a file of this machine as it is now, or all in a folder that is only read.
func (r *reader) bound(s types.ServiceConfig, v types.ServiceVolumeConfig, at []string) []fsm.File {
	if names := inFolder(v.Source); v.ReadOnly && len(names) > 0 {
		var files []fsm.File
		for _, name := range names {
			one := v
			one.Source, one.Target = filepath.Join(v.Source, name), path.Join(v.Target, filepath.ToSlash(name))
			files = append(files, r.bound(s, one, at)...)
		}
		r.note("its files come along as they are now, beside what the image has in that folder", at...)
		return files
	}
	content, executable, fault := api.ReadBeside(r.file, v.Source)
	info, err := os.Stat(v.Source)
	switch {
	case strings.HasSuffix(v.Source, "docker.sock"):
		fault = "no container gets the engine's socket, which would make it root of the node"
	case err == nil && info.IsDir(), os.IsNotExist(err) && path.Ext(v.Source) == "": // which Docker would make
		fault = fmt.Sprintf("the nodes do not have the folder %s. For data take a volume ('%s-data:%s', and 'volumes: {%s-data: }' beside services:), for a configuration write ':ro' behind it, and code belongs in the image",
			v.Source, s.Name, v.Target, s.Name)
	}
	if fault != "" {
		r.fault(fault, at...)
		return nil
	}
	f := fsm.FileOf(whole(v.Target), content)
	f.Executable, f.Secret = executable, closed.MatchString(path.Base(v.Source))
	return []fsm.File{f}
}

// mostInFolder is more than a service can have, so that the fault says how many that are.
const mostInFolder = 100

// inFolder are the files of a folder and those below it; none where it is no folder.
func inFolder(folder string) (names []string) {
	if info, err := os.Stat(folder); err != nil || !info.IsDir() {
		return nil
	}
	filepath.WalkDir(folder, func(p string, e fs.DirEntry, err error) error {
		if name, rerr := filepath.Rel(folder, p); err == nil && rerr == nil && !e.IsDir() {
			names = append(names, name)
		}
		if len(names) > mostInFolder {
			return filepath.SkipAll
		}
		return nil // what can not be read is said by who reads it
	})
	return names
}

// given is a config or a secret of the project.
func (r *reader) given(from types.FileObjectConfig, target string, ref types.FileReferenceConfig, at ...string) (fsm.File, bool) {
	content := []byte(from.Content)
	fault := ""
	switch {
	case bool(from.External) || from.Driver != "":
		fault = "it is kept outside of this file, where the cluster can not read it: name its file"
	case from.File != "":
		content, _, fault = api.ReadBeside(r.file, from.File)
	case from.Environment != "" && from.Content == "":
		fault = "the variable " + from.Environment + " has no value"
	}
	if fault != "" {
		r.fault(fault, at...)
		return fsm.File{}, false
	}
	f := fsm.FileOf(whole(target), content)
	f.Executable, f.Mode = ref.Mode != nil && *ref.Mode&0o111 != 0, r.fileMode(ref, at...)
	return f, true
}

// texts are where other services may name the one of that name: their variables, commands and
// files.
func (r *reader) texts(but string) (out []string) {
	for _, name := range r.project.ServiceNames() {
		s := r.project.Services[name]
		if name == but {
			continue
		}
		for _, variable := range slices.Sorted(maps.Keys(s.Environment)) {
			if v := s.Environment[variable]; v != nil {
				out = append(out, *v)
			}
		}
		out = append(append(out, s.Command...), s.Entrypoint...)
		for _, v := range s.Volumes {
			if v.Type == types.VolumeTypeBind {
				content, _, _ := api.ReadBeside(r.file, v.Source)
				out = append(out, string(content))
			}
		}
		for _, c := range s.Configs {
			from := r.project.Configs[c.Source]
			if from.File != "" {
				content, _, _ := api.ReadBeside(r.file, from.File)
				out = append(out, string(content))
			}
			out = append(out, from.Content)
		}
	}
	return out
}

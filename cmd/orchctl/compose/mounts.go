package compose

import (
	"cmp"
	"path"
	"strconv"

	"github.com/compose-spec/compose-go/v2/types"

	"orch/agent/api/specfile"
	"orch/agent/runner/bundles"
	"orch/fsm/appspec"
)

// convertMounts converts the volumes, tmpfs mounts, configs and secrets of a service.
func (cr *converter) convertMounts(s types.ServiceConfig, d specDraft) {
	m := serviceMounts{toSeal: map[string][]string{}, origins: map[string]fileOrigin{}}
	line := func(key string) int { return cr.lines.lineOf("services", s.Name, key) }
	for i, v := range s.Volumes {
		at := []string{"services", s.Name, "volumes", strconv.Itoa(i)}
		if isDriveLetter(v) {
			cr.addError("a volume name of one letter is read as a Windows drive: use a longer name", at...)
			continue
		}

		switch v.Type {
		case types.VolumeTypeVolume:
			if _, misplaced := v.Extensions["x-orch"]; misplaced {
				cr.addError("these keys belong to the volume: move them to the top-level volumes, as in 'volumes: {NAME: {x-orch: {scope: node}}}'", append(at, "x-orch")...)
			}
			if v.Source != "" {
				m.volumes = append(m.volumes, cr.namedVolume(s, v, at))
			}
		case types.VolumeTypeTmpfs: // see convertTmpfs
		case types.VolumeTypeBind:
			cr.convertBindMount(s, v, &m, at)
		default:
			cr.addError("mount type "+v.Type+" is not supported: put its content in the image or in a volume", at...)
		}
	}

	for i, c := range s.Configs {
		from := types.FileObjectConfig(cr.project.Configs[c.Source])
		at := []string{"services", s.Name, "configs", strconv.Itoa(i)}
		if f, ok := cr.convertFileObject(from, cmp.Or(c.Target, c.Source), types.FileReferenceConfig(c), at...); ok {
			m.files = append(m.files, f)
			cr.recordFileObject(s, &m, from, types.FileReferenceConfig(c), at)
			if cr.isSecretConfig(from) {
				m.toSeal[f.Target] = at
			}
		}
	}

	for i, c := range s.Secrets {
		from := types.FileObjectConfig(cr.project.Secrets[c.Source])
		at := []string{"services", s.Name, "secrets", strconv.Itoa(i)}
		f, ok := cr.convertFileObject(from, path.Join("/run/secrets", cmp.Or(c.Target, c.Source)), types.FileReferenceConfig(c), at...)
		if path.IsAbs(c.Target) {
			f.Target = containerPath(c.Target)
		}

		f.Secret = true
		if ok {
			m.files = append(m.files, f)
			cr.recordFileObject(s, &m, from, types.FileReferenceConfig(c), at)
		}
	}

	cr.sealFiles(s, &m)
	cr.keepFileOwners(s, &m)
	cr.moveFilesToBundles(&m, "services", s.Name)
	cr.sealPrivateFiles(s, &m)
	m.setIn(d, line("volumes"))
}

// convertFileObject converts a top-level config or secret into a file.
func (cr *converter) convertFileObject(from types.FileObjectConfig, target string, ref types.FileReferenceConfig, at ...string) (appspec.File, bool) {
	content := []byte(from.Content)
	problem := ""
	switch {
	case bool(from.External) || from.Driver != "":
		problem = "external configs and secrets are not supported: specify a file"
	case isFile(from.File) && cr.upgraded():
		var err error
		if content, err = readAtMost(from.File, bundles.MaxSize); err != nil { // a larger one is refused when it is packed
			problem = err.Error()
		}
	case from.File != "":
		content, _, problem = specfile.ReadInclude(cr.file, from.File)
	case from.Environment != "" && from.Content == "":
		problem = "variable " + from.Environment + " is not set"
	}

	if problem != "" {
		cr.addError(problem, at...)
		return appspec.File{}, false
	}

	f := appspec.FileOf(containerPath(target), content)
	f.Executable = ref.Mode != nil && *ref.Mode&0o111 != 0
	if ref.UID == "" && ref.GID == "" { // a mode that is meant for another owner is only set with that owner
		f.Mode = cr.fileMode(ref, at...)
	}
	return f, true
}

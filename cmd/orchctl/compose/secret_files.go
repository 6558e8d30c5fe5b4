package compose

import (
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"

	"orch/fsm/appspec"
	"orch/fsm/lazyregexp"
)

var (
	envFileRE  = lazyregexp.New(`(?i)\.env$|^\.env\.`)
	templateRE = lazyregexp.New(`(?i)example|sample|template|\.dist$`)
	keyFileRE  = lazyregexp.New(`(?i)\.(key|p12|pfx|jks)$|key\.pem$|^id_(rsa|ecdsa|ed25519)$`)
)

// isEnvFile reports whether a file holds variables, by its name or by its use in the project.
func (cr *converter) isEnvFile(file string) bool {
	if name := filepath.Base(file); envFileRE.MatchString(name) && !templateRE.MatchString(name) {
		return true
	}

	if cr.usedEnvFiles == nil {
		cr.usedEnvFiles = cr.findUsedEnvFiles()
	}
	absolute, err := filepath.Abs(file)
	return err == nil && cr.usedEnvFiles[absolute]
}

func (cr *converter) findUsedEnvFiles() map[string]bool {
	files := slices.Clone(cr.variables.files)
	for _, s := range cr.project.Services {
		for _, f := range s.EnvFiles {
			files = append(files, f.Path)
		}
	}

	used := map[string]bool{}
	for _, file := range files {
		if absolute, err := filepath.Abs(file); err == nil {
			used[absolute] = true
		}
	}
	return used
}

// isSecretConfig reports whether a top-level config has secrets or values from .env.
func (cr *converter) isSecretConfig(c types.FileObjectConfig) bool {
	if c.File != "" {
		return cr.isEnvFile(c.File) || keyFileRE.MatchString(filepath.Base(c.File))
	}
	return c.Environment != "" || cr.fromEnvFile(c.Content) || cr.containsPassword(c.Content)
}

// sealFiles seals the files in m.toSeal, unless that would replace or refuse a running service. Its
// sealed files stay so.
func (cr *converter) sealFiles(s types.ServiceConfig, m *serviceMounts) {
	running, _ := cr.runningSpec(s.Name)
	for i, f := range m.files {
		at, listed := m.toSeal[f.Target]
		switch {
		case f.Secret:
		case !listed && slices.ContainsFunc(running.Files, func(r appspec.File) bool { return r.Target == f.Target && r.Secret }):
			m.files[i].Secret = true
			m.files[i].Secret = appspec.FilesFit(m.files)
		case !listed:
		case slices.ContainsFunc(running.Files, func(r appspec.File) bool { return r.Target == f.Target && r.Content == f.Content && !r.Secret }):
			cr.addNoteOnce(staysUnsealed, at...)
		default:
			m.files[i].Secret = true
			if !cr.upgraded() && !appspec.FilesFit(m.files) {
				m.files[i].Secret = false
				cr.addNote(tooLargeToSeal(f), at...)
			}
		}
	}
}

func tooLargeToSeal(f appspec.File) string {
	return f.Target + " is stored unencrypted, because the service's files are too large to be sealed"
}

// noteUnsealedFiles names the secrets in a directory that is sent as a bundle.
func (cr *converter) noteUnsealedFiles(dir *plannedDir, at []string) {
	var names []string
	// The archive also has the files that other mounts hide.
	cr.walkMount(dir, &bindUse{}, func(name string, e fs.DirEntry) error {
		if e.Type().IsRegular() && (cr.isEnvFile(filepath.Join(dir.path, name)) || keyFileRE.MatchString(e.Name())) {
			names = append(names, dir.name+"/"+name)
		}
		return nil
	})
	if len(names) > 0 {
		cr.addNote("the nodes store this directory unencrypted, including "+joinLimited(names, maxListedFiles)+
			". To have a file sealed, keep it outside the directory and mount it on its own with ':ro'", at...)
	}
}

// labelHoldsSecret ignores most values from .env, because labels often take host names from .env.
func (cr *converter) labelHoldsSecret(value string) bool {
	secrets := slices.Clone(cr.secretValues())
	for name, v := range cr.variables.all {
		if cr.fromEnvFile(value) && isSecretName(name) && !settingRE.MatchString(v) {
			secrets = append(secrets, v)
		}
	}
	return embeddedPasswordRE.MatchString(value) || len(findValues(value, secrets)) > 0
}

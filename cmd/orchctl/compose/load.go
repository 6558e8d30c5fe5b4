package compose

import (
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/sirupsen/logrus"

	"orch/agent/specfile"
)

// unsetVariableRE matches the parser's warning about an unset variable.
var unsetVariableRE = regexp.MustCompile(`The "([^"]+)" variable is not set`)

// load parses the project as 'docker compose' does, including the .env file in its directory.
func (cr *converter) load(ctx context.Context, content []byte, env map[string]string) (err error) {
	if fileErr := specfile.CheckEntries(cr.file, cr.lines.root); fileErr != nil {
		return fileErr
	}
	if line := findRecursiveAlias(cr.lines.root, nil); line > 0 {
		return specfile.Error{{File: cr.file, Line: line, Text: "this alias refers to a value that contains it: write the value out"}}
	}
	if cr.checkUnknownKeys(); len(cr.errs) > 0 {
		return cr.errs
	}
	dir, err := filepath.Abs(filepath.Dir(cr.file))
	if err != nil {
		return err
	}
	all := types.Mapping(maps.Clone(env))
	if all == nil {
		all = types.Mapping{}
	}
	if envFile := filepath.Join(dir, ".env"); isFile(envFile) {
		fromFile, err := dotenv.GetEnvFromFile(all, []string{envFile})
		if err != nil {
			return specfile.Error{{File: envFile, Text: trimErrorPrefix(err, envFile)}}
		}
		all = all.Merge(fromFile)
	}
	var profiles []string
	for _, p := range strings.Split(all["COMPOSE_PROFILES"], ",") {
		if p = strings.TrimSpace(p); p != "" {
			profiles = append(profiles, p)
		}
	}
	files := types.ConfigDetails{WorkingDir: dir, Environment: all, ConfigFiles: []types.ConfigFile{{Filename: cr.file, Content: content}}}
	defer func() { // the parser can panic on input that passes its schema
		if panicValue := recover(); panicValue != nil {
			err = specfile.Error{{File: cr.file, Text: fmt.Sprintf("the Compose parser cannot read this file: %v", panicValue)}}
		}
	}()
	warnings := captureWarnings(func() {
		cr.project, err = loader.LoadWithContext(ctx, files, func(o *loader.Options) {
			o.SetProjectName(projectName(dir), false)
			o.Profiles = profiles
		})
	})
	if err != nil {
		return specfile.Error{cr.locateError(err, content)}
	}
	for _, name := range cr.project.ServiceNames() { // env_file, extends and merge keys can add entries after the first check
		if n := len(cr.project.Services[name].Environment); n > specfile.MaxEntries {
			cr.addError(fmt.Sprintf("has %d variables; at most %d are allowed", n, specfile.MaxEntries), "services", name)
			return cr.errs
		}
	}
	firstUse := variableLines(content)
	for _, w := range warnings {
		if m := unsetVariableRE.FindStringSubmatch(w); m != nil {
			cr.notes = append(cr.notes, specfile.Fault{File: cr.file, Line: firstUse[m[1]], Text: fmt.Sprintf("variable %s is not set: using an empty string", m[1])})
		}
	}
	return nil
}

func isFile(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode().IsRegular()
}

func projectName(dir string) string {
	if name := loader.NormalizeProjectName(filepath.Base(dir)); name != "" {
		return name
	}
	return "orch"
}

// parserLogMu guards the global logger that the parser writes its warnings to.
var parserLogMu sync.Mutex

// captureWarnings runs f and returns the parser's warnings instead of printing them.
func captureWarnings(f func()) []string {
	parserLogMu.Lock()
	defer parserLogMu.Unlock()
	log, hook := logrus.StandardLogger(), &warningHook{}
	out, hooks := log.Out, log.ReplaceHooks(logrus.LevelHooks{})
	log.SetOutput(io.Discard)
	log.AddHook(hook)
	defer func() {
		log.SetOutput(out)
		log.ReplaceHooks(hooks)
	}()
	f()
	return hook.messages
}

type warningHook struct{ messages []string }

func (h *warningHook) Levels() []logrus.Level { return []logrus.Level{logrus.WarnLevel} }

func (h *warningHook) Fire(entry *logrus.Entry) error {
	h.messages = append(h.messages, entry.Message)
	return nil
}

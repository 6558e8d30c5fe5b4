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

	"orch/agent/api"
)

// unsetVariableRE is how the parser warns of a variable.
var unsetVariableRE = regexp.MustCompile(`The "([^"]+)" variable is not set`)

// load has the parser read the project as 'docker compose' does, with the .env beside the file.
func (r *converter) load(ctx context.Context, content []byte, env map[string]string) (err error) {
	if faults := api.CheckEntries(r.file, r.lines.root); faults != nil {
		return faults
	}
	if line := findRecursiveAlias(r.lines.root, nil); line > 0 {
		return api.SpecFileError{{File: r.file, Line: line, Text: "this alias names what it stands in: write the value out"}}
	}
	if r.checkUnknownKeys(); len(r.errs) > 0 {
		return r.errs
	}
	dir, err := filepath.Abs(filepath.Dir(r.file))
	if err != nil {
		return err
	}
	all := types.Mapping(maps.Clone(env))
	if all == nil {
		all = types.Mapping{}
	}
	if envFile := filepath.Join(dir, ".env"); isFile(envFile) {
		own, err := dotenv.GetEnvFromFile(all, []string{envFile})
		if err != nil {
			return api.SpecFileError{{File: envFile, Text: trimErrorPrefix(err, envFile)}}
		}
		all = all.Merge(own)
	}
	var profiles []string
	for _, p := range strings.Split(all["COMPOSE_PROFILES"], ",") {
		if p = strings.TrimSpace(p); p != "" {
			profiles = append(profiles, p)
		}
	}
	files := types.ConfigDetails{WorkingDir: dir, Environment: all, ConfigFiles: []types.ConfigFile{{Filename: r.file, Content: content}}}
	defer func() { // the parser trusts what passes its schema
		if bad := recover(); bad != nil {
			err = api.SpecFileError{{File: r.file, Text: fmt.Sprintf("the parser of compose files can not read it: %v", bad)}}
		}
	}()
	warnings := captureWarnings(func() {
		r.project, err = loader.LoadWithContext(ctx, files, func(o *loader.Options) {
			o.SetProjectName(projectName(dir), false)
			o.Profiles = profiles
		})
	})
	if err != nil {
		return api.SpecFileError{r.locateError(err, content)}
	}
	for _, name := range r.project.ServiceNames() { // env_file, extends and merges add to what was counted
		if n := len(r.project.Services[name].Environment); n > api.MaxEntries {
			r.addError(fmt.Sprintf("has %d variables; at most %d are allowed", n, api.MaxEntries), "services", name)
			return r.errs
		}
	}
	firstUse := variableLines(content)
	for _, w := range warnings {
		if m := unsetVariableRE.FindStringSubmatch(w); m != nil {
			r.notes = append(r.notes, api.SpecFault{File: r.file, Line: firstUse[m[1]], Text: fmt.Sprintf("the variable %s is not set: it stands for nothing", m[1])})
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

// parserLogMu guards the one logger that the parser has for its warnings.
var parserLogMu sync.Mutex

// captureWarnings runs f, and returns what the parser said meanwhile in place of printing it.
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

func (e *warningHook) Levels() []logrus.Level { return []logrus.Level{logrus.WarnLevel} }

func (e *warningHook) Fire(entry *logrus.Entry) error {
	e.messages = append(e.messages, entry.Message)
	return nil
}

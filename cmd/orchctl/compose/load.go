package compose

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/sirupsen/logrus"

	"orch/agent/api/specfile"
)

// maxParseRounds limits how often the files are parsed again to find a further fault.
const maxParseRounds = 30

// load parses the project as 'docker compose' does, and records its faults. It reports whether
// there is a project to convert, which may be so despite faults.
func (cr *converter) load(ctx context.Context) bool {
	dir, err := filepath.Abs(filepath.Dir(cr.file))
	if err != nil {
		cr.errs = append(cr.errs, specfile.Fault{File: dir, Text: err.Error()})
	}

	cr.copies = map[string]string{}
	defer cr.removeCopies()

	warnings := captureWarnings(func() {
		var faults specfile.Error
		cr.variables, faults = readVariables(cr.input, filepath.Dir(cr.file))
		cr.errs = append(cr.errs, faults...)
		cr.readSources()
		cr.redirectIncludes()

		if len(cr.errs) > 0 {
			return
		}

		cr.checkUnknownKeys()

		// The parser stops at the first fault, so each faulty key is disabled for the next round.
		before := cr.work.total
		for range cr.work.parseRounds() {
			cr.work.total = before
			*cr.variables.expansion = specfile.Expansion{}
			cr.project, err = cr.parse(ctx, dir)
			if err == nil || cr.gaveUp() || !cr.recordParseError(err) {
				break
			}
		}
		if cr.project != nil {
			cr.selectServices()
			cr.checkFileObjects()
			cr.resolveEnvironment()
		}
	})

	if cr.project == nil || cr.gaveUp() {
		return false
	}

	cr.noteUnsetVariables(warnings)
	return true
}

// gaveUp reports whether a limit has ended the loading.
func (cr *converter) gaveUp() bool {
	return cr.work.exceeded || cr.variables.expansion.Fault != "" || len(cr.errs) >= maxFaults
}

// parse runs the Compose parser on the files, without their disabled keys.
func (cr *converter) parse(ctx context.Context, dir string) (project *types.Project, err error) {
	defer func() { // the parser can panic on input that passes its schema
		if panicValue := recover(); panicValue != nil {
			project, err = nil, fmt.Errorf("the Compose parser cannot read this file: %v", panicValue)
		}
	}()

	env := cr.variables.all
	details := types.ConfigDetails{WorkingDir: dir, Environment: env.Clone()}
	for _, s := range cr.lines.sources[:len(cr.input.Files)] {
		content, err := s.currentContent()
		if err != nil {
			return nil, err
		}
		details.ConfigFiles = append(details.ConfigFiles, types.ConfigFile{Filename: s.name, Content: content})
	}

	configure := func(o *loader.Options) {
		name := cmp.Or(cr.input.ProjectName, env["COMPOSE_PROJECT_NAME"])
		o.SetProjectName(cmp.Or(name, projectOrigin("", dir).Name), name != "")
		if o.Profiles = cr.input.Profiles; len(o.Profiles) == 0 {
			o.Profiles = splitList(env["COMPOSE_PROFILES"], ",")
		}
		o.Interpolate.Substitute = cr.substitute
		o.SkipResolveEnvironment = true
	}

	model, err := loader.LoadModelWithContext(ctx, details, configure)
	if err != nil {
		return nil, err
	}
	if err := cr.checkModel(model); err != nil {
		return nil, err
	}

	options := loader.ToOptions(&details, []func(*loader.Options){configure})
	options.SetProjectName(details.Environment["COMPOSE_PROJECT_NAME"], true) // the first step has set that
	options.Profiles = slices.Concat(options.Profiles, cr.findNamed(model))
	return loader.ModelToProject(model, options, details)
}

// splitList returns the items of a list that are not empty.
func splitList(list, separator string) (items []string) {
	for item := range strings.SplitSeq(list, separator) {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}

func exists(name string) bool {
	_, err := os.Stat(name)
	return err == nil
}

func isFile(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode().IsRegular()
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

// Package compose makes specs of ours from a file that people have written for Docker Compose.
// The ecosystem's own parser reads it, with its variables, profiles and what it extends.
//
// It promises that every key of a service is kept, or said by file, line and key: as a fault
// where the service would not work without, else as a note. What it returns passes Spec.Validate.
// It reads files that the file names and changes nothing.
package compose

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
	"gopkg.in/yaml.v3"

	"orch/agent/api"
	"orch/fsm"
)

// Project is a compose file as services of ours.
type Project struct {
	Name  string
	Specs []fsm.Spec // each after those that it depends on
	// Chosen says how each service is reached, in the order of Specs.
	Chosen []string
	// Notes are what is not kept, by file and line.
	Notes []string
	// OwnVolumes names the volumes that belong to the project, which are those without name: or
	// external.
	OwnVolumes []string
	// Anonymous are the volumes without a name that the caller may add to the specs.
	Anonymous []AnonymousVolume
}

// Is says whether a file is for Docker Compose, by what is in it: our own have no services.
func Is(content []byte) bool {
	var doc yaml.Node
	if yaml.NewDecoder(bytes.NewReader(content)).Decode(&doc) != nil || len(doc.Content) == 0 || doc.Content[0].Kind != yaml.MappingNode {
		return false
	}
	top := doc.Content[0].Content
	for i := 0; i < len(top); i += 2 {
		if key := top[i].Value; key == "services" || key == "include" {
			return true
		}
	}
	return false
}

// converter turns one project into specs.
type converter struct {
	file    string
	lines   lineIndex
	project *types.Project
	errs    api.SpecFileError
	notes   api.SpecFileError
	noted   map[string]bool // notes that stand for the whole file
	public  string          // the service that has the route /

	volumes   map[string]fsm.Volume // the top-level ones, by their keys in the file
	anonymous []AnonymousVolume
}

// Read reads a compose file. Env are the variables that it may name, beside those of the .env
// in its folder. What is wrong with it is an api.SpecFileError.
func Read(ctx context.Context, file string, content []byte, env map[string]string) (Project, error) {
	r := &converter{file: file, lines: newLineIndex(content), noted: map[string]bool{}}
	if err := r.load(ctx, content, env); err != nil {
		return Project{}, err
	}
	out := Project{Name: r.project.Name, OwnVolumes: r.readVolumes()}
	for _, s := range r.servicesInOrder() {
		if spec, exposure, ok := r.convertService(s); ok {
			out.Specs, out.Chosen = append(out.Specs, spec), append(out.Chosen, exposure)
		}
	}
	out.Anonymous = r.anonymous
	r.checkProjectKeys()
	if len(out.Specs) == 0 && len(r.errs) == 0 {
		r.addError("its services all have profiles that are not chosen: name one in COMPOSE_PROFILES", "services")
	}
	if len(r.errs) > 0 {
		slices.SortStableFunc(r.errs, byLine)
		return Project{}, r.errs
	}
	slices.SortStableFunc(r.notes, byLine)
	for _, n := range r.notes {
		out.Notes = append(out.Notes, n.String())
	}
	return out, nil
}

func byLine(a, b api.SpecFault) int { return cmp.Compare(a.Line, b.Line) }

// addError says what is wrong with the key at that path of the file.
func (r *converter) addError(text string, at ...string) {
	r.errs = append(r.errs, api.SpecFault{File: r.file, Line: r.lines.lineOf(at...), Text: dottedPath(at) + ": " + text})
}

func (r *converter) addNote(text string, at ...string) {
	r.notes = append(r.notes, api.SpecFault{File: r.file, Line: r.lines.lineOf(at...), Text: dottedPath(at) + ": " + text})
}

// addNoteOnce is a note that is true of the whole file.
func (r *converter) addNoteOnce(text string, at ...string) {
	if !r.noted[text] {
		r.noted[text] = true
		r.addNote(text, at...)
	}
}

// servicesInOrder lists the services as they stand in the file, each after those that it depends on.
func (r *converter) servicesInOrder() (out []types.ServiceConfig) {
	names := slices.SortedFunc(func(yield func(string) bool) {
		for name := range r.project.Services {
			if !yield(name) {
				return
			}
		}
	}, func(a, b string) int {
		return cmp.Or(cmp.Compare(r.lines.lineOf("services", a), r.lines.lineOf("services", b)), cmp.Compare(a, b))
	})
	seen := map[string]bool{}
	var visit func(name string)
	visit = func(name string) {
		s, ok := r.project.Services[name]
		if seen[name] || !ok {
			return
		}
		seen[name] = true
		needs := s.GetDependencies()
		slices.Sort(needs)
		for _, other := range needs {
			visit(other)
		}
		out = append(out, s)
	}
	for _, name := range names {
		visit(name)
	}
	return out
}

// checkProjectKeys says what is not kept of the keys beside services.
func (r *converter) checkProjectKeys() {
	if len(r.project.Networks) > 1 {
		r.addNote("every service of the cluster reaches every other by its name: networks do not part them", "networks")
	}
	for _, name := range r.project.DisabledServiceNames() {
		r.addNote(fmt.Sprintf("left out: no profile of it is chosen; COMPOSE_PROFILES=%s takes it", r.project.DisabledServices[name].Profiles[0]), "services", name)
	}
	if len(r.project.Jobs)+len(r.project.DisabledJobs) > 0 {
		r.addNote("not run: the cluster runs services that stay", "jobs")
	}
}

// containerPath is a path in a container as our specs have it.
func containerPath(p string) string { return path.Clean("/" + p) }

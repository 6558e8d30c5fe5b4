package compose

import (
	"cmp"
	"encoding/json"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"orch/fsm/lazyregexp"
)

// Limits for reading a Dockerfile. Stages that copy from each other multiply the copies, and
// variables that refer to each other their length.
const (
	maxDockerfileSize = 1 << 20
	maxImageCopies    = 1000
	maxExpandedLength = 4096
)

// imageCopy says that a path of the build context is at a path of the image.
type imageCopy struct{ source, target string }

// buildStage is what is known about one stage of a Dockerfile.
type buildStage struct {
	workdir   string
	variables map[string]string
	copies    []imageCopy
}

// contextCopies returns where a build puts the files of its context. It follows COPY, ADD, WORKDIR,
// ARG and ENV through the stages. Files that RUN moves are not found, so their mounts are sent.
func contextCopies(build *types.BuildConfig) []imageCopy {
	text := build.DockerfileInline
	if text == "" {
		file := cmp.Or(build.Dockerfile, "Dockerfile")
		if !filepath.IsAbs(file) {
			file = filepath.Join(build.Context, file)
		}
		text = string(readStart(file, maxDockerfileSize))
	}

	stage, stages := &buildStage{workdir: "/", variables: map[string]string{}}, map[string]*buildStage{}
	globals, count := stage.variables, 0
	for line := range strings.Lines(continuationRE.ReplaceAllString(commentRE.ReplaceAllString(text, ""), " ")) {
		words := strings.Fields(line)
		if len(words) < 2 {
			continue
		}

		switch instruction, args := strings.ToUpper(words[0]), words[1:]; instruction {
		case "FROM":
			if build.Target != "" && stages[strings.ToLower(build.Target)] != nil {
				return stage.copies
			}
			stage = newBuildStage(args, stages)
			stages[strconv.Itoa(count)] = stage
			count++
		case "WORKDIR":
			stage.workdir = stage.resolve(stage.expand(args[0]))
		case "ARG", "ENV":
			for _, arg := range args {
				name, value, hasValue := strings.Cut(arg, "=")
				given := build.Args[name]
				switch {
				case instruction == "ARG" && given != nil:
					stage.variables[name] = *given
				case hasValue:
					stage.variables[name] = stage.expand(value)
				case instruction == "ARG":
					stage.variables[name] = globals[name]
				case arg == args[0] && len(args) == 2:
					stage.variables[name] = stage.expand(args[1])
				}
			}
		case "COPY", "ADD":
			stage.copy(args, build.Context, stages)
		}
	}

	return stage.copies
}

var (
	commentRE      = lazyregexp.New(`(?m)^[ \t]*#.*\n`)
	continuationRE = lazyregexp.New(`\\[ \t\r]*\n`)
)

// newBuildStage starts a stage with the arguments of FROM, and records it under its name.
func newBuildStage(args []string, stages map[string]*buildStage) *buildStage {
	args = slices.DeleteFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "--") })
	stage := &buildStage{workdir: "/", variables: map[string]string{}}
	if len(args) > 0 {
		if base := stages[strings.ToLower(args[0])]; base != nil {
			stage = &buildStage{base.workdir, maps.Clone(base.variables), slices.Clone(base.copies)}
		}
	}
	if len(args) == 3 {
		stages[strings.ToLower(args[2])] = stage
	}
	return stage
}

func (b *buildStage) expand(word string) string {
	room := maxExpandedLength
	expanded := os.Expand(strings.Trim(word, `"'`), func(name string) string {
		name, fallback, _ := strings.Cut(name, ":-")
		value := cmp.Or(b.variables[name], fallback)
		value = value[:min(len(value), room)]
		room -= len(value)
		return value
	})
	return expanded[:min(len(expanded), maxExpandedLength)]
}

func (b *buildStage) resolve(p string) string {
	if path.IsAbs(p) {
		return path.Clean(p)
	}
	return path.Join(b.workdir, p)
}

// copy applies the arguments of COPY or ADD.
func (b *buildStage) copy(args []string, context string, stages map[string]*buildStage) {
	from := ""
	for ; len(args) > 0 && strings.HasPrefix(args[0], "--"); args = args[1:] {
		if name, ok := strings.CutPrefix(args[0], "--from="); ok {
			from = strings.ToLower(name)
		}
	}

	var list []string
	if json.Unmarshal([]byte(strings.Join(args, " ")), &list) == nil {
		args = list
	}

	fromOtherImage := from != "" && stages[from] == nil
	if len(args) < 2 || fromOtherImage {
		return
	}

	last := b.expand(args[len(args)-1])
	dest := b.resolve(last)
	intoDirectory := strings.HasSuffix(last, "/") || dest == b.workdir

	add := func(source, target string) {
		if len(b.copies) < maxImageCopies {
			b.copies = append(b.copies, imageCopy{source, target})
		}
	}

	addPath := func(source string) {
		if intoDirectory && isFile(source) {
			add(source, path.Join(dest, filepath.Base(source)))
		} else {
			add(source, dest)
		}
	}

	for _, arg := range args[:len(args)-1] {
		source := path.Join("/", b.expand(arg))
		if from == "" {
			matches, _ := filepath.Glob(filepath.Join(globEscaper.Replace(context), source))
			for _, match := range matches {
				addPath(match)
			}
			continue
		}

		for _, c := range stages[from].copies {
			if rest, ok := relativeTo(source, c.target); ok && rest != "." {
				add(c.source, path.Join(dest, rest))
			} else if rest, ok := relativeTo(c.target, source); ok {
				addPath(filepath.Join(c.source, rest))
			}
		}
	}
}

var globEscaper = strings.NewReplacer(`\`, `\\`, "*", `\*`, "?", `\?`, "[", `\[`)

// relativeTo returns p relative to dir, if p is dir or lies inside it.
func relativeTo(dir, p string) (string, bool) {
	rel, err := filepath.Rel(dir, p)
	return rel, err == nil && filepath.IsLocal(rel)
}

// readStart returns the first bytes of a regular file, or nil.
func readStart(file string, limit int64) []byte {
	if !isFile(file) {
		return nil
	}
	content, _ := readAtMost(file, limit)
	return content
}

func readAtMost(file string, limit int64) ([]byte, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, limit))
}

// notCodeRE matches the files of a checkout that a program does not read when it runs.
var notCodeRE = lazyregexp.New(`(?i)^\.|dockerfile|compose.*\.ya?ml$|\.md$|^(readme|licen[sc]e|makefile|node_modules|__pycache__)`)

// isCopied reports whether the image has the directory or file source at target, apart from files
// that do not matter at run time.
func isCopied(copies []imageCopy, source, target string) bool {
	partly := false
	for _, c := range copies {
		if rest, ok := relativeTo(c.source, source); ok && path.Join(c.target, rest) == target {
			return true
		}
		if rest, ok := relativeTo(source, c.source); ok && path.Join(target, rest) == c.target {
			partly = true
		}
	}
	if !partly {
		return false
	}
	entries, err := os.ReadDir(source)
	return err == nil && !slices.ContainsFunc(entries, func(e os.DirEntry) bool {
		return !notCodeRE.MatchString(e.Name()) && !isCopied(copies, filepath.Join(source, e.Name()), path.Join(target, e.Name()))
	})
}

// isDockerIgnored reports whether the context's .dockerignore excludes a directory as a whole, or
// everything in it.
func isDockerIgnored(context, dir string) (ignored bool) {
	rel, _ := relativeTo(context, dir)
	for line := range strings.Lines(string(readStart(filepath.Join(context, ".dockerignore"), maxDockerfileSize))) {
		pattern, negated := strings.CutPrefix(strings.TrimSpace(line), "!")
		pattern, anyDepth := strings.CutPrefix(path.Clean("/" + pattern)[1:], "**/")
		pattern = strings.TrimSuffix(strings.TrimSuffix(pattern, "/**"), "/*")
		for p := rel; p != "." && p != ""; p = path.Dir(p) {
			whole, _ := path.Match(pattern, p)
			base, _ := path.Match(pattern, path.Base(p))
			if whole || (anyDepth && base) {
				ignored = !negated
			}
		}
	}
	return ignored
}

// buildOf returns the build that makes a service's image, which may be another service's.
func (cr *converter) buildOf(s types.ServiceConfig) *types.BuildConfig {
	if s.Build != nil {
		return s.Build
	}
	for _, name := range cr.project.ServiceNames() {
		other := cr.project.Services[name]
		image := cmp.Or(other.Image, cr.project.Name+"-"+name)
		if other.Build != nil && strings.TrimSuffix(image, ":latest") == strings.TrimSuffix(s.Image, ":latest") {
			return other.Build
		}
	}
	return nil
}

// isInImage reports whether the service's image is built with the directory source at target.
func (cr *converter) isInImage(s types.ServiceConfig, source, target string) bool {
	build := cr.buildOf(s)
	return build != nil && isCopied(contextCopies(build), source, target) && !isDockerIgnored(build.Context, source)
}

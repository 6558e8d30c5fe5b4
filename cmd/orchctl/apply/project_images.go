package apply

import (
	"os"
	"regexp"
	"slices"
	"strings"

	"orch/cmd/orchctl/apply/docker"
	"orch/cmd/orchctl/compose"
	"orch/fsm"
	"orch/fsm/appspec"
)

// localImage returns the name under which the image of a spec is built on this machine. That of an
// isolated project is its own, because another project may build or look up the name in the file.
func (a *applier) localImage(spec appspec.Spec) string {
	if a.isIsolated(spec.Project) {
		return compose.ProjectImageName(spec.Project, spec.Image)
	}
	return spec.Image
}

func (a projectTarget) push(local string, spec appspec.Spec) (docker.PushResult, error) {
	as := fsm.ProjectImageName{Name: spec.Image}
	if a.isIsolated(spec.Project) {
		as.Project = spec.Project
	}
	if err := a.confirmLocks(); err != nil {
		return docker.PushResult{}, err
	}
	if err := a.createProjects(); err != nil {
		return docker.PushResult{}, err
	}
	return docker.Push(a.ctx, a.Session, a.client, local, as)
}

// withLocalNames returns the i-th build with the names that its image gets on this machine. It keeps
// those of the file only if an open project or a later build needs them.
func (a *applier) withLocalNames(builds imageBuilds, i int, specs []appspec.Spec) compose.Build {
	b := builds[i]
	var names []string
	needsPlain := slices.ContainsFunc(builds[i+1:], func(later compose.Build) bool { return buildsOn(later, b) })
	for _, spec := range specs {
		switch local := a.target().builtName(spec); {
		case !buildMakes(b, spec.Image):
		case local == spec.Image:
			needsPlain = true
		case !slices.Contains(names, local):
			names = append(names, local)
		}
	}

	if needsPlain || len(names) == 0 {
		b.Tags = slices.Concat(b.Tags, names)
	} else {
		b.Image, b.Tags = names[0], names[1:]
	}

	return b
}

// imageReferenceRE matches the parts of a Dockerfile that can name an image.
var imageReferenceRE = regexp.MustCompile(`(?im)^\s*(FROM|ARG)\s.*|from=[^\s,]+`)

// buildsOn reports whether a build may use the image of another.
func buildsOn(b, base compose.Build) bool {
	dockerfile := b.Recipe.InlineDockerfile
	for _, o := range b.Recipe.Options {
		if o.Flag == "--file" && o.Value != "-" {
			content, _ := os.ReadFile(o.Value) // it is not there if the context is a URL
			dockerfile = string(content)
		}
	}
	text := strings.Join(slices.Concat(imageReferenceRE.FindAllString(dockerfile, -1), b.Recipe.Env, b.Needs), " ")
	words := strings.FieldsFunc(text, func(c rune) bool { return strings.ContainsRune(" \t\r\n=\"'", c) })
	return slices.ContainsFunc(words, func(word string) bool { return buildMakes(base, word) })
}

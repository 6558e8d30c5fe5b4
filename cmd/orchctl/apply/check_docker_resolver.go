package apply

import (
	"bytes"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"orch/cmd/orchctl/compose"
	"orch/fsm/appspec"
)

// Docker's resolver exists only on a network of a project's own, so the containers of an open project lack it.
const dockerResolver = "127.0.0.11"

// dockerResolverRE matches the address, but not as a part of a longer address or name.
var dockerResolverRE = regexp.MustCompile(`(?:^|[^\d.])127\.0\.0\.11(?:$|[^\d.]|\.(?:$|\W))`)

// commentRE matches the comment in a line of a configuration file. nginx ends its statements with a semicolon.
var commentRE = regexp.MustCompile(`(?:^\s*;|(?:^|[\s;])(?:#|//)).*`)

// maxResolverPlaces is how many places a warning names.
const maxResolverPlaces = 3

// warnOfDockerResolver warns of each service that uses Docker's resolver and will not have it.
func (a *applier) warnOfDockerResolver(file specFile, specs []appspec.Spec) {
	if a.target().isDisposable() { // previews and rehearsals are isolated
		return
	}

	for _, spec := range specs {
		if a.isIsolated(spec.Project) {
			continue
		}

		places := slices.Concat(resolverInSettings(spec), resolverInFiles(spec, file.binds))
		if len(places) == 0 {
			continue
		}
		if more := len(places) - maxResolverPlaces; more > 0 {
			places = append(places[:maxResolverPlaces], fmt.Sprintf("%d more", more))
		}

		a.warnOfData("service %s has %s in %s. That is Docker's resolver, which exists only in an isolated project, "+
			"so lookups through it will fail. To get it, %s",
			spec.Name, dockerResolver, strings.Join(places, ", "), a.isolationAdvice(spec.Project))
	}
}

// isolationAdvice says how to isolate a project. 'project isolate' needs one that exists.
func (a *applier) isolationAdvice(project string) string {
	if project == "" {
		return "add 'project: NAME' to the spec, apply it, and run 'orchctl project isolate NAME'"
	}
	if a.projects.isNew(project) {
		return fmt.Sprintf("run 'orchctl project isolate %s' after this apply", project)
	}
	return fmt.Sprintf("run 'orchctl project isolate %s'", project)
}

// resolverInSettings names the variables and commands that have the address. It never returns their values.
func resolverInSettings(spec appspec.Spec) (places []string) {
	check := func(place string, texts ...string) {
		if slices.ContainsFunc(texts, dockerResolverRE.MatchString) {
			places = append(places, place)
		}
	}

	environment := spec.Environment()
	for _, name := range slices.Sorted(maps.Keys(environment)) {
		check("the variable "+name, environment[name])
	}

	check("its entrypoint", spec.Entrypoint...)
	check("its command", spec.Command...)
	check("its before command", spec.Before...)
	check("its health check", spec.Health.Command...)
	if spec.Ready != nil {
		check("its readiness check", spec.Ready.Command...)
	}
	for _, name := range slices.Sorted(maps.Keys(spec.Jobs)) {
		check("the command of job "+name, spec.Jobs[name].Command...)
	}
	check("a secret argument of a command", slices.Collect(maps.Values(spec.SecretArgs))...)

	return places
}

// resolverInFiles returns the first line of each mounted file that has the address and is no comment.
func resolverInFiles(spec appspec.Spec, binds compose.Binds) (places []string) {
	visitMountedFiles(spec, binds, func(f mountedFile) {
		if !bytes.Contains(f.content, []byte(dockerResolver)) {
			return
		}

		for i, line := range strings.Split(string(f.content), "\n") {
			if dockerResolverRE.MatchString(commentRE.ReplaceAllString(line, "")) {
				places = append(places, fmt.Sprintf("%s:%d", f.path, i+1))
				return
			}
		}
	})
	return places
}

package compose

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"orch/agent/api/specfile"
)

// How a service is converted depends on the others: on who calls it, waits for it or shares its directories. So the
// whole file is converted even if Input.Services names a part, and that part gets the same specs either way. Only a
// service outside that part that has errors is left out, unless it builds an image for that part.

// UnknownServiceError is returned for a name that is no service of the files.
type UnknownServiceError struct {
	Name  string
	Known []string
}

func (e UnknownServiceError) Error() string {
	if closest, _ := specfile.Closest(e.Name, e.Known); closest != "" {
		return fmt.Sprintf("the file has no service %q: did you mean %s?", e.Name, closest)
	}
	return fmt.Sprintf("the file has no service %q: expected one of %s", e.Name, strings.Join(e.Known, ", "))
}

// selection is the part of a file that Input.Services means. It holds keys of the file.
type selection struct {
	named  []string
	needed map[string]bool // named and their dependencies
	// builders has the services that build the image of a needed service without a build, and that service.
	builders map[string]string
	// faulty are the other services that have errors, and omitted those that an earlier conversion found so.
	faulty, omitted []string
	// whole has the active services including the omitted ones, if there are any.
	whole types.Services
	err   error
}

// excludes reports whether a service is outside the part.
func (s selection) excludes(service string) bool {
	return len(s.needed) > 0 && service != "" && !s.needed[service]
}

func (s *selection) markFaulty(service string) {
	if s.builders[service] != "" { // without it, the build would be skipped unseen
		return
	}
	if s.excludes(service) && !slices.Contains(s.omitted, service) && !slices.Contains(s.faulty, service) {
		s.faulty = append(s.faulty, service)
	}
}

// serviceAt returns the service that a path is in, or "".
func serviceAt(at []string) string {
	if len(at) < 2 || at[0] != "services" {
		return ""
	}
	return at[1]
}

// findNamed resolves Input.Services in the parser's model, and returns the profiles of those services. A service
// may also be named as in the cluster.
func (cr *converter) findNamed(model map[string]any) (profiles []string) {
	services, _ := model["services"].(map[string]any)
	keys := slices.Sorted(maps.Keys(services))
	setting := func(mapping any, key string) any {
		settings, _ := mapping.(map[string]any)
		return settings[key]
	}

	cr.selection.named = nil
	for _, name := range cr.input.Services {
		i := slices.Index(keys, name)
		if i < 0 {
			i = slices.IndexFunc(keys, func(key string) bool {
				return defaultServiceName(key) == name || setting(setting(services[key], "x-orch"), "name") == name
			})
		}
		if i < 0 {
			cr.selection.err = UnknownServiceError{Name: name, Known: keys}
			return nil
		}

		cr.selection.named = append(cr.selection.named, keys[i])
		own, _ := setting(services[keys[i]], "profiles").([]any)
		for _, profile := range own {
			profiles = append(profiles, fmt.Sprint(profile))
		}
	}

	return profiles
}

// selectServices finds what the named services need, and disables the omitted services.
func (cr *converter) selectServices() {
	cr.selection.needed = map[string]bool{}
	for _, name := range cr.selection.named {
		if cr.input.ForRun {
			s := cr.project.Services[name]
			s.SetScale(1)
			s.Ports = nil
			cr.project.Services[name] = s
		}

		cr.addNeeded(name)
		if s := cr.project.Services[name]; s.GetScale() == 0 {
			cr.addError("has 0 replicas, so there is nothing to apply", "services", name)
		}
	}

	cr.findBuilders()
	if len(cr.selection.omitted) > 0 {
		cr.selection.whole = cr.project.Services
		cr.project = cr.project.WithServicesDisabled(cr.selection.omitted...)
	}
}

// findBuilders sets selection.builders.
func (cr *converter) findBuilders() {
	cr.selection.builders = map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(cr.selection.needed)) {
		user := cr.project.Services[name]
		if user.Build != nil {
			continue
		}

		isItsImage := func(image string) bool { return SameImage(image, user.Image) }
		for key, s := range cr.project.Services {
			if s.Build == nil || !cr.selection.excludes(key) {
				continue
			}
			if isItsImage(cr.imageName(s)) || slices.ContainsFunc(s.Build.Tags, isItsImage) {
				cr.selection.builders[key] = name
			}
		}
	}
}

// rejectService handles a service that could not be converted.
func (cr *converter) rejectService(name string) {
	cr.selection.markFaulty(name)
	if user := cr.selection.builders[name]; user != "" {
		cr.addError("builds the image of "+user+", so the errors of this service must be fixed too", "services", name)
	}
}

func (cr *converter) addNeeded(name string) {
	s, active := cr.project.Services[name]
	if !active || cr.selection.needed[name] || s.GetScale() == 0 {
		return
	}

	cr.selection.needed[name] = true
	for _, dependency := range s.GetDependencies() {
		cr.addNeeded(dependency)
	}
}

// describeSelection completes a project whose Specs are those of the whole file.
func (cr *converter) describeSelection(p *Project) {
	if len(cr.selection.named) == 0 {
		return
	}

	for _, name := range cr.selection.named {
		p.Named = append(p.Named, cr.serviceName(name))
	}

	var chosen []string
	for i, spec := range p.Specs {
		if !cr.selection.excludes(p.Origins[spec.Name].Name) {
			p.Needed, chosen = append(p.Needed, spec.Name), append(chosen, p.Chosen[i])
		}
	}
	p.Chosen = chosen

	cr.notes = slices.DeleteFunc(cr.notes, func(n note) bool { return cr.selection.excludes(n.service) })
	if omitted := cr.selection.omitted; len(omitted) > 0 {
		cr.notes = append(cr.notes, note{line: cr.lines.lineOf("services", omitted[0]),
			text: "not read, because of errors that 'orchctl apply --dry-run' shows: " + strings.Join(omitted, ", ")})
	}
}

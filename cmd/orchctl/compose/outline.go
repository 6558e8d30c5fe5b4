package compose

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"go.yaml.in/yaml/v3"

	"orch/fsm/lazyregexp"
)

// Outline has the names that a Compose project defines, under all its profiles.
type Outline struct {
	File    string
	Project string
	Origin  ProjectOrigin // of the file's own project, which x-orch may override
	// Services maps each service's name and aliases, in lower case, to the name of its spec.
	Services map[string]string
	// Images has the image of each service of Project that needs no profile, by the name of its spec.
	Images map[string]OutlineImage
	// Volumes maps each volume's key, and its name in specs, to that name.
	Volumes  map[string]string
	External map[string]bool // by the name in specs
	// Fault is set if the files could not be read. Project is then a guess, and names are missing.
	Fault error
}

// OutlineImage is the image of a service. Name may lack its tag, and is not valid if it depends on a variable.
type OutlineImage struct {
	Name  string
	Built bool
}

// projectKeyRE finds the project's name in a file that has a syntax error.
var projectKeyRE = lazyregexp.New(`(?m)^name:[ \t]*["']?([^\s"']+)`)

// ReadOutline reads only the names from the files that FindFiles finds.
// It returns the zero value if there is no Compose file.
func ReadOutline(env map[string]string) Outline {
	in := Input{Env: env}
	fault := in.FindFiles()
	if fault != nil && len(in.Files) == 0 { // a fault in .env says nothing about the files
		for _, name := range findDefaultFiles() {
			content, _ := readTextFile(name) // there is a fault already
			in.Files = append(in.Files, File{name, content})
		}
	}
	if len(in.Files) == 0 && !errors.Is(fault, ErrNoFile) && env["COMPOSE_FILE"] != "" {
		in.Files = []File{{Name: env["COMPOSE_FILE"]}}
	}

	isCompose, err := in.IsCompose()
	onlySpecFiles := !isCompose && err == nil && fault == nil
	if len(in.Files) == 0 || onlySpecFiles {
		return Outline{}
	}

	cr := &converter{file: in.Files[0].Name, input: in, faultyLines: map[int]bool{}}
	captureWarnings(func() {
		cr.variables, cr.errs = readVariables(in, filepath.Dir(cr.file))
		cr.readSources()
	})

	o := Outline{File: cr.file, Services: map[string]string{}, Volumes: map[string]string{}, External: map[string]bool{}, Fault: fault}
	if len(cr.errs) > 0 {
		o.Fault = cr.reportErrors()
	}

	cr.outlineProject(&o)
	cr.outlineServices(&o)
	cr.outlineVolumes(&o)
	return o
}

// nodesAt returns the value that each file gives to a path.
func (cr *converter) nodesAt(at ...string) (nodes []*yaml.Node) {
	if found, depth := cr.lines.find(at); depth == len(at) {
		for _, c := range found {
			nodes = append(nodes, resolveAlias(c.value))
		}
	}
	return nodes
}

// textAt returns the interpolated value that the last file gives to a path, or "".
func (cr *converter) textAt(at ...string) (text string) {
	for _, n := range cr.nodesAt(at...) {
		text = cr.variables.expand(n.Value)
	}
	return text
}

// keysAt returns the keys of the mappings at a path.
func (cr *converter) keysAt(at ...string) (keys []string) {
	for _, n := range cr.nodesAt(at...) {
		for i := 0; n.Kind == yaml.MappingNode && i < len(n.Content); i += 2 {
			keys = append(keys, n.Content[i].Value)
		}
	}
	return keys
}

func (cr *converter) outlineProject(o *Outline) {
	name := cr.givenProjectName()
	if strings.Contains(name, "$") {
		o.Fault = cmp.Or(o.Fault, fmt.Errorf("%s: the project's name %s needs a variable that is not set", cr.file, name))
		return
	}
	dir, _ := filepath.Abs(filepath.Dir(cr.file))
	o.Origin = projectOrigin(name, dir)
	o.Project = o.Origin.Name
}

func (cr *converter) outlineServices(o *Outline) {
	services, projects := cr.lines.serviceNames(), map[string]bool{}
	specName := func(service string) string {
		return cmp.Or(cr.textAt("services", service, "x-orch", "name"), defaultServiceName(service))
	}

	o.Images = map[string]OutlineImage{}
	for _, service := range services {
		aliases := []string{cr.textAt("services", service, "container_name"), cr.textAt("services", service, "hostname")}
		for _, network := range cr.keysAt("services", service, "networks") {
			for _, list := range cr.nodesAt("services", service, "networks", network, "aliases") {
				for _, alias := range listItems(list) {
					aliases = append(aliases, cr.variables.expand(alias.Value))
				}
			}
		}

		for _, alias := range aliases {
			o.Services[strings.ToLower(alias)] = specName(service)
		}

		project := cmp.Or(cr.textAt("services", service, "x-orch", "project"), o.Project)
		projects[project] = true
		if project == o.Project && cr.nodesAt("services", service, "profiles") == nil {
			o.Images[specName(service)] = cr.outlineImage(o.Project, service)
		}
	}

	for _, service := range services { // these take precedence over aliases
		o.Services[strings.ToLower(service)], o.Services[specName(service)] = specName(service), specName(service)
	}
	delete(o.Services, "")

	for project := range projects {
		if len(projects) == 1 {
			o.Project = project
		}
	}
}

// outlineImage expands no variables, because only apply may be given their values.
func (cr *converter) outlineImage(project, service string) OutlineImage {
	image := OutlineImage{Built: cr.nodesAt("services", service, "build") != nil}
	if image.Built {
		image.Name = project + "-" + service
	}

	written := append(cr.nodesAt("services", service, "image"), cr.nodesAt("services", service, "x-orch", "image")...)
	for _, n := range written {
		image.Name, _, _ = strings.Cut(n.Value, ":$")
	}
	return image
}

func (cr *converter) outlineVolumes(o *Outline) {
	for _, key := range cr.keysAt("volumes") {
		name := cmp.Or(cr.textAt("volumes", key, "name"), cr.textAt("volumes", key, "external", "name"), key)
		if name == o.Project+"_"+key {
			name = key
		}
		name = volumeName(name)
		o.Volumes[key], o.Volumes[name] = name, name
		// Any value but false counts, so that a missing variable keeps the volume.
		if cr.nodesAt("volumes", key, "external") != nil && !strings.EqualFold(cr.textAt("volumes", key, "external"), "false") {
			o.External[name] = true
		}
	}
}

package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/cmd/orchctl/compose"
	"orch/fsm"
)

// specFile is the services of a file, under the names that they have there.
type specFile struct {
	specs []fsm.Spec
	// Only a Compose file has volumes that belong to its project, or that have no name.
	ownVolumes []string
	anonymous  []compose.AnonymousVolume
}

// ownsVolume reports whether a volume belongs to the file's project alone.
func (f specFile) ownsVolume(name string) bool {
	return slices.Contains(f.ownVolumes, name) ||
		slices.ContainsFunc(f.anonymous, func(a compose.AnonymousVolume) bool { return a.Volume.Name == name })
}

// parseSpecFile reads the services of a file: one of ours, or one for Docker Compose. Of that it says,
// beside the output, how each service is reached and what is not kept.
func (a *app) parseSpecFile(ctx context.Context, file string, content []byte) (specFile, error) {
	if len(content) > api.MaxSpecFile || !compose.Is(content) {
		specs, err := api.ParseSpecs(file, content)
		return specFile{specs: specs}, err
	}
	env := map[string]string{}
	for _, e := range os.Environ() {
		name, value, _ := strings.Cut(e, "=")
		env[name] = value
	}
	p, err := compose.Read(ctx, file, content, env)
	if err != nil {
		return specFile{}, err
	}
	fmt.Fprintf(a.stderr, "%s is for Docker Compose. Its services here:\n", file)
	for _, line := range p.Chosen {
		fmt.Fprintln(a.stderr, "  "+line)
	}
	for _, line := range p.Notes {
		fmt.Fprintln(a.stderr, line)
	}
	fmt.Fprintln(a.stderr)
	for i := range p.Specs {
		p.Specs[i].Project = cmp.Or(p.Specs[i].Project, p.Name)
	}
	return specFile{p.Specs, p.OwnVolumes, p.Anonymous}, nil
}

package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"orch/agent/specfile"
	"orch/cmd/orchctl/compose"
	"orch/fsm"
)

// specFile holds the services of a file, under the names that the file gives them.
type specFile struct {
	specs []fsm.Spec
	// Only a Compose file has volumes that belong to its project, or that have no name.
	ownVolumes []string
	anonymous  []compose.AnonymousVolume
	binds      compose.Binds
}

// ownsVolume reports whether a volume belongs to the file's project alone.
func (f specFile) ownsVolume(name string) bool {
	return slices.Contains(f.ownVolumes, name) ||
		slices.ContainsFunc(f.anonymous, func(a compose.AnonymousVolume) bool { return a.Volume.Name == name })
}

// parseSpecFile parses a native spec file or a Compose file. For a Compose file it prints to stderr
// how each service is exposed and which settings are ignored.
func (a *app) parseSpecFile(ctx context.Context, file string, content []byte) (specFile, error) {
	if len(content) > specfile.MaxSize || !compose.IsComposeFile(content) {
		specs, err := specfile.Parse(file, content)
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
	fmt.Fprintf(a.stderr, "%s is a Docker Compose file with these services:\n", file)
	for _, line := range p.Chosen {
		fmt.Fprintln(a.stderr, "  "+line)
	}
	if limits := p.Limits(); limits != "" {
		fmt.Fprintln(a.stderr, limits)
	}
	for _, line := range p.Notes {
		fmt.Fprintln(a.stderr, line)
	}
	fmt.Fprintln(a.stderr)
	for i := range p.Specs {
		p.Specs[i].Project = cmp.Or(p.Specs[i].Project, p.Name)
	}
	return specFile{p.Specs, p.OwnVolumes, p.Anonymous, p.Binds}, nil
}

// readSpecSource reads the file of --file, or standard input for "-". It returns a name for messages.
func readSpecSource(file string, stdin io.Reader) (string, []byte, error) {
	if file == "-" {
		b, err := io.ReadAll(io.LimitReader(stdin, specfile.MaxSize+1))
		return "standard input", b, err
	}
	f, err := os.Open(file)
	if err != nil {
		return "", nil, fmt.Errorf("--file: %w", err)
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, specfile.MaxSize+1))
	return file, b, err
}

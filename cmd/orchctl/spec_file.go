package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"orch/agent/specfile"
	"orch/cmd/orchctl/compose"
	"orch/cmd/orchctl/internal/cli"
	"orch/fsm"
)

// specFile holds the services of a file, under the names that the file gives them.
type specFile struct {
	specs []fsm.Spec
	// skipped names the services that a Compose file has but does not start.
	skipped []string
	// Only a Compose file has volumes that belong to its project, or that have no name.
	ownVolumes []string
	anonymous  []compose.AnonymousVolume
	binds      compose.Binds

	builds []compose.Build
	// report is held back until the plans show whether anything changes. It is empty if it was printed.
	report composeReport
	// unaskedPort80 is the new service that gets port 80 although its file does not ask for it.
	unaskedPort80 string
}

// ownsVolume reports whether a volume belongs to the file's project alone.
func (f specFile) ownsVolume(name string) bool {
	return slices.Contains(f.ownVolumes, name) ||
		slices.ContainsFunc(f.anonymous, func(a compose.AnonymousVolume) bool { return a.Volume.Name == name })
}

// fileFlags select the files that apply reads, with the flags of 'docker compose'.
type fileFlags struct {
	files []string
	input compose.Input
}

// composeOnlyFlags have no meaning for native spec files.
var composeOnlyFlags = []string{"env-file", "profile", "project-name", "build", "no-build"}

func (f *fileFlags) register(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringArrayVarP(&f.files, "file", "f", nil, "Spec or Compose file (- for stdin); may be repeated")
	flags.StringArrayVar(&f.input.EnvFiles, "env-file", nil, "Read a Compose file's variables from this file instead of .env; may be repeated")
	flags.StringSliceVar(&f.input.Profiles, "profile", nil, "Include the Compose services of this profile; may be repeated")
	flags.StringVarP(&f.input.ProjectName, "project-name", "p", "", "Project of a Compose file, instead of its name: or its directory's name")
	flags.BoolVar(&f.input.Build, "build", false, "Build every image that has build:, even if it could be pulled")
	flags.BoolVar(&f.input.NoBuild, "no-build", false, "Build no image; use those that the cluster or a registry has")
	cmd.MarkFlagsMutuallyExclusive("build", "no-build")
}

// read reads the files of --file, or else those that Compose would find.
func (f *fileFlags) read(cmd *cobra.Command) (compose.Input, error) {
	in := f.input
	in.Env = map[string]string{}
	for _, e := range os.Environ() {
		name, value, _ := strings.Cut(e, "=")
		in.Env[name] = value
	}
	for _, file := range f.files {
		name, content, err := readSpecSource(file, cmd.InOrStdin())
		if err != nil {
			return in, err
		}
		in.Files = append(in.Files, compose.File{Name: name, Content: content})
	}
	if len(f.files) == 0 {
		if err := in.FindFiles(); errors.Is(err, compose.ErrNoFile) {
			return in, cli.WithUsage(cmd, fmt.Errorf("%w: name a file with -f", err))
		} else if err != nil {
			return in, err
		}
	}
	isCompose, err := in.IsCompose()
	for _, flag := range composeOnlyFlags {
		if err == nil && !isCompose && cmd.Flags().Changed(flag) {
			err = fmt.Errorf("--%s only applies to Compose files, and %s is an orch spec file", flag, in.Files[0].Name)
		}
	}
	return in, err
}

// parseSpecFiles parses native spec files, or merges Compose files. For Compose files it prints to
// stderr how each service is exposed and which settings are ignored, unless all of them are running.
func (a *app) parseSpecFiles(ctx context.Context, in compose.Input, readCluster func([]fsm.Spec) compose.Cluster) (specFile, error) {
	if isCompose, err := in.IsCompose(); err != nil {
		return specFile{}, err
	} else if !isCompose {
		return parseNativeFiles(in.Files)
	}
	running := 0
	p, err := compose.ReadFiles(ctx, in, func(specs []fsm.Spec) compose.Cluster {
		cluster := readCluster(specs)
		running = len(cluster.Running)
		return cluster
	})
	if override := in.UnreadOverrideFile(); override != "" {
		fmt.Fprintf(a.Stderr, "%s was not read, because -f names the files: add '-f %[1]s' to merge it\n", override)
	}
	if err != nil {
		return specFile{}, err
	}
	report := newComposeReport(&p, in.Files)
	if len(p.Specs) == 0 || running < len(p.Specs) { // a new service is certainly a change, and may need a prompt
		report.print(a.Stderr, false)
		report = composeReport{}
	}
	for i := range p.Specs {
		p.Specs[i].Project = cmp.Or(p.Specs[i].Project, p.Name)
	}
	return specFile{specs: p.Specs, report: report, skipped: p.Skipped, ownVolumes: p.OwnVolumes, anonymous: p.Anonymous, binds: p.Binds, builds: p.Builds,
		unaskedPort80: p.UnaskedPort80}, nil
}

// parseNativeFiles returns the services of all files, or the faults of all files.
func parseNativeFiles(files []compose.File) (all specFile, err error) {
	definedIn := map[string]string{}
	for _, f := range files {
		specs, fileErr := specfile.Parse(f.Name, f.Content)
		err = errors.Join(err, fileErr)
		for _, spec := range specs {
			if first, ok := definedIn[spec.Name]; ok {
				err = errors.Join(err, fmt.Errorf("%s: service %s is also defined in %s: only Compose files are merged", f.Name, spec.Name, first))
			}
			definedIn[spec.Name] = f.Name
		}
		all.specs = append(all.specs, specs...)
	}
	return all, err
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

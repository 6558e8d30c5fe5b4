package apply

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"orch/agent/api/specfile"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/selection"
	"orch/cmd/orchctl/compose"
)

// fileFlags select the files that apply reads, with the flags of 'docker compose'.
type fileFlags struct {
	files []string
	input compose.Input
}

// composeOnlyFlags have no meaning for native spec files.
var composeOnlyFlags = []string{"env-file", "profile", "build", "no-build", "images-from", "take-over"}

func (f *fileFlags) register(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringArrayVarP(&f.files, "file", "f", nil, "Spec or Compose file (- for stdin); may be repeated")
	flags.StringArrayVar(&f.input.EnvFiles, "env-file", nil, "Read a Compose file's variables from this file instead of .env; may be repeated")
	flags.StringSliceVar(&f.input.Profiles, "profile", nil, "Include the Compose services of this profile; may be repeated")
	flags.BoolVar(&f.input.Build, "build", false, "Build every image that has build:, even if it could be pulled")
	flags.BoolVar(&f.input.NoBuild, "no-build", false, "Build no image; use those that the cluster or a registry has")
	cmd.MarkFlagsMutuallyExclusive("build", "no-build")
}

// load reads the files of --file, or else those that Compose would find.
func (f fileFlags) load(cmd *cobra.Command) (compose.Input, error) {
	in := f.input
	in.Env = selection.Environment()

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

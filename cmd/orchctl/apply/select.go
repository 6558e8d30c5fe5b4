package apply

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"orch/cmd/orchctl/cli/selection"
	"orch/cmd/orchctl/compose"
	"orch/fsm/appspec"
)

// 'apply SERVICE' converts and names the whole file, so that a service gets the same spec as from a whole apply.
// The later steps get only the specs of the named services and their dependencies.

// wholeProjectFlags concern every service of a file.
var wholeProjectFlags = []string{"prune", "adopt", "take-over"}

// checkServiceArgs rejects file names without -f, and the flags that cannot be limited to some services.
func checkServiceArgs(cmd *cobra.Command, args []string) error {
	for _, arg := range args {
		hasExtension := slices.Contains([]string{".yaml", ".yml", ".json"}, filepath.Ext(arg))
		if hasExtension || arg == "-" || strings.Contains(arg, "/") {
			return fileAsServiceError(arg)
		}
	}

	for _, flag := range wholeProjectFlags {
		if given, _ := cmd.Flags().GetBool(flag); given && len(args) > 0 {
			return wholeProjectError("--"+flag, args)
		}
	}
	return nil
}

func fileAsServiceError(arg string) error {
	return fmt.Errorf("unexpected argument %q: to apply a file, run 'orchctl apply -f %[1]s'", arg)
}

func wholeProjectError(choice string, services []string) error {
	return fmt.Errorf("%s concerns the whole project, but the command names %s: leave out one or the other",
		choice, strings.Join(services, ", "))
}

// suggestFileFlag replaces the error of a command whose argument is a file, and no service.
func suggestFileFlag(err error, args []string) error {
	if unknown, ok := errors.AsType[compose.UnknownServiceError](err); ok {
		args = []string{unknown.Name}
	} else if !errors.Is(err, compose.ErrNoFile) {
		return err
	}

	for _, arg := range args {
		if info, statErr := os.Stat(arg); statErr == nil && info.Mode().IsRegular() {
			return fileAsServiceError(arg)
		}
	}
	return err
}

// completeServices offers the services of the Compose file that apply would read without -f.
func completeServices(cmd *cobra.Command, args []string, _ string) (names []string, _ cobra.ShellCompDirective) {
	if cmd.Flags().Changed("file") {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}

	for _, name := range compose.ReadOutline(selection.Environment()).Services {
		if !slices.Contains(args, name) && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names, cobra.ShellCompDirectiveNoFileComp
}

// findNamedSpecs returns the names of the native specs that the arguments mean.
func findNamedSpecs(specs []appspec.Spec, args []string) (names []string, err error) {
	for _, arg := range args {
		i := slices.IndexFunc(specs, func(s appspec.Spec) bool { return s.Name == arg })
		if i < 0 {
			i = slices.IndexFunc(specs, func(s appspec.Spec) bool { return s.NameInFile() == arg })
		}
		if i < 0 {
			unknown := compose.UnknownServiceError{Name: arg}
			for _, spec := range specs {
				unknown.Known = append(unknown.Known, spec.NameInFile())
			}
			return nil, unknown
		}

		names = append(names, specs[i].Name)
	}
	return names, nil
}

// selectServices returns the named services and their dependencies, and sets file.unselected.
// specs are those of the file in its order, with their names in the cluster.
func (a *applier) selectServices(file *specFile, specs []appspec.Spec) ([]appspec.Spec, error) {
	if len(file.named) == 0 {
		return specs, nil
	}
	if a.clash.adopt { // chosen at the prompt
		return nil, wholeProjectError("adopting", file.named)
	}

	needs := map[string][]string{}
	for _, spec := range specs {
		for name := range spec.DependsOn {
			needs[spec.Name] = append(needs[spec.Name], name)
		}
	}

	a.named = nil // a rehearsal has converted the file before
	needed := map[string]bool{}
	for i, spec := range specs {
		name := file.specs[i].Name
		if slices.Contains(file.named, name) {
			a.named = append(a.named, spec.Name)
		}
		if slices.Contains(file.named, name) || slices.Contains(file.needed, name) {
			addNeeded(needed, needs, spec.Name)
		}
	}

	var selected []appspec.Spec
	for _, spec := range specs {
		if needed[spec.Name] {
			selected = append(selected, spec)
			continue
		}
		file.unselected = append(file.unselected, spec)
	}
	return selected, nil
}

// isNamed reports whether the command names a service, or none and so all.
func (a *applier) isNamed(service string) bool {
	return len(a.named) == 0 || slices.Contains(a.named, service)
}

// warnOfSkippedMigrations warns of each service that gets new code without the migration that belongs to it.
func (a *applier) warnOfSkippedMigrations(file specFile, specs []appspec.Spec, plans []Result) {
	if len(file.unselected) == 0 {
		return
	}

	migrations := migrationsByService(slices.Concat(specs, file.unselected), file.builds)
	for i, spec := range specs {
		mayGetNewCode := plans[i].NewImage || plans[i].Build != ""
		for _, other := range file.unselected {
			if mayGetNewCode && slices.Contains(migrations[spec.Name], other.Name) {
				a.warnOfData("service %s shares its code with %s, whose before command does not run; "+
					"if the new version needs that migration, apply %[2]s too", spec.NameInFile(), other.NameInFile())
			}
		}
	}
}

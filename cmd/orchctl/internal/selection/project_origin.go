package selection

import (
	"fmt"
	"slices"

	"orch/agent/api"
	"orch/cmd/orchctl/compose"
	"orch/fsm"
)

// IsEmpty reports whether a project has nothing that a file could replace or read.
func IsEmpty(p api.ProjectInfo) bool { return len(p.Services)+len(p.Volumes) == 0 }

// CheckOrigin returns an error if a directory or a name leads to the project of another only because the conversion
// has lost their difference. A project of an earlier release has no record of its original name. If letters were lost,
// the file must then resemble that project.
func CheckOrigin(origin compose.ProjectOrigin, project api.ProjectInfo, resembles bool) error {
	if origin.IsExplicit() || IsEmpty(project) {
		return nil
	}

	recorded := fsm.OriginalsOf(project.OriginalNames, fsm.OriginalProject, project.Name)
	var owner string
	switch {
	case len(recorded) > 0 && !slices.Contains(recorded, origin.Original):
		owner = fmt.Sprintf("was applied as %q", recorded[0])
	case len(recorded) == 0 && origin.LosesLetters() && !resembles:
		owner = "has other services or volumes than this file"
	default:
		return nil
	}

	return fmt.Errorf("%s gives the project name %s, but that project %s: for a separate application, write another "+
		"name of a-z, 0-9, - and _ at the top of the Compose file, as in 'name: my-app'; for the same application, "+
		"write 'name: \"%[2]s\"'", origin, origin.Name, owner)
}

// checkOutline is CheckOrigin for a file of which only the names are known.
func checkOutline(file compose.Outline, all []api.ProjectInfo) error {
	i := slices.IndexFunc(all, func(p api.ProjectInfo) bool { return p.Name == file.Origin.Name })
	if i < 0 || file.Project != file.Origin.Name { // x-orch may name the project
		return nil
	}

	project := all[i]
	resembles := slices.ContainsFunc(project.Services, func(s api.ProjectService) bool {
		return file.Services[s.NameInFile] != ""
	})
	if len(project.Services) == 0 {
		resembles = slices.ContainsFunc(project.Volumes, func(v api.ProjectVolume) bool {
			return file.Volumes[v.NameInFile] != "" || generatedSuffixRE.MatchString(v.NameInFile)
		})
	}

	return CheckOrigin(file.Origin, project, resembles || file.Fault != nil)
}

package selection

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/distribution/reference"

	"orch/agent/api"
	"orch/cmd/orchctl/compose"
	"orch/fsm"
	"orch/fsm/appspec"
)

// IsEmpty reports whether a project has nothing that a file could replace or read.
func IsEmpty(p api.ProjectInfo) bool { return len(p.Services)+len(p.Volumes) == 0 }

func originRecords(p api.ProjectInfo) []fsm.OriginalName {
	isOtherKind := func(r fsm.OriginalName) bool { return r.Kind != fsm.OriginalProject }
	return slices.DeleteFunc(slices.Clone(p.OriginalNames), isOtherKind)
}

func isRecorded(origin compose.ProjectOrigin, p api.ProjectInfo) bool {
	return slices.Contains(fsm.OriginalsOf(p.OriginalNames, fsm.OriginalProject, p.Name), origin.Original)
}

// OriginsAfterApply returns the original names of a project after an apply that has passed CheckOrigin.
func OriginsAfterApply(origin compose.ProjectOrigin, project api.ProjectInfo) []fsm.OriginalName {
	record := fsm.OriginalName{Kind: fsm.OriginalProject, Name: origin.Name, Original: origin.Original}
	switch {
	case isRecorded(origin, project):
		return originRecords(project)
	case IsEmpty(project):
		return []fsm.OriginalName{record}
	case origin.IsExplicit(): // it may be used beside the directory, which must go on working
		return originRecords(project)
	case !origin.LosesLetters():
		record.Shared = true
	}
	return append(originRecords(project), record)
}

// CheckOrigin returns an error if a directory or a name leads to the project of another application, because the
// conversion has lost their difference. The project's record decides. If the project is older than that record, or has
// none, the file must resemble the project.
func CheckOrigin(ctx context.Context, c *api.Client, file compose.Outline, all []api.ProjectInfo) error {
	origin := file.Origin
	i := slices.IndexFunc(all, func(p api.ProjectInfo) bool { return p.Name == origin.Name })
	if i < 0 || file.Project != origin.Name { // x-orch may name the project
		return nil
	}

	project, records := all[i], originRecords(all[i])
	isUnconverted := len(records) == 0 && origin.Original == origin.Name
	if origin.IsExplicit() || isUnconverted || isRecorded(origin, project) || IsEmpty(project) {
		return nil
	}
	if len(records) > 0 && (!records[0].Shared || origin.LosesLetters()) {
		return collisionError(origin, fmt.Sprintf("was applied as %q", records[0].Original))
	}

	difference, err := findDifference(ctx, c, file, project)
	if difference != "" {
		return collisionError(origin, difference)
	}
	return err
}

func collisionError(origin compose.ProjectOrigin, difference string) error {
	return fmt.Errorf("%s gives the project name %s, but that project %s: for a separate application, write another "+
		"name of a-z, 0-9, - and _ at the top of the Compose file, as in 'name: my-app'; for the same application, "+
		"write 'name: \"%[2]s\"'", origin, origin.Name, difference)
}

// findDifference describes what shows a file to be another application than the project's, or returns "". The same
// application may change tags, and either add or remove services.
func findDifference(ctx context.Context, c *api.Client, file compose.Outline, project api.ProjectInfo) (string, error) {
	if file.Fault != nil { // its names are not known
		return "", nil
	}
	if len(project.Services) == 0 {
		return findVolumeDifference(file, project), nil
	}

	var lacking []string
	added := maps.Clone(file.Images)
	for _, s := range project.Services {
		delete(added, s.NameInFile)
		if file.Services[s.NameInFile] == "" && !s.Removing {
			lacking = append(lacking, s.NameInFile)
		}

		image, isActive := file.Images[s.NameInFile]
		if !isActive {
			continue
		}

		spec, err := c.Spec(ctx, s.Name, 0)
		if errors.Is(err, fsm.ErrNoSuchService) || errors.Is(err, api.ErrForbidden) { // the role read gets no specs
			continue
		}
		if err != nil {
			return "", fmt.Errorf("service %s: %w", s.Name, err)
		}
		if isOtherProgram(image, spec) {
			return fmt.Sprintf("runs %s as service %s, unlike this file", spec.Image, s.NameInFile), nil
		}
	}

	if len(lacking) == len(project.Services) || (len(lacking) > 0 && len(added) > 0) {
		return fmt.Sprintf("has service %s, and this file has others instead", lacking[0]), nil
	}
	return "", nil
}

// findVolumeDifference is findDifference for a project of which only volumes are left.
func findVolumeDifference(file compose.Outline, project api.ProjectInfo) (difference string) {
	for _, v := range project.Volumes {
		if file.Volumes[v.NameInFile] != "" {
			return ""
		}
		if !generatedSuffixRE.MatchString(v.NameInFile) {
			difference = fmt.Sprintf("has volume %s, unlike this file", v.NameInFile)
		}
	}
	return difference
}

// isOtherProgram reports whether an image is certainly from another repository than that of a spec. The name of a
// built image says nothing, and a build leaves 'pull: never' in its spec.
func isOtherProgram(image compose.OutlineImage, spec appspec.Spec) bool {
	if image.Built && spec.Pull == appspec.PullNever {
		return false
	}

	ours, ourErr := reference.ParseNormalizedNamed(image.Name)
	theirs, theirErr := reference.ParseNormalizedNamed(spec.Image)
	return ourErr == nil && theirErr == nil && ours.Name() != theirs.Name()
}

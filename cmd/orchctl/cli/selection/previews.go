package selection

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/compose"
	"orch/fsm"
	"orch/fsm/appspec"
)

// OnlyProject returns a scoped user's only project, or "". Previews do not count, because they come
// and go.
func OnlyProject(all []api.ProjectInfo) string {
	all = slices.DeleteFunc(slices.Clone(all), func(p api.ProjectInfo) bool { return p.PreviewOf != "" })
	if len(all) != 1 || !all[0].Scoped {
		return ""
	}
	return all[0].Name
}

// previewWith returns the project of a preview whose file has the service, if the user has only previews.
func (p Project) previewWith(service string) string {
	if slices.ContainsFunc(p.all, func(other api.ProjectInfo) bool { return !other.Scoped || other.PreviewOf == "" }) {
		return ""
	}
	preview, _ := p.find(func(other api.ProjectInfo) bool { return Project{ProjectInfo: other}.ownService(service).Name != "" })
	return preview.Name
}

// PreviewParent returns the project whose previews a command means: that of --project or
// $ORCH_PROJECT, else the only one of a scoped user, else that of the file.
func PreviewParent(ctx context.Context, session *cli.Session, c *api.Client,
	ofFile func() compose.Outline) (string, error) {
	if name, _ := session.ExplicitProject(); name != "" {
		return name, nil
	}

	o, err := c.Overview(api.WithProjects(ctx, []string{}))
	if err != nil {
		return "", err
	}

	parents := slices.DeleteFunc(o.Projects.Projects(), func(name string) bool { return !strings.HasPrefix(name, appspec.PreviewsPrefix) })
	if len(parents) == 0 {
		parents = o.Projects.Projects()
	}
	if len(parents) == 1 {
		return strings.TrimPrefix(parents[0], appspec.PreviewsPrefix), nil
	}

	file := ofFile()
	if file.Project == "" {
		return "", errors.New("cannot tell which project the preview is of: name it with -p PROJECT")
	}
	all, err := c.Projects(ctx)
	if err != nil {
		return "", err
	}
	return file.Project, CheckOrigin(ctx, c, file, all)
}

// ProjectOfDirectory returns the outline of the Compose file that apply would read, or the zero value if its
// project is not certain.
func ProjectOfDirectory() compose.Outline {
	if outline := compose.ReadOutline(Environment()); outline.Fault == nil {
		return outline
	}
	return compose.Outline{}
}

// PreviewCommandLine returns the command 'orchctl preview VERB' for a project that is a preview.
func PreviewCommandLine(verb string, p api.ProjectInfo) string {
	return "orchctl preview " + verb + " " + strings.TrimPrefix(p.Name, p.PreviewOf+"-") + " -p " + p.PreviewOf
}

// RequireParent returns an error unless the user can see a project or may have previews of it.
func RequireParent(ctx context.Context, c *api.Client, parent string) error {
	o, err := c.Overview(api.WithProjects(ctx, []string{}))
	if err != nil || o.Projects.Has(appspec.PreviewsPrefix+parent) {
		return err
	}
	all, err := c.Projects(ctx)
	switch i := slices.IndexFunc(all, func(p api.ProjectInfo) bool { return p.Name == parent }); {
	case err != nil:
		return err
	case i < 0:
		return fmt.Errorf("%w: %q; name the preview's parent with -p PROJECT", fsm.ErrNoSuchProject, parent)
	case all[i].PreviewOf != "":
		return fmt.Errorf("project %s is itself a preview: remove it with '%s'", parent, PreviewCommandLine("rm", all[i]))
	}
	return nil
}

// CheckPreviewName refuses an empty name, as from an unset variable.
func CheckPreviewName(name string) error {
	if strings.TrimSpace(name) == "" {
		return fmt.Errorf("invalid preview name %.80q: expected a name such as pr-12, or that of a branch", name)
	}
	return nil
}

// PreviewName returns the name of the preview that an argument means, and prints it if that differs.
func PreviewName(stderr io.Writer, parent, arg string) string {
	name := derivePreviewName(parent, arg)
	if name != arg {
		fmt.Fprintf(stderr, "branch %.80q is preview %s (-p %s)\n", arg, name, fsm.PreviewProject(parent, name))
	}
	return name
}

const maxReadableLength = 20

var (
	previewNameRE = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]*[a-z0-9])?$`)
	asciiWordRE   = regexp.MustCompile(`[A-Za-z0-9]+`)
)

// derivePreviewName returns a valid name as it is. Any other gets a hash, because its readable part may
// also be that of another branch. The results must never change, or pipelines would lose their previews.
func derivePreviewName(parent, branch string) string {
	room := appspec.MaxProjectLength - len(fsm.PreviewProject(parent, ""))
	if previewNameRE.MatchString(branch) && len(branch) <= room {
		return branch
	}
	suffix := fmt.Sprintf("-%.5x", sha256.Sum256([]byte(branch)))
	readable := strings.ToLower(strings.Join(asciiWordRE.FindAllString(branch, -1), "-"))
	readable = readable[:min(len(readable), maxReadableLength, max(0, room-len(suffix)))]
	return strings.TrimPrefix(strings.TrimSuffix(readable, "-")+suffix, "-")
}

// PreviewChange returns the change to the settings whose flags were given.
func PreviewChange(s fsm.PreviewSettings, given func(flag string) bool) api.PreviewChange {
	return api.PreviewChange{
		Domain:         valueIf(given("preview-domain"), s.Domain),
		Data:           valueIf(given("preview-data"), s.Data),
		SharedDatabase: valueIf(given("preview-shared-database"), s.SharedDatabase),
		Allow:          valueIf(given("preview-auth"), append([]string{}, s.Allow...)), // null would keep the current ones
		BasicAuth:      valueIf(given("preview-auth"), maps.Collect(maps.All(s.BasicAuth))),
		Max:            valueIf(given("max-previews"), s.Max),
		SleepAfter:     valueIf(given("sleep-after"), s.SleepAfter),
	}
}

func valueIf[T any](given bool, value T) *T {
	if !given {
		return nil
	}
	return &value
}

// PreviewKind returns what messages call a project that has a parent.
func PreviewKind(p api.ProjectInfo) string {
	if p.OpenedBackup {
		return "backup"
	}
	if p.Rehearsal {
		return "rehearsal"
	}
	return "preview"
}

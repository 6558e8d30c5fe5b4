package backup

import (
	"fmt"
	"slices"
	"strings"

	"orch/agent/pki"
	"orch/fsm"
)

// withoutPreviews returns a snapshot without its previews, which would otherwise come back as
// ordinary projects that never expire.
func (a Commands) withoutPreviews(from *fsm.State) *fsm.State {
	out := *from
	out.Projects = slices.DeleteFunc(slices.Clone(from.Projects), fsm.Project.IsPreview)
	out.Services = slices.DeleteFunc(slices.Clone(from.Services), func(sv fsm.Service) bool { return from.IsPreview(sv.Spec.Project) })
	out.Volumes = slices.DeleteFunc(slices.Clone(from.Volumes), func(r fsm.VolumeRecord) bool {
		owner, _ := from.VolumeOwner(r.Name())
		return from.IsPreview(owner)
	})
	var names []string
	for _, p := range from.Projects {
		if p.IsPreview() {
			names = append(names, p.Name)
		}
	}
	if len(names) > 0 {
		fmt.Fprintf(a.Stderr, "previews are not restored: %s; create them again with 'orchctl preview up'\n", strings.Join(names, ", "))
	}
	return &out
}

// decryptPreviewAuth is decryptSecrets for the hashes of --preview-auth.
func decryptPreviewAuth(from *fsm.State, key []byte) (projects []fsm.Project, err error) {
	projects = slices.Clone(from.Projects)
	for i, p := range projects {
		// The nodes seal them like those of a service with this name.
		spec := fsm.Spec{Name: fsm.PreviewsPrefix + p.Name, BasicAuth: p.Settings.Previews.BasicAuth}
		opened, err := spec.MapSecrets(func(_, name, value string) (string, error) { return pki.OpenEnv(key, spec.Name, name, value) })
		if err != nil {
			return nil, fmt.Errorf("--cluster-key: --preview-auth of project %s: %w: is it the key of cluster %s?", p.Name, err, from.ClusterID)
		}
		projects[i].Settings.Previews.BasicAuth = opened.BasicAuth
	}
	return projects, nil
}

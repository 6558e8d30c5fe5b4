package compose

import (
	"maps"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"

	"orch/agent/specfile"
)

// referenceTexts returns the variables, commands and files of all services except the given one.
// They may contain its address.
func (cr *converter) referenceTexts(except string) (out []string) {
	for _, name := range cr.project.ServiceNames() {
		s := cr.project.Services[name]
		if name == except {
			continue
		}
		for _, variable := range slices.Sorted(maps.Keys(s.Environment)) {
			if v := s.Environment[variable]; v != nil {
				out = append(out, *v)
			}
		}
		out = append(append(out, s.Command...), s.Entrypoint...)
		for _, v := range s.Volumes {
			if v.Type == types.VolumeTypeBind {
				content, _, _ := specfile.ReadInclude(cr.file, v.Source)
				out = append(out, string(content))
			}
		}
		for _, c := range s.Configs {
			from := cr.project.Configs[c.Source]
			if from.File != "" {
				content, _, _ := specfile.ReadInclude(cr.file, from.File)
				out = append(out, string(content))
			}
			out = append(out, from.Content)
		}
	}
	return out
}

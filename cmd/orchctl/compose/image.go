package compose

import "github.com/compose-spec/compose-go/v2/types"

func (cr *converter) convertImage(s types.ServiceConfig, d specDraft) {
	switch {
	case s.Image == "" && s.Build != nil:
		cr.addError("the built image needs a name: add image: "+s.Name+":1, then run 'docker compose build && orchctl push "+s.Name+":1'",
			"services", s.Name, "build")
	case s.Build != nil:
		cr.addNote("orch does not build images: run 'docker compose build && orchctl push "+s.Image+"'", "services", s.Name, "build")
	}
	if s.Image != "" {
		d.set(cr.lines.lineOf("services", s.Name, "image"), s.Image, "image")
	}
	switch policy, _, _ := s.GetPullPolicy(); policy {
	case types.PullPolicyAlways, types.PullPolicyNever:
		d.set(cr.lines.lineOf("services", s.Name, "pull_policy"), policy, "pull")
	case types.PullPolicyRefresh:
		cr.addNote("the registry is only checked by 'orchctl apply'", "services", s.Name, "pull_policy")
	}
}

package compose

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"orch/fsm/appspec"
	"orch/fsm/lazyregexp"
)

func (cr *converter) convertImage(s types.ServiceConfig, d specDraft) {
	policyLine := cr.lines.lineOf("services", s.Name, "pull_policy")
	switch policy, _, _ := s.GetPullPolicy(); policy {
	case types.PullPolicyAlways, types.PullPolicyNever:
		d.set(policyLine, policy, "pull")
	case types.PullPolicyRefresh:
		cr.explain("the registry is only checked by 'orchctl apply'", "services", s.Name, "pull_policy")
	}
	if s.Build != nil {
		cr.addBuild(s, nil)
	}
	if cr.isOnlyBuilt(s) {
		d.set(policyLine, appspec.PullNever, "pull")
	}
	d.set(cr.lines.lineOf("services", s.Name, "image"), cr.imageName(s), "image")
}

// isOnlyBuilt reports whether a service's image is built even if a registry has that name.
func (cr *converter) isOnlyBuilt(s types.ServiceConfig) bool {
	return s.Build != nil && (s.Image == "" || s.PullPolicy == types.PullPolicyBuild || cr.input.Build)
}

func (cr *converter) imageName(s types.ServiceConfig) string {
	if s.Image == "" && s.Build != nil {
		return builtImageName(cr.project.Name, s.Name)
	}
	return s.Image
}

var (
	imageNameRE       = lazyregexp.New(`^[a-z0-9]+(([._]|__|-+)[a-z0-9]+)*$`)
	notAlphanumericRE = lazyregexp.New(`[^a-z0-9]+`)
)

// maxBuiltImageName stays well below Docker's limit of 255, which includes the registry.
const maxBuiltImageName = 128

// builtImageName returns PROJECT-SERVICE. If that is not a valid image name, it is simplified and
// ends with a hash, so that different services keep different names.
func builtImageName(project, service string) string {
	name := project + "-" + service
	if imageNameRE.MatchString(name) && len(name) <= maxBuiltImageName {
		return name
	}
	simple := notAlphanumericRE.ReplaceAllString(strings.ToLower(name), "-")
	return strings.TrimLeft(fmt.Sprintf("%.*s-%.4x", maxBuiltImageName-len("-12345678"), simple, sha256.Sum256([]byte(name))), "-")
}

// ProjectImageName returns the name that an isolated project's build of an image has on the machine
// that builds it.
func ProjectImageName(project, image string) string {
	return "orch-build/" + builtImageName(project, "/"+image) // the slash makes the name end with a hash
}

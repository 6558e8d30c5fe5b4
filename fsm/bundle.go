package fsm

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
)

// Bundle is a directory or file that is mounted into a container. The nodes store its content
// outside the log, by digest. Each container gets its own copy.
type Bundle struct {
	Target string `json:"target" yaml:"target"` // absolute path in the container
	Digest string `json:"digest" yaml:"digest"` // sha256:HEX of its archive
	// Writable lets the container change its copy. Changes are lost with the container.
	Writable bool `json:"writable,omitempty" yaml:"writable,omitempty"`
}

const maxBundles = 64

var bundleDigestRE = regexp.MustCompile(`^sha256:[0-9a-f]{64}$`)

// IsBundleDigest reports whether digest is well-formed, and thus safe as a file name.
func IsBundleDigest(digest string) bool { return bundleDigestRE.MatchString(digest) }

// checkBundles validates the bundles of a spec.
func (s Spec) checkBundles(check func(ok bool, key string, value any, want string)) {
	check(len(s.Bundles) <= maxBundles, "bundles", len(s.Bundles), fmt.Sprintf("at most %d entries", maxBundles))

	used := slices.Clone(s.Tmpfs)
	for _, v := range s.Volumes {
		used = append(used, path.Clean(v.Target))
	}
	for _, f := range s.Files {
		used = append(used, f.Target)
	}
	for _, m := range s.Mounts {
		used = append(used, m.Target)
	}

	for i, b := range s.Bundles[:min(len(s.Bundles), maxBundles)] {
		key := fmt.Sprintf("bundles[%d]", i)
		absolute := path.IsAbs(b.Target) && path.Clean(b.Target) == b.Target && b.Target != "/" && !strings.ContainsAny(b.Target, ":\x00")
		check(absolute && !slices.Contains(used, b.Target), key+".target", fmt.Sprintf("%q", b.Target),
			"an unused absolute path in the container, such as /etc/nginx/conf.d")
		check(IsBundleDigest(b.Digest), key+".digest", fmt.Sprintf("%q", b.Digest), "sha256: and 64 hexadecimal digits")
		used = append(used, b.Target)
	}
}

// BundleDigests returns the sorted digests that any revision of any service refers to.
func (s *State) BundleDigests() (digests []string) {
	for _, sv := range s.Services {
		for _, r := range sv.Revisions {
			for _, b := range r.Spec.Bundles {
				digests = append(digests, b.Digest)
			}
		}
	}
	slices.Sort(digests)
	return slices.Compact(digests)
}

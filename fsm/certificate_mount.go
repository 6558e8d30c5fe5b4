package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/fsm/appspec"
)

// This file decides which certificate a container gets for an entry of Spec.Certificates. Its node writes the files.

// maxSwitchMargin is how long before the expiry of a certificate its containers get another one, if there is one.
// The proxy can switch at the last moment, but a container may need a restart.
const maxSwitchMargin = time.Hour

// isCurrent reports whether a pair is not about to be switched for another at now (ms).
func (p KeyPair) isCurrent(now int64) bool {
	return now < p.Until-min(maxSwitchMargin.Milliseconds(), (p.Until-p.From)/10)
}

// MountedCertificate returns the certificate that the containers of a project get for a normalized host at now (ms).
// Like the proxy, it prefers an upload, and returns an expired certificate only if there is no other. Only Names,
// Uploaded, Priority and Pair are set.
func (s *State) MountedCertificate(project, host string, now int64) (best Certificate, found bool) {
	for _, c := range s.Certificates {
		if !c.Covers(host) || s.WithholdsKey(project, host, c) {
			continue
		}

		for _, candidate := range []Certificate{
			{Names: c.Names, Uploaded: c.Uploaded, Priority: c.Priority, Pair: c.Pair},
			{Names: c.Names, Pair: c.Fallback},
		} {
			if candidate.Pair.Key != "" && (!found || compareMounted(candidate, best, host, now) > 0) {
				best, found = candidate, true
			}
		}
	}
	return best, found
}

// compareMounted returns a positive number if a is the better certificate for a host.
func compareMounted(a, b Certificate, host string, now int64) int {
	byExpiry := cmp.Compare(a.Pair.Until, b.Pair.Until)
	if !a.Pair.isCurrent(now) && !b.Pair.isCurrent(now) {
		return byExpiry
	}

	return cmp.Or(
		preferTrue(a.Pair.isCurrent(now), b.Pair.isCurrent(now)),
		preferTrue(a.Uploaded, b.Uploaded),
		preferTrue(slices.Contains(a.Names, host), slices.Contains(b.Names, host)),
		cmp.Compare(a.Priority, b.Priority),
		byExpiry,
	)
}

func preferTrue(a, b bool) int {
	if a == b {
		return 0
	}
	if a {
		return 1
	}
	return -1
}

// WithholdsKey reports whether a project's containers must not get a certificate that covers a host, because its
// scoped users could read a key that is valid for more than the project's own hosts. The rule does not ask who has
// applied the spec, because those users can also run commands in the containers.
func (s *State) WithholdsKey(project, host string, c Certificate) bool {
	if !s.hasScopedUsers(project) {
		return false
	}

	record, _ := s.Project(project)
	return slices.ContainsFunc(c.Names, func(name string) bool {
		if name == host && !isWildcard(name) { // checkOwnership has allowed it
			return false
		}
		isAllowed := name == host || record.Settings.AllowsHost(name)
		return !isAllowed || s.isHostOfOthers(project, name)
	})
}

func isWildcard(name string) bool { return strings.HasPrefix(name, "*") }

func hostsOverlap(a, b string) bool { return hostCovers(a, b) || hostCovers(b, a) }

func (s *State) hasScopedUsers(project string) bool {
	return project != "" && slices.ContainsFunc(s.Trust.Users, func(u User) bool { return u.Projects.Has(project) })
}

// isHostOfOthers reports whether a name of a certificate is valid for a host that another project has, or may use.
func (s *State) isHostOfOthers(project, name string) bool {
	overlaps := func(theirs string) bool { return hostsOverlap(name, appspec.NormalHost(theirs)) }

	for i := range s.Services {
		spec := &s.Services[i].Spec
		if spec.Project == project || !slices.ContainsFunc(spec.AllHosts(), overlaps) {
			continue
		}
		if owner, _ := s.Project(spec.Project); owner.Preview.Parent != project {
			return true
		}
	}

	return slices.ContainsFunc(s.Projects, func(p Project) bool {
		domain := p.Settings.Previews.Domain
		hasPreviewsThere := domain != "" && overlaps("*."+domain)
		return p.Name != project && (hasPreviewsThere || slices.ContainsFunc(p.Settings.Hosts, overlaps))
	})
}

// HasWithheldKey reports whether some certificate for a host is withheld from a project.
func (s *State) HasWithheldKey(project, host string) bool {
	return slices.ContainsFunc(s.Certificates, func(c Certificate) bool {
		return c.Covers(host) && s.WithholdsKey(project, host, c)
	})
}

// MayHoldWithheldKey reports whether a row may have got a key for a host before that was withheld. Its node replaces
// the files as soon as it can, but only a restart also takes the key out of the container's memory.
func (s *State) MayHoldWithheldKey(project, host string, row Container) bool {
	if _, found := s.MountedCertificate(project, host, s.Stamp); !found { // the files are of a removed certificate
		return true
	}

	beganRestricted := slices.ContainsFunc(s.Trust.Users, func(u User) bool {
		return u.Projects.Has(project) && u.Since < row.Began
	})
	return !beganRestricted && s.HasWithheldKey(project, host)
}

// hostsNeedingOwnOrder returns the hosts that are ordered at now (ms) although a certificate covers them, because that
// certificate is withheld.
func (s *State) hostsNeedingOwnOrder(now int64) (hosts []string) {
	for i := range s.Services {
		sv := &s.Services[i]
		for _, host := range sv.Spec.CertificateHosts() {
			if sv.Removing || isWildcard(host) || !s.HasWithheldKey(sv.Spec.Project, host) {
				continue
			}
			if c, _ := s.MountedCertificate(sv.Spec.Project, host, now); !s.replacesOrders(c, now) {
				hosts = append(hosts, host)
			}
		}
	}
	return hosts
}

// awaitedCertificates returns the hosts whose certificates the newest build of a service waits for. An expired
// certificate holds up only a first start, so that it never blocks the update of a running service.
func (s *State) awaitedCertificates(sv Service) []string {
	if len(sv.Spec.Certificates) == 0 || sv.Removing || sv.Stopped {
		return nil
	}
	if len(sv.FinishedContainers()) > 0 || s.buildHasRun(sv, sv.Newest().Build) {
		return nil
	}

	return filter(sv.Spec.CertificateHosts(), func(host string) bool {
		c, found := s.MountedCertificate(sv.Spec.Project, host, s.Stamp)
		return !found || (c.Pair.Until <= s.Stamp && len(s.rows(sv.Name)) == 0)
	})
}

// CertificateObstacle returns why a project is not about to get a certificate for a host that lacks one, or "".
func (s *State) CertificateObstacle(project, host string) string {
	if reason := s.WithheldKeyObstacle(project, host); reason != "" {
		return reason
	}

	const upload = "or upload one with 'orchctl cert put'"
	if s.ACME.Directory == "" {
		return "the cluster orders no certificates: run 'orchctl cert auto letsencrypt', " + upload
	}
	if isWildcard(host) && !s.ordersWildcard(host) {
		return "a wildcard needs a DNS login: run 'orchctl dns login' for its zone, " + upload
	}

	order, _ := s.Certificate(host)
	if isBackingOff := order.RetryAt > s.Stamp && order.Token == ""; isBackingOff && order.Reason != "" {
		return fmt.Sprintf("its order has failed: %s; fix that and run 'orchctl cert order %s'", order.Reason,
			CommandArgument(host, "NAME"))
	}
	return ""
}

// WithheldKeyObstacle is the part of CertificateObstacle that concerns scoped users. It names no other project's host.
func (s *State) WithheldKeyObstacle(project, host string) string {
	const reason = "project %s has scoped users, who must not get a key that is valid beyond its own hosts"
	if isWildcard(host) && s.WithholdsKey(project, host, Certificate{Names: []string{host}}) {
		return fmt.Sprintf(reason+": name one host instead of the wildcard", project)
	}
	if s.ACME.Directory == "" && s.HasWithheldKey(project, host) {
		return fmt.Sprintf(reason+": run 'orchctl cert auto letsencrypt', or upload a certificate for that host alone",
			project)
	}
	return ""
}

// certificateUses reports what a spec would begin to share with other projects through certificates: the key for a
// host of theirs, or a host whose key they have.
func (s *State) certificateUses(spec appspec.Spec, add func(kind, name, project string)) {
	var old appspec.Spec
	if sv, _ := s.Service(spec.Name); !sv.Removing {
		old = sv.Spec
	}

	for _, host := range spec.CertificateHosts() {
		if slices.Contains(old.CertificateHosts(), host) {
			continue
		}
		for _, project := range slices.Concat(s.otherHostUsers(spec, host), s.otherKeyHolders(spec, host)) {
			add(SharedCertificate, host, project)
		}
	}

	for _, host := range spec.Hosts {
		if slices.Contains(old.Hosts, host) || s.IsPreview(spec.Project) { // an admin has chosen a preview's domain
			continue
		}
		for _, project := range s.otherKeyHolders(spec, appspec.NormalHost(host)) {
			add(SharedCertificate, host, project)
		}
	}
}

// SharedCertificate is the SharedUse.Kind of a host for which one of two projects has Spec.Certificates.
const SharedCertificate = "certificate"

// otherKeyHolders returns the other projects that ask for a certificate that is valid for a host.
func (s *State) otherKeyHolders(spec appspec.Spec, host string) (projects []string) {
	overlaps := func(theirs string) bool { return hostsOverlap(host, theirs) }
	for i := range s.Services {
		other := &s.Services[i]
		if len(other.Spec.Certificates) == 0 || other.Name == spec.Name || other.Removing {
			continue
		}
		if other.Spec.Project != spec.Project && slices.ContainsFunc(other.Spec.CertificateHosts(), overlaps) {
			projects = append(projects, other.Spec.Project)
		}
	}
	return projects
}

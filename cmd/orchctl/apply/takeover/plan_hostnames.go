package takeover

import (
	"slices"
	"strings"

	"orch/fsm/appspec"
)

// hostnameSearch is a search of one mount of an old container for the host name that the container would lose.
type hostnameSearch struct {
	containerID, path string
}

// checkHostnames refuses to change the host name of a service that has named files after it, as RabbitMQ does. The
// new container would ignore those files, and look healthy.
func (p *Plan) checkHostnames(f facts) {
	for _, c := range f.old {
		s, inFile := f.serviceOf(c)
		mounts := p.keptMounts(s.Spec, c)
		if !inFile || len(mounts) == 0 || len(lostHostnames(c, s)) == 0 {
			continue
		}

		p.checkHostname(f, s, c, mounts)
	}
}

func (p *Plan) checkHostname(f facts, s Service, c container, mounts []mount) {
	for _, m := range mounts {
		if result := f.hostnameFiles[hostnameSearch{c.ID, m.Source}]; result.file != "" {
			p.refuseHostnameChange(f, s, c, m, result)
			return
		}
	}

	for _, m := range mounts {
		if !f.hostnameFiles[hostnameSearch{c.ID, m.Source}].complete {
			p.warnOfLoss("not all of %s could be searched for the host name of container %s, which changes: "+
				"if service %s finds its data by that name, as RabbitMQ does, give it hostname: %q",
				m, c.Name, s.Name, c.Config.Hostname)
		}
	}

	if !strings.HasPrefix(c.ID, c.Config.Hostname) { // a name that the user chose may matter in other ways
		p.Warn("service %s: the host name changes from %s to %s", s.Name, c.fullHostname(), newHostname(s))
	}
}

func (p *Plan) refuseHostnameChange(f facts, s Service, c container, m mount, found searchResult) {
	const (
		problem = "service %[1]s would no longer find %[2]s in %[3]s, which is named after the host name of " +
			"container %[4]s\n"
		addLine = "to keep that name, add this line to the service, in place of any other hostname, and leave it there:"
		split   = "replicas cannot keep host names of their own: replace this one with a service of its own that " +
			"has those files in a named volume or a directory, give it this line, and run 'docker compose up -d':"
		line    = "\n  hostname: %[5]q\n" // unquoted, some container IDs are numbers in YAML
		discard = "if you do not need the files with that name, run 'docker stop %[4]s', and move them out of %[6]s"
	)

	hostname := c.Config.Hostname
	if found.hostname == c.fullHostname() { // the cluster ignores domainname
		hostname = found.hostname
	}

	remedy := addLine
	namesDiffer := slices.ContainsFunc(f.containersOf(s.Name), func(other container) bool {
		return other.Config.Hostname != c.Config.Hostname
	})
	if namesDiffer {
		remedy = split
	}

	p.refuse(problem+remedy+line+discard, s.Name, found.file, m, c.Name, hostname, m.Source)
}

// keptMounts returns the mounts that an old container can write to, and whose files its replacement gets.
func (p *Plan) keptMounts(spec appspec.Spec, c container) (kept []mount) {
	for _, m := range c.Mounts {
		isCopied := slices.ContainsFunc(spec.Bundles, func(b appspec.Bundle) bool { return b.Target == m.Destination })
		staysOnHost := slices.ContainsFunc(spec.Mounts, func(h appspec.Mount) bool { return h.Target == m.Destination })
		isKept := p.importsPath(m.Source) || isCopied || staysOnHost
		if m.RW && m.Source != "" && isKept {
			kept = append(kept, m)
		}
	}
	return kept
}

// newHostname returns the host name of a service's first container in the cluster.
func newHostname(s Service) string {
	spec := s.Spec
	spec.DefaultsLevel = appspec.ComposeLevel // the cluster sets it when it creates the service
	return spec.HostnameOf(1)
}

// lostHostnames returns the forms of an old container's host name that its replacement lacks, longest first.
func lostHostnames(c container, s Service) []string {
	name := newHostname(s)
	forms := slices.Compact([]string{c.fullHostname(), c.Config.Hostname, shortHostname(c.Config.Hostname)})
	return slices.DeleteFunc(forms, func(form string) bool {
		return form == "" || form == name || form == shortHostname(name)
	})
}

func shortHostname(name string) string {
	short, _, _ := strings.Cut(name, ".")
	return short
}

func (c container) fullHostname() string {
	if c.Config.Domainname == "" {
		return c.Config.Hostname
	}
	return c.Config.Hostname + "." + c.Config.Domainname
}

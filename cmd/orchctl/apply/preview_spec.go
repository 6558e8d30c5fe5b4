package apply

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

// These variables have the URL of a preview and its host, for interpolation and in its containers.
const (
	publicURLVariable  = "ORCH_PUBLIC_URL"
	publicHostVariable = "ORCH_PUBLIC_HOST"
)

// previewRewriter turns the services of the parent's file into those of a preview, as
// docs/reference/projects.md describes. The nodes refuse a spec that breaks these rules.
type previewRewriter struct {
	api.PreviewInfo
	// main is the main web service, by its name in the file. rewrite chooses one if it is empty.
	main string

	original []appspec.Spec
	notes    []string
	// serviceURLs has the variables for the URL and the host of each web service.
	serviceURLs map[string]string
}

// rewrite changes file in place.
func (r *previewRewriter) rewrite(file *specFile) (err error) {
	restoreNamesInFile(file.specs)
	r.original, r.notes = slices.Clone(file.specs), nil
	if err := r.chooseMain(); err != nil {
		return err
	}

	for i := range file.specs {
		s := &file.specs[i]
		if s.Project != "" && s.Project != r.Parent && s.Project != r.Project {
			err = errors.Join(err, fmt.Errorf("service %s has 'project: %s', but the preview is of project %s: remove that line, or pass '-p %[2]s'", s.Name, s.Project, r.Parent))
		}

		for _, m := range s.Mounts {
			err = errors.Join(err, fmt.Errorf("service %s: a preview cannot mount %s of a node, which it would share with its parent: %s", s.Name, m.Source, hostPathAlternative(m)))
		}

		s.Project = r.Project
		r.rewriteHosts(s)
		r.leaveOutKeys(s)
		r.limitResources(s)
	}

	r.setVariables(file.specs)
	for i := range file.anonymous {
		leaveOutBackup(&file.anonymous[i].Volume)
	}

	for _, name := range file.externalVolumes {
		r.notes = append(r.notes, fmt.Sprintf("volume %s is external, but a preview gets its own", name))
	}

	// Every volume is the preview's own, and is deleted with it.
	file.externalVolumes, file.binds.Volumes, file.projectGiven = nil, nil, true
	return err
}

// setVariables gives every service the URL and host of the preview, and those of its web services if there
// are several. Further variables for a single one would only replace the containers of existing previews.
func (r *previewRewriter) setVariables(specs []appspec.Spec) {
	scheme, _, _ := strings.Cut(r.URL, "://")
	r.serviceURLs = map[string]string{}

	variables := map[string]string{publicURLVariable: r.URL, publicHostVariable: r.host("")}
	web := slices.DeleteFunc(slices.Clone(specs), func(s appspec.Spec) bool { return len(s.Hosts) == 0 })
	for _, s := range web {
		suffix := "_" + strings.ToUpper(strings.ReplaceAll(s.Name, "-", "_"))
		r.serviceURLs[publicURLVariable+suffix] = scheme + "://" + s.Hosts[0]
		r.serviceURLs[publicHostVariable+suffix] = s.Hosts[0]
		if len(web) > 1 {
			r.notef(&s, "its URL is in ${%s}", publicURLVariable+suffix)
			maps.Copy(variables, r.serviceURLs)
		}
	}

	for i := range specs {
		specs[i].Env = maps.Collect(maps.All(specs[i].Env))
		for name, value := range variables {
			specs[i].Env[name] = value
			delete(specs[i].SecretEnv, name)
		}
	}
}

// restoreNamesInFile undoes the names in the output of 'orchctl get', which are those of the parent's
// services and volumes.
func restoreNamesInFile(specs []appspec.Spec) {
	services := map[string]string{}
	for _, s := range specs {
		services[s.Name] = s.NameInFile()
	}
	for i, s := range specs {
		for inFile, name := range s.Separated.Volumes {
			for j, v := range s.Volumes {
				if v.Name == name {
					s.Volumes[j].Name = inFile
				}
			}
		}
		specs[i].Name = services[s.Name]
		specs[i].DependsOn = renameDependencies(s.DependsOn, services)
		specs[i].Separated = appspec.Separated{}
	}
}

// host returns the host of a service in the preview. The main web service is "".
func (r *previewRewriter) host(service string) string {
	return fsm.Preview{Parent: r.Parent, Name: r.Name}.Host(service, r.Domain)
}

func (r *previewRewriter) notef(s *appspec.Spec, format string, args ...any) {
	r.notes = append(r.notes, "service "+s.Name+": "+fmt.Sprintf(format, args...))
}

// isWeb reports whether a service has routes, or publishes its main port and serves HTTP there.
func isWeb(s appspec.Spec) bool {
	if s.Public() {
		return true
	}
	return s.Protocol != appspec.TCP && slices.ContainsFunc(s.Ports, func(p appspec.PublishedPort) bool {
		return p.Address == "" && p.Container == s.WithDefaults().ContainerPort
	})
}

func servesRootPath(s appspec.Spec) bool { return len(s.Routes) == 0 || slices.Contains(s.Routes, "/") }

// routeHosts returns the hosts of a service's routes. "" stands for every host.
func routeHosts(s appspec.Spec) []string {
	if s.Public() && len(s.Hosts) == 0 {
		return []string{""}
	}
	return s.Hosts
}

// sitesOf returns the services whose hosts a web service is served on. One that has only some paths
// stays with the service that has the rest of each host, or else with the first that has the host.
func (r *previewRewriter) sitesOf(s appspec.Spec) (sites []string) {
	if servesRootPath(s) || !s.Public() {
		return []string{s.Name}
	}
	for _, host := range routeHosts(s) {
		sharing := slices.DeleteFunc(slices.Clone(r.original), func(other appspec.Spec) bool { return !slices.Contains(routeHosts(other), host) })
		if site := sharing[max(0, slices.IndexFunc(sharing, servesRootPath))].Name; !slices.Contains(sites, site) {
			sites = append(sites, site)
		}
	}
	return sites
}

// chooseMain prefers routes to a published port, then the host with the fewest labels, and then a
// service that no other web service depends on.
func (r *previewRewriter) chooseMain() error {
	sites := slices.DeleteFunc(slices.Clone(r.original), func(s appspec.Spec) bool { return !isWeb(s) || !slices.Contains(r.sitesOf(s), s.Name) })
	rank := func(s appspec.Spec) []int {
		const noRoutes = 1000
		labels, dependents := noRoutes, 0
		for _, host := range routeHosts(s) {
			labels = min(labels, strings.Count(host, "."))
		}

		for _, other := range sites {
			if _, depends := other.DependsOn[s.Name]; depends {
				dependents++
			}
		}

		return []int{labels, dependents}
	}

	switch {
	case r.main != "" && !slices.ContainsFunc(sites, func(s appspec.Spec) bool { return s.Name == r.main }):
		return fmt.Errorf("--web %s: expected a service of the file that has its own host or publishes an HTTP port", r.main)
	case len(sites) == 0:
		r.notes = append(r.notes, "no service has hosts or publishes an HTTP port, so the preview has no URL: reach it with 'orchctl forward'")
	case r.main == "":
		r.main = slices.MinFunc(sites, func(a, b appspec.Spec) int { return slices.Compare(rank(a), rank(b)) }).Name
	}

	return nil
}

// isParentHost reports whether the file gives a host to one of its services.
func (r *previewRewriter) isParentHost(host string) bool {
	host, _, _ = strings.Cut(appspec.NormalHost(host), ":")
	return slices.ContainsFunc(r.original, func(s appspec.Spec) bool {
		return slices.ContainsFunc(s.Hosts, func(h string) bool {
			suffix, wildcard := strings.CutPrefix(appspec.NormalHost(h), "*")
			return host == suffix || (wildcard && strings.HasSuffix(host, suffix))
		})
	}) && !strings.HasSuffix(host, "-"+r.Parent+"."+r.Domain)
}

// rewriteHosts gives a web service the preview's hosts, and deals with whatever names the parent's.
func (r *previewRewriter) rewriteHosts(s *appspec.Spec) {
	if isWeb(*s) {
		sites := r.sitesOf(*s)
		s.Hosts, s.Private = nil, false
		for _, site := range sites {
			if site == r.main {
				site = ""
			}
			s.Hosts = append(s.Hosts, r.host(site))
		}
		r.notef(s, "served on %s", strings.Join(s.Hosts, ", "))
	}

	if len(s.Hosts) > 0 && r.isParentHost(s.Health.Host) {
		s.Health.Host = s.Hosts[0]
	}

	for _, from := range slices.Sorted(maps.Keys(s.Redirect)) {
		to, err := url.Parse(s.Redirect[from])
		leadsToParent := err == nil && r.isParentHost(to.Host)
		if !strings.HasPrefix(from, "/") || leadsToParent {
			r.notef(s, "the redirect of %s is left out, because it names a host of the parent", from)
			delete(s.Redirect, from)
		}
	}

	for _, values := range []map[string]string{s.Env, s.SecretEnv, s.Headers} {
		for _, name := range slices.Sorted(maps.Keys(values)) {
			if words := strings.FieldsFunc(values[name], func(c rune) bool { return strings.ContainsRune(" ,;:/=\"'[]", c) }); slices.ContainsFunc(words, r.isParentHost) {
				r.notef(s, "%s names a host of the parent; ${%s} and ${%s} have the preview's", name, publicURLVariable, publicHostVariable)
			}
		}
	}
}

// leaveOutKeys removes what would compete with the parent, or act in its name.
func (r *previewRewriter) leaveOutKeys(s *appspec.Spec) {
	var keys []string
	leaveOut := func(present bool, key string) {
		if present && !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}

	leaveOut(s.PublicPort != 0 || len(s.Ports) > 0, "published ports")
	leaveOut(len(s.Jobs) > 0, "jobs")
	leaveOut(len(s.SharedWith) > 0, "shared_with")
	leaveOut(len(s.Certificates) > 0, "certificates")
	s.Certificates = nil
	s.Private = s.Private || s.PublicPort != 0
	s.PublicPort, s.Ports, s.Jobs, s.SharedWith, s.Source.DefaultBackup = 0, nil, nil, nil, nil

	for i, v := range s.Volumes {
		leaveOut(v.Backup != nil, "backups")
		leaveOut(v.IfLost == appspec.IfLostRestore, "if_lost: restore")
		leaveOutBackup(&s.Volumes[i])
	}

	for _, name := range slices.Sorted(maps.Keys(s.DependsOn)) {
		if !slices.ContainsFunc(r.original, func(other appspec.Spec) bool { return other.Name == name }) { // it would mean the parent's
			leaveOut(true, "depends_on "+name+", which is not in the file")
			delete(s.DependsOn, name)
		}
	}

	if len(keys) > 0 {
		r.notef(s, "left out: %s", strings.Join(keys, "; "))
	}
}

func leaveOutBackup(v *appspec.Volume) {
	v.Backup, v.RestoreAfter = nil, 0
	if v.IfLost == appspec.IfLostRestore {
		v.IfLost = ""
	}
}

func (r *previewRewriter) limitResources(s *appspec.Spec) {
	if s.Scale.Min > 1 {
		r.notef(s, "one container instead of %d", s.Scale.Min)
	}

	s.Scale.Min, s.Scale.Max, s.Source.DefaultScale = 1, 1, false
	for i, v := range s.Volumes { // with an explicit scale, a spec's volume would get a directory on each node
		declaresScope := func(other appspec.Spec) bool { same, _ := other.Volume(v.Name); return same.Scope != "" }
		if !s.Source.Compose && v.IfLost != appspec.IfLostBegin && !slices.ContainsFunc(r.original, declaresScope) {
			s.Volumes[i].Scope = appspec.ScopeCluster
		}
	}

	limits := &s.Resources
	if limits.MemoryMiB > fsm.MaxPreviewMemoryMiB {
		r.notef(s, "%d MiB of memory instead of %d", fsm.MaxPreviewMemoryMiB, limits.MemoryMiB)
		limits.MemoryMiB = fsm.MaxPreviewMemoryMiB
	}
	if limits.SwapMiB > fsm.MaxPreviewMemoryMiB || limits.SwapMiB == appspec.Unlimited {
		limits.SwapMiB = fsm.MaxPreviewMemoryMiB
	}
}

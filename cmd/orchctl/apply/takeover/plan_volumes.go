package takeover

import (
	"fmt"
	"maps"
	"slices"

	"orch/agent/api"
	"orch/cmd/orchctl/cli/await"
	"orch/fsm"
	"orch/fsm/appspec"
)

// Import is a Docker volume or a directory that becomes a volume of the cluster.
type Import struct {
	Source string `json:"source"` // a description
	Path   string `json:"path"`
	Volume string `json:"volume"`
	Node   string `json:"node,omitempty"`
	Size   int64  `json:"size"`
	// except has the subdirectories that are volumes of their own.
	except []string
}

func isImportable(v appspec.Volume) bool {
	return v.Scope == appspec.ScopeCluster || (v.Scope == "" && v.IfLost != appspec.IfLostBegin)
}

// planImports gives each volume what the old containers have at its target. That holds whatever the names are.
func (p *Plan) planImports(f facts) {
	for _, c := range f.old {
		s, _ := f.serviceOf(c)
		for _, m := range c.Mounts {
			i := slices.IndexFunc(s.Spec.Volumes, func(v appspec.Volume) bool { return v.Target == m.Destination })
			isOnDisk := m.Type == volumeMount || m.Type == bindMount
			if i >= 0 && isOnDisk && isImportable(s.Spec.Volumes[i]) {
				p.addImport(f, s.Spec.Volumes[i].Name, m)
			}
		}
	}

	for _, s := range f.Services {
		for _, v := range s.Spec.Volumes {
			if !isImportable(v) || p.ImportOf(v.Name) != nil {
				continue
			}
			if dir, ok := f.Directories[v.Name]; ok {
				p.addImport(f, v.Name, mount{Type: bindMount, Source: dir.Path})
			} else if found, ok := f.dockerVolumes[f.DockerVolumes[v.Name]]; ok {
				p.addImport(f, v.Name, mount{Type: volumeMount, Name: found.Name, Source: found.Mountpoint})
			}
		}
	}

	for i, im := range p.Imports {
		for _, sub := range f.Directories[im.Volume].Except {
			if isBelow(sub, im.Path) && p.importsPath(sub) {
				p.Imports[i].except = append(p.Imports[i].except, sub)
			}
		}
	}
}

func (p *Plan) addImport(f facts, volume string, m mount) {
	if earlier := p.ImportOf(volume); earlier != nil {
		if earlier.Path != m.Source {
			p.refuse("volume %s would get both %s and %s: run 'docker compose up -d' first, "+
				"so that the containers match the file", volume, earlier.Source, m)
		}
		return
	}
	if m.Type == volumeMount && !f.dockerVolumes[m.Name].isPlain() {
		p.refuse("%s has a driver or options, so it cannot be read while its containers are stopped: "+
			"copy the data with 'docker cp' and 'orchctl volume import', and apply without --take-over", m)
	}
	p.Imports = append(p.Imports, Import{Source: m.String(), Path: m.Source, Volume: volume, Size: f.sizes[m.Source]})
}

// ImportOf returns the import into a volume of the cluster, or nil.
func (p *Plan) ImportOf(volume string) *Import {
	if i := slices.IndexFunc(p.Imports, func(im Import) bool { return im.Volume == volume }); i >= 0 {
		return &p.Imports[i]
	}
	return nil
}

func (p *Plan) importsPath(path string) bool {
	return slices.ContainsFunc(p.Imports, func(im Import) bool { return im.Path == path })
}

func (f facts) takeOverOf(volume string) fsm.TakeOver {
	info, _ := await.FindVolume(f.volumes, volume)
	return info.TakeOver
}

// hasUnfinishedCopy reports whether an earlier run has imported a volume that no service has mounted since.
func (f facts) hasUnfinishedCopy(volume string) bool {
	mark := f.takeOverOf(volume)
	return mark.IsUnfinished() && mark.Project == f.project
}

// hasOtherData reports whether a volume of the cluster has data that are not just a copy from an earlier run.
func (f facts) hasOtherData(volume string) bool {
	hasData := slices.ContainsFunc(f.volumes, func(v api.VolumeInfo) bool {
		return v.Matches(volume) && v.Status != api.VolumeNotCreated
	})
	return hasData && !f.hasUnfinishedCopy(volume)
}

// checkTargets refuses to replace data that may exist nowhere else. The cluster checks that again at the import.
func (p *Plan) checkTargets(f facts) {
	for _, im := range p.Imports {
		if f.hasOtherData(im.Volume) {
			p.refuse("volume %s already has data in the cluster, which %s would replace: if you do not need them, "+
				"run 'orchctl volume rm %[1]s'; otherwise give the volume another name in the file", im.Volume, im.Source)
		}
	}
}

func (p *Plan) checkReadable(f facts) {
	for _, path := range slices.Sorted(maps.Keys(f.unreadable)) {
		p.refuse("%s is not readable: %v", path, f.unreadable[path])
	}
}

// checkReplicas refuses what the cluster would refuse only after the import, which puts a volume on one node.
func (p *Plan) checkReplicas(f facts) {
	for _, s := range f.Services {
		for _, v := range s.Spec.Volumes {
			if v.Scope == "" && s.Spec.Scale.Max > 1 && p.ImportOf(v.Name) != nil {
				p.refuse("the replicas of service %s share volume %s: make it a named volume with 'x-orch: {scope: cluster}'",
					s.Name, v.Name)
			}
		}
	}
}

// checkMount lists or refuses a mount of an old container that is not imported.
func (p *Plan) checkMount(f facts, c container, m mount) {
	s, inFile := f.serviceOf(c)
	if p.importsPath(m.Source) {
		return
	}

	if m.Type == bindMount && m.RW {
		text := fmt.Sprintf("%s, which container %s can write to, %s", m.Source, c.Name, fateOfBind(s.Spec, m.Destination))
		if slices.Contains(s.WarnedTargets, m.Destination) {
			p.addWarning(text)
		} else {
			p.warnOfLoss("%s", text)
		}
	}

	if m.Type != volumeMount || (m.isAnonymous() && f.LacksImageVolumes) {
		return
	}

	isInCode := slices.ContainsFunc(s.SourceTargets, func(target string) bool { return isBelow(m.Destination, target) })
	switch {
	case m.isAnonymous() && isInCode:
		p.warnOfLoss("%s of container %s is left out, with the source code around it", m, c.Name)
		return
	case !inFile && f.belongsToReplacedProxy(m):
		p.warnOfLoss("%s is left out, with the proxy that the cluster replaces", m)
		return
	}

	p.unimported = append(p.unimported, m)
	const problem = "nothing would import %s, which container %s mounts: "
	switch {
	case f.sizes[m.Source] == 0 && f.dockerVolumes[m.Name].isPlain():
		p.Warn("%s of container %s is empty, and is left out", m, c.Name)
	case inFile:
		p.refuse(problem+"give service %s a volume of scope cluster at %s", m, c.Name, s.Name, m.Destination)
	default:
		p.refuse(problem+"add service %s to the file under that name, or pass its --profile; "+
			"to leave the volume behind, stop the container and run 'docker rm %[2]s'", m, c.Name, c.service())
	}
}

func fateOfBind(spec appspec.Spec, target string) string {
	switch {
	case slices.ContainsFunc(spec.Bundles, func(b appspec.Bundle) bool { return b.Target == target }),
		slices.ContainsFunc(spec.Files, func(f appspec.File) bool { return f.Target == target }):
		return "becomes a copy of what it has now; later changes are not kept"
	case slices.ContainsFunc(spec.Mounts, func(m appspec.Mount) bool { return m.Target == target }):
		return "is not copied; the service mounts that path of its node"
	}
	return "is left out"
}

// certificateDirectories are where proxies usually have their certificates and ACME challenges.
var certificateDirectories = []string{"/acme", "/certs", "/letsencrypt", "/etc/letsencrypt", "/etc/nginx/certs",
	"/etc/nginx/ssl", "/etc/traefik/acme", "/etc/traefik/certs", "/var/www/certbot"}

// keepsCertificatesAt counts Caddy's directories only in its image, because applications use the same paths.
func (c container) keepsCertificatesAt(dir string) bool {
	if dir == "/data" || dir == "/config" {
		return variablesOf(c.Config.Env)["CADDY_VERSION"] != ""
	}
	return slices.Contains(certificateDirectories, dir)
}

// belongsToReplacedProxy reports whether a volume has the certificates of a container that has port 80 or 443, and
// has left the file. The user cannot remove that container first without taking the application down.
func (f facts) belongsToReplacedProxy(volume mount) bool {
	return slices.ContainsFunc(f.old, func(c container) bool {
		_, inFile := f.serviceOf(c)
		mountsIt := slices.ContainsFunc(c.Mounts, func(m mount) bool {
			return m.Name == volume.Name && c.keepsCertificatesAt(m.Destination)
		})
		return !inFile && c.publishesWebPort() && mountsIt
	})
}

// checkSharedMount names a container outside the project that can reach imported data.
func (p *Plan) checkSharedMount(c container, m mount) {
	for _, im := range p.Imports {
		uses := m.Source == im.Path || isBelow(m.Source, im.Path)
		writes := m.RW && (c.State.Running || c.returnsAtBoot())
		switch {
		case uses && writes:
			p.refuse("%s also uses %s, and its writes would be lost: stop it for good first:\n  %s",
				c, im.Source, c.stopCommand())
		case uses, writes && isBelow(im.Path, m.Source):
			p.warnOfLoss("%s also has access to %s, and keeps the old data", c, im.Source)
		}
	}
}

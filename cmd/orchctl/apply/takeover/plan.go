package takeover

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/docker/go-units"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/compose"
	"orch/fsm"
	"orch/fsm/appspec"
)

// largeLayer is the size from which a writable layer may hold data, and not only caches and PID files.
const largeLayer = 10 * units.MB

// Service is a service of the Compose file.
type Service struct {
	compose.Origin
	Spec appspec.Spec
	// HasBuild is set if the file can build its image, and IsBuilt if the take-over does.
	HasBuild, IsBuilt bool
	// SourceTargets are the mounts that are left out, because the image has their source code.
	SourceTargets []string
	// WarnedTargets are the mounts of whose lost writes the service's own plan warns.
	WarnedTargets []string
}

// File is the converted Compose file.
type File struct {
	Services []Service // dependencies first
	// Directories and DockerVolumes say where Compose keeps each volume of the cluster. The mounts of the old
	// containers take precedence, but a service may have no container.
	Directories   map[string]compose.LocalDirectory
	DockerVolumes map[string]string
	// LacksImageVolumes is set if the cluster has refused the specs before they got the VOLUMEs of their images.
	LacksImageVolumes bool
}

// facts are all that a plan depends on.
type facts struct {
	File
	project, composeProject string

	old, others   []container
	earlier       record
	images        map[string]dockerImage  // by ID
	dockerVolumes map[string]dockerVolume // by name
	sizes         map[string]int64        // by path; see measure
	unreadable    map[string]error        // by path
	missingPaths  []string                // the sources of bind mounts that no longer exist
	busyPorts     []int                   // the needed ports that a program other than Docker has
	attached      []composeProcess
	bootUnits     []string  // the enabled systemd units that run Compose for the project or its proxy
	proxy         container // zero unless a container outside the project serves ports 80 and 443, or did so last

	hostnameFiles map[hostnameSearch]searchResult

	applied      bool // the cluster has a service of the project
	volumes      []api.VolumeInfo
	certificates []api.CertificateInfo
	nodes        []api.NodeInfo
	architecture string       // of the nodes
	localNode    api.NodeInfo // zero unless this server is a node
}

// Plan is what a take-over does.
type Plan struct {
	// OnlyApplies is set if an earlier run has come as far as step 5.
	OnlyApplies bool `json:"only_applies,omitempty"`
	// Stops has the old containers. Those of one stage stop together.
	Stops    [][]Stop `json:"stops"`
	Images   []Image  `json:"images"`
	Imports  []Import `json:"imports"`
	Warnings []string `json:"warnings"`

	// cautions and losses are the Warnings to print. Losses concern data.
	cautions, losses []string
	refusals         []error
	// unimported are the volumes that can be left behind only if they are empty.
	unimported []mount
}

// Stop is an old container, with what it takes to start it again.
type Stop struct {
	Container  string `json:"container"`
	Restart    string `json:"restart"`
	WasRunning bool   `json:"was_running"`
	id         string
}

// Image is the image of an old container, which gets the name that the file has for it.
type Image struct {
	Name string `json:"name"`
	ID   string `json:"id"`
}

// addWarning reports whether the warning is new.
func (p *Plan) addWarning(text string) bool {
	if slices.Contains(p.Warnings, text) {
		return false
	}

	p.Warnings = append(p.Warnings, text)
	return true
}

// Warn adds a warning that does not concern data.
func (p *Plan) Warn(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); p.addWarning(text) {
		p.cautions = append(p.cautions, text)
	}
}

func (p *Plan) warnOfLoss(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); p.addWarning(text) {
		p.losses = append(p.losses, text)
	}
}

// Losses returns the warnings of lost data, which Move.Describe leaves out.
func (p *Plan) Losses() []string { return p.losses }

func (p *Plan) refuse(format string, args ...any) {
	p.refusals = append(p.refusals, errors.New(string(cli.Sprintf(format, args...))))
}

// Refusals returns all reasons against the move. An indented line in one of them is a command.
func (p *Plan) Refusals() []error { return p.refusals }

func (p *Plan) err() error { return errors.Join(p.refusals...) }

// newPlan is pure.
func newPlan(f facts) *Plan {
	p := &Plan{OnlyApplies: f.applied, Stops: planStops(f)}
	p.planImports(f)

	for _, s := range f.Services {
		p.planImage(f, s)
	}

	if f.applied {
		p.refusals, p.Warnings = nil, nil // they concern steps that are over
		p.checkResumable(f)
		p.checkOtherContainers(f)
		return p
	}

	p.checkNodes(f)
	p.checkCompose(f)
	p.checkReadable(f)
	p.checkBusyPorts(f)
	p.checkTargets(f)
	p.checkReplicas(f)
	p.checkHostnames(f)
	p.checkOtherContainers(f)

	for _, c := range f.old {
		p.checkContainer(f, c)
		p.checkRestartable(f, c)
		p.checkOutsideNames(f, c)
	}

	p.checkRoutes(f)
	p.checkCertificates(f)
	return p
}

func (f facts) serviceOf(c container) (Service, bool) {
	i := slices.IndexFunc(f.Services, func(s Service) bool { return s.Name == c.service() })
	if i < 0 {
		return Service{}, false
	}
	return f.Services[i], true
}

func (f facts) containersOf(service string) []container {
	return slices.DeleteFunc(slices.Clone(f.old), func(c container) bool { return c.service() != service })
}

// planStops puts each service before those that it depends on. What has left the file, usually a proxy, is first.
func planStops(f facts) [][]Stop {
	depth := map[string]int{}
	for range f.Services { // no chain is longer
		for _, s := range f.Services {
			depth[s.Name] = max(depth[s.Name], 1)
			for _, dependency := range s.DependsOn {
				depth[dependency] = max(depth[dependency], depth[s.Name]+1)
			}
		}
	}

	byDepth := map[int][]Stop{}
	for _, c := range f.old {
		s, _ := f.serviceOf(c)
		state := f.earlier.stateOf(c)
		stop := Stop{Container: c.Name, Restart: cmp.Or(s.Restart, state.Restart), WasRunning: state.Running, id: c.ID}
		byDepth[depth[c.service()]] = append(byDepth[depth[c.service()]], stop)
	}

	var stages [][]Stop
	for _, d := range slices.Sorted(maps.Keys(byDepth)) {
		stages = append(stages, byDepth[d])
	}

	return stages
}

func (p *Plan) planImage(f facts, s Service) {
	if s.IsBuilt {
		return
	}

	name := s.Spec.Image
	containers := f.containersOf(s.Name)
	if len(containers) == 0 {
		p.Warn("service %s has no old container, so the nodes may have to pull %s during the downtime", s.Name, name)
	}

	for _, c := range containers {
		isRenamed := !s.HasBuild && c.Config.Image != c.Image && !compose.SameImage(c.Config.Image, name)
		i := slices.IndexFunc(p.Images, func(image Image) bool { return image.Name == name })
		switch {
		case isRenamed:
			p.refuse("container %s runs %s, but the file has %s: change the image after the move, "+
				"or run 'docker compose up -d' first", c.Name, c.Config.Image, name)
		case f.images[c.Image].ID == "":
			p.refuse("the image of container %s is no longer in Docker: run 'docker compose up -d' first", c.Name)
		case i < 0:
			p.Images = append(p.Images, Image{Name: name, ID: c.Image})
		case p.Images[i].ID != c.Image:
			p.refuse("container %s and another run different versions of %s: run 'docker compose up -d' first",
				c.Name, name)
		}
	}
}

// checkResumable refuses to call a move finished unless the cluster has all that the old application wrote.
func (p *Plan) checkResumable(f facts) {
	reason := p.whyNotResumable(f)
	if reason == "" {
		return
	}
	p.refuse("project %s already has services in the cluster, but %s\n"+
		"to keep the cluster's data, stop the old containers, turn their restart policy off, and apply without --take-over\n"+
		"to move the old data instead, which takes the services down and loses all that they have written: "+
		"run 'orchctl down -p %[1]s', save each of its volumes with 'orchctl volume export NAME', "+
		"delete it with 'orchctl volume rm NAME', and repeat this command", f.project, reason)
}

// whyNotResumable returns "" if an earlier run has finished steps 3 and 4, and nothing has undone them.
func (p *Plan) whyNotResumable(f facts) string {
	for _, c := range f.old {
		if c.State.Running {
			return fmt.Sprintf("container %s runs too", c.Name)
		}
		if policy := c.restartPolicy(); policy != noRestart {
			return fmt.Sprintf("container %s still has the restart policy %s", c.Name, policy)
		}
		if _, recorded := f.earlier[c.ID]; !recorded && len(p.Imports) == 0 { // otherwise the volumes show it
			return fmt.Sprintf("no take-over has stopped container %s", c.Name)
		}
	}

	for _, im := range p.Imports {
		mark := f.takeOverOf(im.Volume)
		if mark.Project != f.project {
			return fmt.Sprintf("volume %s is not from a take-over, or has been moved or replaced since", im.Volume)
		}
		if lastStart(f.old) > mark.LastStart {
			return "the old containers have run since their data were imported"
		}
	}

	return ""
}

// checkNodes refuses nodes that could not run the application.
func (p *Plan) checkNodes(f facts) {
	for _, n := range f.nodes {
		if n.EngineConfined {
			p.refuse("node %s has Docker as a snap, which cannot mount orch's volumes and files: "+
				"move to other machines (docs/install.md#the-docker-snap)", n.ID)
		}
	}

	for _, image := range p.Images {
		if built := f.images[image.ID].Architecture; built != "" && built != f.architecture {
			p.refuse("image %s is built for %s, but the nodes are %s: move to %[2]s machines",
				image.Name, built, f.architecture)
		}
	}
}

// checkOtherContainers names those that the take-over does not stop, but that have its data or ports.
func (p *Plan) checkOtherContainers(f facts) {
	for _, c := range f.others {
		if c.project() == f.composeProject {
			if c.State.Running {
				p.refuse("container %s of 'docker compose run' still runs: wait for it, or stop it", c.Name)
			}
			continue
		}

		p.checkHeldPorts(f, c)
		for _, m := range c.Mounts {
			p.checkSharedMount(c, m)
		}
	}
}

// checkContainer lists what an old container has that its replacement will not.
func (p *Plan) checkContainer(f facts, c container) {
	s, inFile := f.serviceOf(c)
	if !inFile {
		p.Warn("container %s stops, and nothing replaces it: service %s is not in the file, or its profile is inactive",
			c.Name, c.service())
	} else if names := changedVariables(c, f.images[c.Image], s.Spec); len(names) > 0 {
		p.Warn("service %s: these variables differ from those of container %s: %s",
			s.Name, c.Name, strings.Join(names, ", "))
	}

	isFailing := c.State.Restarting || (c.State.Running && c.State.Health.Status == "unhealthy")
	if inFile && isFailing {
		p.Warn("container %s is failing under Compose, and the take-over fails if its replacement does too: "+
			"see 'docker logs %[1]s'", c.Name)
	}

	if c.SizeRw >= largeLayer {
		p.warnOfLoss("container %s has written %s outside its volumes, which is left out: see 'docker diff %[1]s'",
			c.Name, formatSize(c.SizeRw))
	}
	for _, m := range c.Mounts {
		p.checkMount(f, c, m)
	}
}

// checkRestartable refuses to stop a container that could not start again, or only without its files.
func (p *Plan) checkRestartable(f facts, c container) {
	for _, m := range c.Mounts {
		if f.earlier.stateOf(c).Running && slices.Contains(f.missingPaths, m.Source) {
			p.refuse("there would be no way back, because container %s mounts %s, which no longer exists: "+
				"run 'docker compose up -d' first", c.Name, m.Source)
		}
	}
}

// changedVariables returns only names, because the values may be secret.
func changedVariables(c container, image dockerImage, spec appspec.Spec) (names []string) {
	before, after := variablesOf(c.Config.Env), variablesOf(image.Config.Env)
	maps.Copy(after, spec.Environment())
	all := maps.Clone(before)
	maps.Copy(all, after)
	delete(all, "affinity:container") // Compose v1 adds it when it recreates a container
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if before[name] != after[name] {
			names = append(names, name)
		}
	}
	return names
}

func variablesOf(env []string) map[string]string {
	variables := map[string]string{}
	for _, entry := range env {
		name, value, _ := strings.Cut(entry, "=")
		variables[name] = value
	}
	return variables
}

func (f facts) hosts() (hosts []string) {
	for _, s := range f.Services {
		hosts = append(hosts, s.Spec.Hosts...)
	}
	return slices.Compact(slices.Sorted(slices.Values(hosts)))
}

func (p *Plan) checkCertificates(f facts) {
	hosts := slices.DeleteFunc(f.hosts(), func(host string) bool {
		return slices.ContainsFunc(f.certificates, func(c api.CertificateInfo) bool {
			return c.State == "valid" && fsm.Certificate{Names: c.Names}.Covers(host)
		})
	})
	if len(hosts) > 0 {
		p.Warn("the cluster has no certificate yet for %s, so HTTPS fails until it gets one; "+
			"to avoid that, upload the present one with 'orchctl cert put CERT.pem KEY.pem'", strings.Join(hosts, ", "))
	}
}

func formatSize(bytes int64) string { return units.HumanSizeWithPrecision(float64(bytes), 3) }

package compose

import (
	"cmp"

	"orch/fsm"
	"orch/fsm/appspec"
)

// Advice for a cluster that has not finished an upgrade.
const (
	finishUpgrade     = "'orchctl upgrade --finish'"
	applyAfterUpgrade = "apply this file again after " + finishUpgrade
)

// Cluster is what the conversion needs to know about the cluster that the file is applied to. The
// zero value is an empty cluster at the newest state level.
type Cluster struct {
	Level int
	// Running has the current specs of the file's services that already exist, by the names that
	// they have in Project.Specs. DefaultsLevel must be set. The values of secrets are not
	// readable.
	Running map[string]appspec.Spec

	// OnlyForRun names those of Running that 'orchctl run' has stored, and that have no containers.
	OnlyForRun []string

	// OpenProjects are the projects that exist and are not isolated.
	OpenProjects []string

	// Volumes names the volumes that services use, or have used.
	Volumes []string

	// RootOwner is the service that serves all hosts and paths on port 80, and PortOwners has the
	// service of each published port. Both may name the file's own services.
	RootOwner  string
	PortOwners map[int]string
	// HasCertificates is set if the nodes terminate TLS on port 443.
	HasCertificates bool
}

// setCluster reads the cluster's level and the running specs of the project's services.
func (cr *converter) setCluster(readCluster func(services []appspec.Spec) Cluster) {
	var services []appspec.Spec
	for _, name := range cr.project.ServiceNames() {
		ownProject, _ := extensionOf(cr.project.Services[name])["project"].(string)
		services = append(services, appspec.Spec{Name: cr.serviceName(name), Project: cmp.Or(ownProject, cr.project.Name), Source: appspec.SpecSource{Compose: true}})
	}
	cr.cluster = readCluster(services)
	if cr.input.Preview { // it gets no port, so it competes for none
		cr.cluster.RootOwner, cr.cluster.PortOwners = "", nil
	}
}

// upgraded reports whether the cluster accepts the keys of appspec.ComposeLevel.
func (cr *converter) upgraded() bool {
	return cmp.Or(cr.cluster.Level, fsm.NewestLevel) >= appspec.ComposeLevel
}

// mayDeriveSafeDefault reports whether the cluster accepts what only fsm.SafeDefaultsLevel derives from the key at
// that path. If not, it notes that, and the caller converts the key as 1.0.0 did, so that the file still applies.
// A key in x-orch is not derived, and the cluster refuses it.
func (cr *converter) mayDeriveSafeDefault(at ...string) bool {
	if cr.hasSafeDefaults() {
		return true
	}
	cr.addNote("not in full effect yet: "+applyAfterUpgrade, at...)
	return false
}

// runningSpec returns the current spec of the service that has this name in the file.
func (cr *converter) runningSpec(nameInFile string) (appspec.Spec, bool) {
	spec, ok := cr.cluster.Running[cr.serviceName(nameInFile)]
	return spec, ok
}

// keepsEarlierDefaults reports whether a service is converted with the defaults from before
// appspec.ComposeLevel, so that applying an unchanged file replaces none of its containers.
func (cr *converter) keepsEarlierDefaults(nameInFile string) bool {
	spec, running := cr.runningSpec(nameInFile)
	return !cr.upgraded() || (running && spec.DefaultsLevel < appspec.ComposeLevel)
}

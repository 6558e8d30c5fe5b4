package scope

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"orch/fsm"
	"orch/fsm/appspec"
)

// ErrShare refuses the options that turn off the checks of ownership.
var ErrShare = forbidden("--share and the restore of a snapshot need an unscoped user")

// CheckSpec returns why the scope does not allow a normalized spec, or nil.
func (a Access) CheckSpec(spec appspec.Spec) error {
	if err := a.CheckProject(spec.Project); err != nil {
		return err
	}
	if len(spec.Mounts) > 0 {
		return forbidden("service %s mounts the host path %s, which needs an unscoped user: use a volume", spec.Name, spec.Mounts[0].Source)
	}

	project, _ := a.View.Project(spec.Project)
	if err := cmp.Or(CheckImageName(spec.Image), checkHosts(project, spec), checkPorts(project, spec), a.checkVolumes(spec)); err != nil {
		return err
	}

	for _, name := range slices.Sorted(maps.Keys(spec.DependsOn)) {
		if _, exists := a.full.Service(name); exists && !a.HasService(name) {
			return fmt.Errorf("depends_on: %w", a.CheckService(name))
		}
	}

	if a.blockedFromOutside(spec) {
		return a.errTaken(spec)
	}

	return a.checkCertificates(spec)
}

// blockedFromOutside reports whether a spec conflicts only with what the scope hides.
func (a Access) blockedFromOutside(spec appspec.Spec) bool {
	if _, exists := a.full.Service(spec.Name); exists && !a.HasService(spec.Name) {
		return true
	}
	put := fsm.PutService{Spec: spec, DataFrom: spec.Source.DataFrom}
	return a.full.CheckConflicts(put) != nil && a.View.CheckConflicts(put) == nil
}

// errTaken says which part of a spec is taken, by trying each on its own. It does not say by whom, because
// that is part of another project.
func (a Access) errTaken(spec appspec.Spec) error {
	bare := appspec.Spec{Name: spec.Name, Project: spec.Project, Private: true}
	bare.Separated.Services = spec.Separated.Services

	taken := ""
	try := func(part appspec.Spec, format string, value any) {
		if taken == "" && a.blockedFromOutside(part) {
			taken = fmt.Sprintf(format, value)
		}
	}
	try(bare, "the name %s", spec.Name)

	for _, port := range append([]appspec.PublishedPort{{Public: spec.PublicPort}}, spec.Ports...) {
		part := bare
		part.Ports = []appspec.PublishedPort{port}
		try(part, "port %d", port.Public)
	}

	for _, host := range spec.Hosts {
		part := bare
		part.Private = false
		part.Hosts = []string{host}
		part.Routes = spec.Routes
		try(part, "host %s", host)
	}

	for _, c := range spec.Certificates {
		part := bare
		part.Certificates = []appspec.CertificateMount{c}
		try(part, "host %s", c.Host)
	}

	return fmt.Errorf("%w: %s is in use outside project %s: use another, or ask an unscoped user for the plan, which names the owner",
		fsm.ErrProjectConflict, cmp.Or(taken, "a volume or a replica's name of service "+spec.Name), spec.Project)
}

func checkHosts(project fsm.Project, spec appspec.Spec) error {
	if project.IsPreview() {
		return nil // the state machine limits its hosts, for every user
	}

	if spec.Public() && len(spec.Hosts) == 0 {
		key := "hosts"
		if spec.Source.Compose {
			key = "x-orch: {hosts: [HOST]}"
		}
		return forbidden("service %s would serve every host: set %s to one that project %s may use (%s), or make the service private",
			spec.Name, key, project.Name, listOrNone(project.Settings.Hosts))
	}

	redirected := filter(slices.Sorted(maps.Keys(spec.Redirect)), func(from string) bool { return !strings.HasPrefix(from, "/") })
	hosts := slices.Concat(spec.AllHosts(), redirected)
	for _, host := range hosts {
		if !project.Settings.AllowsHost(host) {
			return forbidden("service %s has the host %s, which is not one that project %s may use (%s): an unscoped user can change that list with '%s'",
				spec.Name, host, project.Name, listOrNone(project.Settings.Hosts), project.Settings.AllowHostsCommand(project.Name, hosts))
		}
	}

	return nil
}

func checkPorts(project fsm.Project, spec appspec.Spec) error {
	for _, p := range append([]appspec.PublishedPort{{Public: spec.PublicPort}}, spec.Ports...) {
		if p.Public != 0 && !project.IsPreview() && !slices.Contains(project.Settings.Ports, p.Public) {
			return forbidden("service %s publishes port %d, which is not one that project %s may use (%s): an unscoped user can change that list with 'orchctl project set %[3]s --port'",
				spec.Name, p.Public, project.Name, listOrNone(project.Settings.Ports))
		}
	}
	return nil
}

func listOrNone[T any](list []T) string {
	return cmp.Or(strings.ReplaceAll(strings.Trim(fmt.Sprint(list), "[]"), " ", ", "), "none so far")
}

// checkVolumes allows the scope's volumes and new ones. One that an unscoped user has shared with the
// service must stay as it is, so that it does not become writable or lose its backups.
func (a Access) checkVolumes(spec appspec.Spec) error {
	old, _ := a.View.Service(spec.Name)
	for _, v := range spec.Volumes {
		if was, had := old.Spec.Volume(v.Name); !a.OwnsVolume(v.Name) && a.nameInUse(v.Name) && !(had && reflect.DeepEqual(was, v)) {
			return forbidden("volume %s does not belong to project %s: give it another name in the file, or ask an unscoped user", v.Name, spec.Project)
		}
	}
	for _, name := range spec.Separated.Volumes { // these become the project's
		if _, owned := a.full.VolumeOwner(name); !owned && a.nameInUse(name) {
			return forbidden("volume %s has data that does not belong to project %s: give it another name in the file", name, spec.Project)
		}
	}
	return nil
}

// checkReservedVolumes refuses to reserve a name that has data or an owner outside the project.
func (a Access) checkReservedVolumes(c fsm.DefineNames) error {
	for _, nameInFile := range c.Volumes {
		name := fsm.SeparatedName(c.Project, nameInFile, 0)
		if owner, _ := a.full.VolumeOwner(name); owner != c.Project && a.nameInUse(name) {
			return forbidden("volume %s does not belong to project %s: give it another name in the file, or ask an unscoped user", name, c.Project)
		}
	}
	return nil
}

// nameInUse also covers data without an owner, such as an import or a removed service's directories.
func (a Access) nameInUse(volume string) bool {
	_, owned := a.full.VolumeOwner(volume)
	return owned || slices.ContainsFunc(a.full.Volumes, func(r fsm.VolumeRecord) bool { return r.Name() == volume }) ||
		slices.ContainsFunc(a.full.Backups, func(b fsm.BackupRecord) bool { return volumeName(b.Key) == volume }) ||
		slices.ContainsFunc(a.full.Directories, func(d fsm.VolumeDirectory) bool { return volumeName(d.Key) == volume })
}

// reservedImageRE matches an image ID, and the repository in which each engine keeps the cluster's images.
var reservedImageRE = regexp.MustCompile(`^(((index\.)?docker\.io/)?orch/|sha256:|[0-9a-f]{64}$)`)

// CheckImageName refuses the names that select an image regardless of its project.
func CheckImageName(name string) error {
	if reservedImageRE.MatchString(name) {
		return forbidden("image %.100s may be another project's, so it needs an unscoped user: use a registry, or 'orchctl push'", name)
	}
	return nil
}

// MayRun reports whether the scope may run what an image name resolved to: an image of a registry,
// or one that its projects have. Whatever else a node's engine has may be another project's build.
func (a Access) MayRun(image fsm.Image) bool {
	key := cmp.Or(image.Digest, image.Fingerprint)
	if _, own := a.View.Image(key); own {
		return true
	}
	// The client chooses the digest, and an engine may take it for the ID of a local image.
	return image.Digest != "" && a.CheckImageKey(key) == nil && !(image.ID == key && a.HidesImage(image.Fingerprint)) &&
		!hasRevision(a.full, func(r fsm.Revision) bool { return r.Digest == "" && r.ImageID == key })
}

// CheckImageKey refuses a key that begins like another image's. The engines keep an image under the
// first digits of its key, so it would lead to that image.
func (a Access) CheckImageKey(key string) error {
	digits := func(key string) string {
		_, hex, _ := strings.Cut(key, ":")
		return hex[:min(len(hex), distinctDigits)]
	}
	if slices.ContainsFunc(a.full.Images, func(i fsm.KeptImage) bool { return i.Key != key && digits(i.Key) == digits(key) }) {
		return forbidden("%.80q is not the key of this image: push it with 'orchctl push'", key)
	}
	return nil
}

// distinctDigits are too many to be equal by chance, and no more than the engines' tags have.
const distinctDigits = 16

// HidesImage reports whether the cluster keeps an image only for other projects.
func (a Access) HidesImage(key string) bool {
	_, kept := a.full.Image(key)
	_, own := a.View.Image(key)
	return kept && !own
}

// HasBundle reports whether a revision of the scope's services mounts a bundle.
func (a Access) HasBundle(digest string) bool { return slices.Contains(a.View.BundleDigests(), digest) }

// CheckSecrets refuses a secret that was submitted sealed, unless the scope has it already. Such a value
// opens for any service of its name, which may have been another project's.
func (a Access) CheckSecrets(submitted, sealed appspec.Spec) error {
	sealed = a.withoutKeptEnv(sealed)
	before, after := secretsOf(submitted), secretsOf(sealed)
	maps.DeleteFunc(after, func(key, value string) bool { return before[key] != value }) // it came in plain text
	allKnown := len(after) == 0 || hasRevision(a.View, func(r fsm.Revision) bool {
		for key, value := range secretsOf(r.Spec) {
			if after[key] == value {
				delete(after, key)
			}
		}
		return len(after) == 0
	})
	if !allKnown {
		return forbidden("%s of service %s is a sealed value that project %s does not have: give the secret in plain text",
			slices.Sorted(maps.Keys(after))[0], sealed.Name, sealed.Project)
	}
	return nil
}

func secretsOf(spec appspec.Spec) map[string]string {
	values := map[string]string{}
	spec.MapSecrets(func(key, _, value string) (string, error) { // it fails only if this function does
		values[key] = value
		return value, nil
	})
	return values
}

// withoutKeptEnv removes the values that the project has kept for the service.
func (a Access) withoutKeptEnv(spec appspec.Spec) appspec.Spec {
	kept, _ := a.View.ReturningEnv(spec)
	spec.EnvSet = maps.Clone(spec.EnvSet)
	maps.DeleteFunc(spec.EnvSet, func(name string, v appspec.SetVariable) bool { return v == kept.Variables[name] })
	return spec
}

func hasRevision(v *fsm.State, matches func(fsm.Revision) bool) bool {
	return slices.ContainsFunc(v.Services, func(sv fsm.Service) bool { return slices.ContainsFunc(sv.Revisions, matches) })
}

package export

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"orch/agent/cluster/pki"
	statebackup "orch/agent/cluster/snapshot"
	"orch/agent/images"
	"orch/agent/network/certificates"
	"orch/agent/network/cloudflare"
	"orch/agent/storage/restic"
	"orch/fsm"
	"orch/fsm/appspec"
)

// The files and tags of snapshots. Like the keys below, they are stored in repositories and never change.
const (
	exportFile     = "export.json"
	attachmentFile = "attachment.tar"
	indexTag       = "index"              // of the state that was exported
	attachmentTag  = restic.AttachmentTag // the ID of a snapshot that the export needs
)

// export is what a restore uses of a cluster's state. Its fields are listed, so that a new part of the
// state does not leave the cluster by accident.
type export struct {
	Level   int    `json:"level"`
	Cluster string `json:"cluster"`
	// Key seals the secrets below. It is made for this export, so that cluster.key stays on the nodes.
	Key []byte `json:"key,omitempty"`
	// LastGood is false in the exports of earlier releases, which also have updates that had not finished.
	LastGood bool `json:"last_good,omitempty"`

	Nodes    map[string]string `json:"nodes"` // the address of each node's API
	Projects []exportedProject `json:"projects,omitempty"`
	Services []exportedService `json:"services,omitempty"` // oldest first
	Volumes  []exportedVolume  `json:"volumes,omitempty"`
	Images   []fsm.KeptImage   `json:"images,omitempty"` // those that no registry has
	Users    []fsm.User        `json:"users,omitempty"`

	KeptEnv []fsm.KeptEnv `json:"kept_env,omitempty"`

	Certificates []fsm.Certificate  `json:"certificates,omitempty"`
	Registries   []fsm.Registry     `json:"registries,omitempty"`
	Targets      []fsm.NotifyTarget `json:"notify_targets,omitempty"`
	ACME         fsm.ACME           `json:"acme,omitzero"`
	DNS          fsm.DNSLogin       `json:"dns,omitzero"`
	PublicAPI    fsm.PublicAPI      `json:"public_api,omitzero"`
	WireGuard    bool               `json:"wireguard,omitempty"`

	// Attachments are by the key of an image or the digest of a bundle.
	Attachments map[string]attachment `json:"attachments,omitempty"`
}

type exportedProject struct {
	fsm.Project
	Separated  appspec.Separated  `json:"separated,omitzero"`
	Deployment exportedDeployment `json:"deployment,omitzero"`
}

type exportedService struct {
	Spec        appspec.Spec `json:"spec"`
	Fingerprint string       `json:"fingerprint,omitempty"`
	Digest      string       `json:"digest,omitempty"`
	Manual      int          `json:"manual,omitempty"`
	Stopped     bool         `json:"stopped,omitempty"`

	LeftOut          statebackup.LeftOut   `json:"left_out,omitzero"`
	RolledBackImages []fsm.RolledBackImage `json:"rolled_back_images,omitempty"`
	Marks            appspec.SpecMarks     `json:"marks,omitzero"`
}

// storedImage returns the key of the service's image, unless a registry has that.
func (s exportedService) storedImage() string {
	if s.Digest != "" {
		return ""
	}
	return s.Fingerprint
}

type exportedVolume struct {
	Key     string `json:"key"`
	Project string `json:"project,omitempty"`
	Empty   bool   `json:"empty,omitempty"` // it has never had data
	// Series identifies its backups among those of its name. Before the first, they are those of the
	// copies after the index Since.
	Series uint64 `json:"series,omitempty"`
	Since  uint64 `json:"since,omitempty"`

	RolledBack volumeRollback `json:"rolled_back,omitzero"`
}

func (v exportedVolume) name() string { return fsm.VolumeRecord{Key: v.Key}.Name() }

// attachment is the archive of an image or a bundle. It is a snapshot of its own, which later exports
// share, because it is large and never changes.
type attachment struct {
	Snapshot string   `json:"snapshot"`
	Layers   []string `json:"layers,omitempty"`
	Platform string   `json:"platform,omitempty"`
	Size     int64    `json:"size,omitempty"`
}

// exportOf returns the export of a state, with its secrets still sealed by the cluster's key. It leaves
// out previews, and whatever changes by itself.
func exportOf(v *fsm.State) export {
	v = v.WithoutPreviews()
	e := export{Level: v.AtLevel(), Cluster: v.ClusterID, Nodes: map[string]string{}, Registries: v.Registries, ACME: v.ACME, DNS: v.DNS.Login,
		PublicAPI: v.PublicAPI, WireGuard: v.WireGuard.Enabled()}
	e.ACME.PausedUntil, e.LastGood = 0, true

	for _, n := range v.Nodes {
		e.Nodes[n.ID] = n.APIAddr
	}

	for _, p := range v.Projects {
		if !p.IsPreview() {
			e.Projects = append(e.Projects, exportedProject{
				Project: p, Separated: v.SeparatedNames(p.Name), Deployment: exportDeployment(v.History(p.Name)),
			})
		}
	}

	used := map[string]bool{}
	served, leftOut := statebackup.LastGood(v)
	for _, sv := range served.ByAge() {
		if !sv.Removing {
			s := exportService(v, sv, leftOut[sv.Name])
			e.Services, used[s.storedImage()] = append(e.Services, s), true
		}
	}

	e.KeptEnv = mapSlice(served.KeptEnv, func(k *fsm.KeptEnv) { k.Index, k.Size = 0, 0 })
	for _, r := range v.Volumes {
		b, _ := v.BackupRecord(v.BackupKey(r.Key))
		owner, _ := v.VolumeOwner(r.Name())
		e.Volumes = append(e.Volumes, exportedVolume{
			Key: r.Key, Project: owner, Empty: r.State == fsm.VolumeNew,
			Series: b.History.Series, Since: cmp.Or(r.FirstEpoch, r.Epoch, r.Index),
			RolledBack: exportVolumeRollback(v.History(owner), r.Key),
		})
	}

	for _, i := range v.Images {
		i.Copies = nil
		if i.IsPushed() || used[i.Key] {
			e.Images = append(e.Images, i)
		}
	}

	for _, u := range v.Trust.Users {
		e.Users = append(e.Users, fsm.User{Name: u.Name, Role: u.Role, Until: u.Until, Projects: u.Projects})
	}

	for _, c := range v.Certificates {
		if c.Pair.Key != "" {
			e.Certificates = append(e.Certificates, fsm.Certificate{Names: c.Names, Uploaded: c.Uploaded, Requested: c.Requested, Pair: c.Pair, Priority: c.Priority, Fallback: c.Fallback})
		}
	}

	for _, t := range v.Notifications.Targets {
		e.Targets = append(e.Targets, fsm.NotifyTarget{Name: t.Name, Format: t.Format, URL: t.URL, SigningSecret: t.SigningSecret})
	}

	return e
}

func exportService(v *fsm.State, sv fsm.Service, leftOut statebackup.LeftOut) exportedService {
	r := sv.Newest()
	s := exportedService{Spec: sv.Spec, Manual: sv.Manual, Stopped: staysStopped(v, sv), LeftOut: leftOut}
	if _, single := v.SingleWriter(s.Spec); single { // a new service with the stored scale would be refused
		s.Spec.Scale.Min, s.Spec.Scale.Max = 1, 1
	}
	s.Fingerprint = r.Fingerprint
	s.Digest = r.Digest
	s.Marks = r.Marks
	actual, _ := v.Service(sv.Name) // in sv, an update that is left out counts as rolled back
	s.RolledBackImages = mapSlice(actual.RolledBackImages, func(i *fsm.RolledBackImage) { i.Revision = 0 })
	return s
}

// digest identifies the content. It reveals nothing, because the secrets are sealed.
func (e export) digest() string {
	// A first backup needs no new export, because Since finds it.
	e.Volumes = mapSlice(e.Volumes, func(v *exportedVolume) { v.Series = 0 })
	text, _ := json.Marshal(e) // the state is JSON
	return fmt.Sprintf("%.16x", sha256.Sum256(text))
}

// resealed returns a copy whose secrets are sealed by the key to instead of from.
func (e export) resealed(from, to []byte) (export, error) {
	var errs []error
	reseal := func(purpose, sealed string) string {
		if sealed == "" {
			return ""
		}
		text, err := pki.OpenText(from, purpose, sealed)
		if err == nil {
			sealed, err = pki.SealText(to, purpose, text)
		}
		errs = append(errs, err)
		return sealed
	}

	resealSpec := func(spec appspec.Spec) appspec.Spec {
		spec, err := spec.MapSecrets(func(_, name, sealed string) (string, error) {
			text, err := pki.OpenEnv(from, spec.Name, name, sealed)
			if err != nil {
				return "", err
			}
			return pki.SealEnv(to, spec.Name, name, text)
		})
		errs = append(errs, err)
		return spec
	}

	e.Services = mapSlice(e.Services, func(s *exportedService) { s.Spec = resealSpec(s.Spec) })
	e.KeptEnv = mapSlice(e.KeptEnv, func(k *fsm.KeptEnv) { k.Variables = resealSpec(k.Spec()).EnvSet })

	e.Projects = mapSlice(e.Projects, func(p *exportedProject) { // these are sealed like those of a service
		p.Settings.Previews.BasicAuth = resealSpec(appspec.Spec{Name: appspec.PreviewsPrefix + p.Name, BasicAuth: p.Settings.Previews.BasicAuth}).BasicAuth
	})

	e.Certificates = mapSlice(e.Certificates, func(c *fsm.Certificate) {
		purpose := certificates.CertificatePurpose(c.Names)
		c.Pair.Key, c.Fallback.Key = reseal(purpose, c.Pair.Key), reseal(purpose, c.Fallback.Key)
	})

	e.Registries = mapSlice(e.Registries, func(r *fsm.Registry) { r.Secret = reseal(images.RegistryPurpose(r.Host), r.Secret) })
	e.Targets = mapSlice(e.Targets, func(t *fsm.NotifyTarget) {
		*t, _ = fsm.MapTargetSecrets(nil, *t, func(_ []byte, purpose, sealed string) (string, error) { return reseal(purpose, sealed), nil })
	})

	e.ACME.Key = reseal(certificates.AccountPurpose(e.ACME.Directory), e.ACME.Key)
	e.DNS.Token = reseal(cloudflare.TokenPurpose(e.DNS), e.DNS.Token)
	return e, errors.Join(errs...)
}

// mapSlice returns a copy of list in which edit has changed each element.
func mapSlice[T any](list []T, edit func(*T)) []T {
	list = slices.Clone(list)
	for i := range list {
		edit(&list[i])
	}
	return list
}

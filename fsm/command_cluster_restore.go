package fsm

import (
	"fmt"
	"slices"

	"orch/fsm/appspec"
)

// SetClusterRestore begins a restore, or ends it with the zero value.
type SetClusterRestore struct {
	Restore ClusterRestore `json:"restore,omitzero"`
	By      string         `json:"by" level:"18"`
}

// RestoreProject adds the record of another cluster's project, with the names that it had there. It
// does nothing if the project exists.
type RestoreProject struct {
	Project   Project           `json:"project" level:"18"`
	Separated appspec.Separated `json:"separated,omitzero"`
	By        string            `json:"by,omitempty"`
}

// RestoreCertificate adds another cluster's certificate, unless its names have one.
type RestoreCertificate struct {
	Certificate Certificate `json:"certificate" level:"18"`
	By          string      `json:"by,omitempty"`
}

// Kind implements Command.
func (SetClusterRestore) Kind() Kind  { return KindSetClusterRestore }
func (RestoreProject) Kind() Kind     { return KindRestoreProject }
func (RestoreCertificate) Kind() Kind { return KindRestoreCertificate }

func (c SetClusterRestore) author() string  { return c.By }
func (c RestoreProject) author() string     { return c.By }
func (c RestoreCertificate) author() string { return c.By }

func (c SetClusterRestore) apply(d *draft) (any, error) {
	switch old, next := d.ClusterRestore, c.Restore; {
	case next == old:
		return nil, nil
	case old.Rehearsal: // a real restore would keep its volumes, whose data are older
		return nil, fmt.Errorf("%w: this cluster is a rehearsal of cluster %s, and stays one: repeat that with --rehearse, or set up a new cluster", ErrExists, old.Cluster)
	case next.Rehearsal && d.BackupRepository != nil:
		return nil, fmt.Errorf("%w: this cluster has a backup repository, and a rehearsal would end its backups: rehearse on a new cluster", ErrExists)
	case next == ClusterRestore{}:
		d.addEvent("cluster-restored", "", 0, "", "from the backups of cluster "+old.Cluster)
	default:
		d.addEvent("cluster-restoring", "", 0, "", "from the backups of cluster "+next.Cluster)
	}
	d.ClusterRestore = ClusterRestore{truncate(c.Restore.Repository), truncate(c.Restore.Cluster), c.Restore.Rehearsal}
	return nil, nil
}

func (c RestoreProject) apply(d *draft) (any, error) {
	p := c.Project
	if _, exists := d.Project(p.Name); exists {
		return nil, nil
	}
	if !appspec.ValidProjectName(p.Name) || p.IsPreview() {
		return nil, fmt.Errorf("%w: project %.80q cannot be restored", ErrOutOfRange, p.Name)
	}

	record, err := d.editProject(p.Name)
	if err != nil {
		return nil, err
	}

	// It reserves no name that this cluster has given away. Its services are then refused one by one.
	freeService := func(name string) bool {
		old, exists := d.Service(name)
		return (!exists || old.Spec.Project == p.Name) && d.checkServiceOwner(PutService{Spec: appspec.Spec{Name: name, Project: p.Name}}) == nil
	}
	freeVolume := func(name string) bool { owner, owned := d.VolumeOwner(name); return !owned || owner == p.Name }

	p.KeptServices = filter(p.KeptServices, freeService)
	p.KeptVolumes = filter(p.KeptVolumes, freeVolume)
	p.DeletableVolumes = filter(p.DeletableVolumes, freeVolume)

	names := appspec.Separated{filterNames(c.Separated.Services, freeService),
		filterNames(c.Separated.Volumes, freeVolume)}
	p.Index, p.Created = d.index, d.index
	*record = p
	d.recordSeparated(appspec.Spec{Project: p.Name, Separated: names})
	d.addProjectEvent("project-created", p.Name)
	return nil, nil
}

// filterNames returns the separated names whose name in the cluster is accepted.
func filterNames(names map[string]string, accept func(string) bool) map[string]string {
	kept := map[string]string{}
	for plain, name := range names {
		if accept(name) {
			kept[plain] = name
		}
	}
	return kept
}

func (c RestoreCertificate) apply(d *draft) (any, error) {
	saved := c.Certificate
	if old, _ := d.Certificate(saved.Names...); old.Pair.Until != 0 {
		return nil, nil
	}
	if err := saved.Pair.check(); err != nil {
		return nil, err
	}
	if err := d.CheckHTTPSPort(); err != nil {
		return nil, err
	}

	x, err := d.editCertificate(saved.Names)
	if err != nil {
		return nil, err
	}

	*x = Certificate{Names: slices.Clone(saved.Names), Uploaded: saved.Uploaded, Requested: saved.Requested, Pair: saved.Pair, Fallback: saved.Fallback,
		Priority: saved.Priority, Since: d.Stamp, By: truncate(c.By)}
	d.addEvent("certificate", "", 0, "", describeCertificate(saved.Names, saved.Pair))
	return nil, nil
}

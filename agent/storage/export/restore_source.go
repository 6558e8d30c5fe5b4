package export

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"orch/agent/api"
	"orch/agent/cluster/pki"
	"orch/agent/storage/restic"
	"orch/fsm"
)

const (
	// maxExportSize is far above that of the largest state.
	maxExportSize = 256 << 20
	// probeTimeout is how long a node of the old cluster has to answer.
	probeTimeout = 5 * time.Second
)

// source is what a repository has of one cluster, up to a time.
type source struct {
	export
	// exported is the time of the export. It is zero if export was derived from the backups.
	exported time.Time
	// index is that of the exported state.
	index uint64
	// backups and checkpoints are of any cluster, newest first.
	backups, checkpoints []restic.Snapshot
	damage               error
}

// loadSource reads the export that a request means, and seals its secrets with this cluster's key.
func (s *Service) loadSource(ctx context.Context, repository restic.Repository, request api.ClusterRestoreRequest) (src source, err error) {
	inventory, err := listAll(ctx, repository)
	if err != nil {
		return src, err
	}

	v := s.Member.Views.Committed()
	cluster, err := chooseCluster(inventory, v.ClusterID, cmp.Or(request.Cluster, v.ClusterRestore.Cluster))
	if err != nil {
		return src, errors.Join(err, inventory.Damage)
	}

	tooNew := func(at time.Time) bool { return !request.At.IsZero() && at.After(request.At) }
	isLater := func(b restic.Snapshot) bool { return tooNew(b.At) }
	src = source{
		backups:     slices.DeleteFunc(inventory.Backups, isLater),
		checkpoints: slices.DeleteFunc(inventory.Checkpoints, isLater),
		damage:      inventory.Damage,
	}

	exports := exportsOf(inventory.Streams, cluster)
	var newest export
	i := slices.IndexFunc(exports, func(e restic.Stream) bool { return !tooNew(e.At) })
	switch {
	case i >= 0:
		if src.export, err = readExport(ctx, repository, exports[i].ID); err != nil {
			return src, fmt.Errorf("read export %.8s: %w; choose an earlier one with --at %s", exports[i].ID, err, exports[i].At.Add(-time.Second).UTC().Format(time.RFC3339))
		}
		if src.Level > v.AtLevel() {
			return src, fmt.Errorf("the export has state level %d, and this cluster has %d: install a newer release of orch", src.Level, v.AtLevel())
		}

		if i > 0 { // it has the current addresses; if it is damaged, the earlier ones have to do
			newest, _ = readExport(ctx, repository, exports[0].ID)
		}

		src.exported = exports[i].At.UTC()
		src.index = indexOf(exports[i])
		src.dropMissingAttachments(inventory.Streams)
		if src.export, err = src.resealed(src.Key, s.Member.Auth.ClusterKey()); err != nil {
			return src, err
		}
	case len(exports) > 0:
		return src, fmt.Errorf("--at %s: the oldest export of cluster %s is of %s", request.At.UTC().Format(time.RFC3339), cluster, exports[len(exports)-1].At.UTC().Format(time.RFC3339))
	default:
		src.export = exportFromBackups(src.backups, cluster)
		if len(src.Volumes) == 0 {
			return src, fmt.Errorf("cluster %s has stored nothing up to that time", cluster)
		}
	}

	if request.Rehearse {
		return src, nil
	}

	return src, checkClusterGone(ctx, cluster, newest.Nodes, src.Nodes)
}

func readExport(ctx context.Context, repository restic.Repository, id string) (e export, err error) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	err = repository.ReadStream(ctx, id, exportFile, func(r io.Reader) error { return json.NewDecoder(io.LimitReader(r, maxExportSize)).Decode(&e) })
	if err != nil {
		return export{}, err
	}
	return e, nil
}

// chooseCluster returns the one cluster other than own whose ID begins with prefix.
func chooseCluster(inventory restic.Inventory, own, prefix string) (string, error) {
	newest := map[string]time.Time{}
	note := func(cluster string, at time.Time) {
		if cluster != own && at.After(newest[cluster]) {
			newest[cluster] = at
		}
	}

	projects := map[string][]string{}
	for _, b := range inventory.Backups {
		note(b.Cluster, b.At)
		if b.Project != "" && !slices.Contains(projects[b.Cluster], b.Project) {
			projects[b.Cluster] = append(projects[b.Cluster], b.Project)
		}
	}

	for _, s := range inventory.Streams {
		for _, cluster := range s.Values("cluster") {
			note(cluster, s.At)
		}
	}

	var matches []string
	var list string
	for _, cluster := range slices.SortedFunc(maps.Keys(newest), func(a, b string) int { return newest[b].Compare(newest[a]) }) {
		list += fmt.Sprintf("\n  %s  last backup at %s  %s", cluster, newest[cluster].UTC().Format(time.RFC3339), strings.Join(projects[cluster], " "))
		if strings.HasPrefix(cluster, prefix) {
			matches = append(matches, cluster)
		}
	}

	switch {
	case len(matches) == 1:
		return matches[0], nil
	case len(matches) > 1:
		return "", fmt.Errorf("the repository has backups of several clusters: choose one with --cluster ID%s", list)
	case list == "" || strings.HasPrefix(own, prefix):
		return "", errors.New("this command restores another cluster, and found no backup of one; for a volume of this cluster, run 'orchctl volume restore'")
	}

	return "", fmt.Errorf("--cluster %.80q: the repository has only backups of%s", prefix, list)
}

// exportFromBackups lists the volumes of a cluster that has stored no export. Of the volumes that have had
// one name, it takes the last.
func exportFromBackups(backups []restic.Snapshot, cluster string) export {
	e, seen := export{Cluster: cluster}, map[string]bool{}
	for _, b := range backups {
		if b.Cluster == cluster && !seen[b.Key] {
			e.Volumes, seen[b.Key] = append(e.Volumes, exportedVolume{Key: b.Key, Project: b.Project, Series: b.Series}), true
		}
	}
	slices.SortFunc(e.Volumes, func(a, b exportedVolume) int { return cmp.Compare(a.Key, b.Key) })
	return e
}

// matchesKey reports whether a backup is stored under the volume's key. The replicas of a volume share
// its dumps.
func (v exportedVolume) matchesKey(b restic.Snapshot) bool {
	return b.Key == v.Key || (b.Dump && b.Key == v.name())
}

// matchesSeries tells the backups of a volume from those of another that had the same key.
func (v exportedVolume) matchesSeries(b restic.Snapshot) bool {
	if b.Series == v.Series {
		return true
	}
	return v.Series == 0 && b.Copy > v.Since && cmp.Or(b.Project, v.Project) == v.Project
}

// belongsTo reports whether a backup or checkpoint is of a volume.
func (s source) belongsTo(v exportedVolume, b restic.Snapshot) bool {
	return b.Cluster == s.Cluster && v.matchesKey(b) && v.matchesSeries(b)
}

// backupsOf returns the backups from which a volume can return, newest first.
func (s source) backupsOf(v exportedVolume) (list []restic.Snapshot) {
	for _, b := range s.backups {
		if s.belongsTo(v, b) {
			list = append(list, b)
		}
	}
	return s.withoutRolledBackData(v, list)
}

// checkClusterGone fails if one of the addresses presents the certificate of a node of that cluster. A new
// machine with an old address presents another.
func checkClusterGone(ctx context.Context, cluster string, lists ...map[string]string) error {
	addrs := map[string]bool{}
	for _, nodes := range lists {
		for _, addr := range nodes {
			addrs[addr] = true
		}
	}
	var probes errgroup.Group
	for addr := range addrs {
		probes.Go(func() error {
			if id := identityAt(ctx, addr); id.Cluster == cluster && id.Node != "" {
				return fmt.Errorf("node %s of cluster %s still answers at %s, and both clusters would run the same services and jobs: "+
					"switch its machines off, or bring it back with 'orchctl recover' there; to test a recovery beside it, pass --rehearse", id.Node, cluster, addr)
			}
			return nil
		})
	}
	return cmp.Or(probes.Wait(), ctx.Err())
}

// identityAt returns who a server says that it is, or nothing. It ends the handshake there, and so sends no data.
func identityAt(ctx context.Context, addr string) (id pki.Identity) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	dialer := tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true, VerifyConnection: func(state tls.ConnectionState) error {
		id, _ = pki.IdentityOf(state.PeerCertificates[0])
		return errors.ErrUnsupported
	}}}
	_, _ = dialer.DialContext(ctx, "tcp", addr) // it always fails
	return id
}

func restoreSource(b restic.Snapshot) fsm.RestoreSource {
	return fsm.RestoreSource{Key: b.Key, Backup: b.ID, At: b.At.UnixMilli(), Dump: b.Dump, Project: b.Project, NameInFile: b.NameInFile}
}

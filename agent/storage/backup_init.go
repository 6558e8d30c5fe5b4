package storage

import (
	"context"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/semaphore"

	"orch/agent/api"
	"orch/agent/cluster/pki"
	"orch/agent/lib/textfile"
	"orch/agent/storage/restic"
	"orch/fsm"
)

const (
	// maxRepositoryQueries limits the restic processes that a node runs for API requests.
	maxRepositoryQueries = 3
	// nodeCheckTimeout bounds one node's check of the repository.
	nodeCheckTimeout = 30 * time.Second
)

// backupService serves the API's requests about the backup repository.
type backupService struct {
	*Volumes
	queries *semaphore.Weighted
	// preparing serializes `restic init`: two at once would leave a repository with two master keys.
	preparing *semaphore.Weighted
}

// BackupAccess gives the API's backup routes the repository.
func (nv *Volumes) BackupAccess() *api.BackupAccess {
	s := nv.backups
	return &api.BackupAccess{Prepare: s.prepareOnLeader, PrepareHere: s.prepareRepository, CheckNodes: s.checkNodes,
		CheckHere: s.checkHere, Inventory: s.inventory, Snapshots: s.snapshots, CheckCheckpoint: s.checkCheckpoint}
}

func (s *backupService) prepareOnLeader(ctx context.Context, request api.BackupInitRequest) (api.PreparedRepository, error) {
	if s.views.Leader() == s.Store.Node {
		return s.prepareRepository(ctx, request)
	}
	leader, err := s.peers.LeaderClient()
	if err != nil {
		return api.PreparedRepository{}, err
	}
	return leader.PrepareRepository(ctx, request)
}

// prepareRepository opens or creates a repository, and checks that every live node can use it.
func (s *backupService) prepareRepository(ctx context.Context, request api.BackupInitRequest) (p api.PreparedRepository, err error) {
	if err := s.preparing.Acquire(ctx, 1); err != nil {
		return p, err
	}
	defer s.preparing.Release(1)
	defer func() {
		if err != nil {
			err = fmt.Errorf("%w: %w", api.ErrBadRequest, err)
		}
	}()

	v := s.views.Committed()
	if v.BackupRepository != nil {
		p.Replaces = *v.BackupRepository
	}

	repository, passwords, err := s.requestedRepository(request, v.BackupRepository)
	if err != nil {
		return p, err
	}

	mustExist := v.BackupRepository != nil && !request.Replace
	if request.NoCreate && !mustExist { // before the checks, which create the directory
		if _, err := openWithAny(ctx, &repository, passwords); errors.Is(err, restic.ErrNoRepository) {
			return api.PreparedRepository{Repository: fsm.BackupRepository{Location: repository.Location.Address}, Missing: true}, nil
		}
	}

	if v.RepositoryReadOnly() && repository.Location.Address == p.Replaces.Location {
		mustExist = true // new credentials; the check would write a file there
	} else if err := s.checkBeforeInit(ctx, repository.Location); err != nil {
		return p, err
	}

	id, err := openWithAny(ctx, &repository, passwords)
	switch {
	case errors.Is(err, restic.ErrPassword) && request.Password == "":
		return p, fmt.Errorf("%s already has a repository: pass its password with --password-file", repository.Location.Address)
	case err != nil && !errors.Is(err, restic.ErrNoRepository):
		return p, fmt.Errorf("open %s: %w", repository.Location.Address, err)
	case err != nil && (mustExist || request.NoCreate):
		return p, fmt.Errorf("%s no longer has a repository: check what is mounted there, or pass --replace to create a new one", repository.Location.Address)
	case err == nil && mustExist && id != p.Replaces.ID:
		return p, fmt.Errorf("%s now has another repository: pass --replace to use it", repository.Location.Address)
	case err != nil:
		if id, err = createRepository(ctx, repository); err != nil {
			return p, err
		}
		p.Created = true
	}

	if p.Repository, err = s.sealRepository(repository, id); err != nil {
		return p, err
	}

	// The generated password opens a first repository only if an earlier attempt has created it.
	isNew := p.Created || (v.BackupRepository == nil && request.Password == "")
	alreadyExports := id == p.Replaces.ID && p.Replaces.Export
	p.Repository.Export = alreadyExports || (isNew && v.AtLevel() >= fsm.ProjectLevel)
	if request.Export != nil {
		p.Repository.Export = *request.Export
	}
	if request.Password == "" && (p.Repository.Password != p.Replaces.Password || p.Replaces.PasswordPending) {
		p.Repository.PasswordPending, p.Password = true, repository.Password
	}

	nodes := s.checkNodes(ctx, api.RepositoryCheck{Repository: p.Repository})
	p.Notes = s.repositoryNotes(repository.Location, nodes)
	if id == v.ClusterRestore.Repository {
		p.Notes = append(p.Notes, "nothing is stored there in a rehearsal, or until 'orchctl backup restore' has ended")
	}

	return p, nodeFailures(nodes)
}

// requestedRepository returns the repository of a request, and the passwords that it may have.
func (s *backupService) requestedRepository(request api.BackupInitRequest, sealed *fsm.BackupRepository) (r restic.Repository, passwords []string, err error) {
	location, err := restic.ParseLocation(request.Repository)
	if err != nil {
		return r, nil, err
	}

	var current restic.Repository
	if sealed != nil {
		if current, err = s.unsealRepository(sealed); err != nil {
			return r, nil, err
		}
		passwords = []string{current.Password}
	}

	r = s.repositoryAt(location)
	r.Credentials = restic.Credentials{AccessKeyID: request.AccessKeyID, SecretAccessKey: request.SecretAccessKey}

	same := location.Address == current.Location.Address
	if same && location.Region == "" {
		r.Location.Region = current.Location.Region
	}

	hasS3Credentials := request.AccessKeyID != "" || request.InstanceRole
	newLocationWithoutKey := !same && request.SSHKey == ""
	switch {
	case sealed != nil && !same && !request.Replace:
		return r, nil, fmt.Errorf("the cluster stores its backups in %s: pass --replace to change that; the backups there are not copied", sealed.Location)
	case location.IsDirectory() && hasS3Credentials:
		return r, nil, fmt.Errorf("%s is a directory, and takes no S3 credentials", location.Address)
	case location.IsSFTP() && (hasS3Credentials || newLocationWithoutKey):
		return r, nil, errors.New("an SFTP server needs --ssh-key and --known-hosts, and takes no S3 credentials")
	case request.SSHKey != "" && !location.IsSFTP():
		return r, nil, fmt.Errorf("%s is not on an SFTP server, and takes no SSH key", location.Address)
	case request.SSHKey != "":
		r.SSH = restic.SSHAccess{Key: request.SSHKey, KnownHosts: request.KnownHosts}
	case location.IsDirectory() || hasS3Credentials:
	case same:
		r.Credentials, r.SSH = current.Credentials, current.SSH
	default:
		return r, nil, errors.New("a bucket needs credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or pass --credentials-file or --instance-role")
	}

	if request.Password != "" {
		// restic ignores the byte order mark of a password file, which earlier releases kept.
		return r, slices.Compact([]string{textfile.TrimBOM(request.Password), request.Password}), nil
	}

	// It is derived, so that it cannot be lost between creating the repository and committing it.
	generated, err := hkdf.Key(sha256.New, s.clusterKey(), nil, "orch backup password", 20)
	if password := hex.EncodeToString(generated); password != current.Password {
		passwords = append(passwords, password)
	}

	return r, passwords, err
}

// checkBeforeInit checks that every live node has restic, and the same directory.
func (s *backupService) checkBeforeInit(ctx context.Context, l restic.Location) (err error) {
	check := api.RepositoryCheck{Repository: fsm.BackupRepository{Location: l.Address}}
	if l.IsDirectory() {
		if volumeDir, _ := filepath.Abs(s.Store.Dir); strings.HasPrefix(l.Address+"/", volumeDir+"/") {
			return fmt.Errorf("%s is inside the volume directory; use a directory on another disk", l.Address)
		}
		if check.Probe, err = restic.WriteProbe(l.Address); err != nil {
			return fmt.Errorf("node %s: %w", s.Store.Node, err)
		}
		defer os.Remove(filepath.Join(l.Address, check.Probe))
	}
	return nodeFailures(s.checkNodes(ctx, check))
}

// openWithAny leaves r with the password that opens it, or else with the first.
func openWithAny(ctx context.Context, r *restic.Repository, passwords []string) (id string, err error) {
	ctx, cancel := withRepositoryTimeout(ctx)
	defer cancel()
	for _, r.Password = range passwords {
		if id, err = r.ID(ctx); !errors.Is(err, restic.ErrPassword) {
			break
		}
	}
	return id, err
}

func createRepository(ctx context.Context, r restic.Repository) (id string, err error) {
	// An interrupted `restic init` may leave a key without a config, and then fails for good.
	ctx, cancel := withRepositoryTimeout(context.WithoutCancel(ctx))
	defer cancel()
	if err := r.Init(ctx); err != nil {
		return "", err
	}
	return r.ID(ctx)
}

func (s *backupService) sealRepository(r restic.Repository, id string) (sealed fsm.BackupRepository, err error) {
	sealed = fsm.BackupRepository{ID: id, Location: r.Location.Address, Region: r.Location.Region}
	sealed.Password, err = pki.SealText(s.clusterKey(), backupPasswordPurpose, r.Password)
	hasCredentials := r.Credentials != (restic.Credentials{}) || r.Location.IsSFTP()
	if err != nil || !hasCredentials {
		return sealed, err
	}
	credentials, err := json.Marshal(credentialsOf(&r))
	if err == nil {
		sealed.Credentials, err = pki.SealText(s.clusterKey(), backupCredentialsPurpose, string(credentials))
	}
	return sealed, err
}

func (s *backupService) repositoryNotes(l restic.Location, nodes []api.RepositoryNode) (notes []string) {
	var repository, volumes syscall.Stat_t
	if l.IsDirectory() && syscall.Stat(l.Address, &repository) == nil && syscall.Stat(s.Store.Dir, &volumes) == nil && repository.Dev == volumes.Dev {
		notes = append(notes, fmt.Sprintf("%s is on the same disk as the volumes of node %s, and would be lost with them", l.Address, s.Store.Node))
	}
	for _, n := range nodes {
		if n.Down {
			notes = append(notes, fmt.Sprintf("node %s is down and was not checked; run 'orchctl backup status' when it is back", n.Node))
		}
	}
	return notes
}

func nodeFailures(nodes []api.RepositoryNode) error {
	var errs []error
	for _, n := range nodes {
		if n.Error != "" {
			errs = append(errs, fmt.Errorf("node %s: %s", n.Node, n.Error))
		}
	}
	return errors.Join(errs...)
}

// checkNodes runs a check on every live node.
func (s *backupService) checkNodes(ctx context.Context, check api.RepositoryCheck) []api.RepositoryNode {
	ctx, cancel := context.WithTimeout(ctx, nodeCheckTimeout+volumeRequestTimeout)
	defer cancel()

	var results []api.RepositoryNode
	for _, n := range s.views.Committed().Nodes {
		if n.Status != fsm.NodeLeft {
			results = append(results, api.RepositoryNode{Node: n.ID, Down: n.Status == fsm.NodeDead})
		}
	}

	var checks sync.WaitGroup
	for i, n := range results {
		if n.Down {
			continue
		}

		checks.Go(func() {
			if n.Node == s.Store.Node {
				results[i] = s.checkHere(ctx, check)
				return
			}

			peer, err := s.peers.Client(n.Node)
			if err == nil {
				results[i], err = peer.CheckRepository(ctx, check)
			}
			if err != nil {
				results[i] = api.RepositoryNode{Node: n.Node, Error: err.Error()}
			}
		})
	}
	checks.Wait()

	return results
}

func (s *backupService) checkHere(ctx context.Context, check api.RepositoryCheck) api.RepositoryNode {
	ctx, cancel := context.WithTimeoutCause(ctx, nodeCheckTimeout, errRepositoryTimeout)
	defer cancel()
	result := api.RepositoryNode{Node: s.Store.Node}
	version, err := restic.Installed(ctx)
	if err == nil {
		result.Restic = version.String()
		err = s.checkAccess(ctx, check)
	}
	if ctx.Err() == nil { // a mount that does not respond would block
		result.Local = isOnThisMachine(restic.Location{Address: check.Repository.Location})
	}

	switch {
	case errors.Is(err, restic.ErrNotShared):
		result.Error = fmt.Sprintf("%s with node %s; mount the same file system, such as an NFS export, there on every node, or use an S3 bucket", err, s.views.Leader())
	case err != nil:
		result.Error = s.explainRestic(err).Error()
	}
	return result
}

func (s *backupService) checkAccess(ctx context.Context, check api.RepositoryCheck) error {
	if err := s.queries.Acquire(ctx, 1); err != nil {
		return context.Cause(ctx)
	}
	defer s.queries.Release(1)

	isRestoreSource := check.Repository.ID != "" && check.Repository.ID == s.views.Committed().ClusterRestore.Repository
	readOnly := check.ReadOnly || isRestoreSource
	if l := (restic.Location{Address: check.Repository.Location}); l.IsDirectory() && !readOnly {
		if err := restic.CheckDirectory(l.Address, check.Probe); err != nil {
			return err
		}
	}

	if check.Repository.ID == "" {
		return nil
	}

	repository, err := s.unsealRepository(&check.Repository)
	if err != nil {
		return err
	}

	return s.checkRepositoryID(ctx, repository, check.Repository.ID)
}

// listSnapshots returns the backups and checkpoints of a key, or of all keys for "".
func (s *backupService) listSnapshots(ctx context.Context, key string) (_ []restic.Snapshot, warning string, _ error) {
	if err := s.queries.Acquire(ctx, 1); err != nil {
		return nil, "", err
	}
	defer s.queries.Release(1)
	inventory, err := s.backupInventory(ctx, key)
	if inventory.Damage != nil {
		warning = "a backup may be missing from the list: " + inventory.Damage.Error()
	}
	return slices.Concat(inventory.Backups, inventory.Checkpoints), warning, err
}

func (s *backupService) snapshots(ctx context.Context) (list []api.StoredSnapshot, warning string, err error) {
	stored, warning, err := s.listSnapshots(ctx, "")
	v := s.views.Committed()
	for _, b := range stored {
		list = append(list, api.StoredSnapshot{ID: b.ID, Key: b.Key, At: b.At, Bytes: b.Bytes, Dump: b.Dump,
			Current: isCurrentBackup(v, b), Checkpoint: b.Checkpoint, SetAside: b.BeforeRestore,
			Unreported: b.Checkpoint == 0 && !isReportedOrOlder(v, b.Key, b)})
	}
	return list, warning, err
}

func (s *backupService) inventory(ctx context.Context, key string) (list []api.BackupInfo, warning string, err error) {
	stored, warning, err := s.listSnapshots(ctx, key)
	v := s.views.Committed()
	list = []api.BackupInfo{}
	for _, b := range stored {
		info := api.BackupInfo{ID: b.ID[:restic.ShortID], Time: b.At, Size: b.Bytes, Dump: b.Dump, Cluster: b.Cluster,
			Current: isCurrentBackup(v, b), SetAside: b.BeforeRestore}
		if b.Checkpoint != 0 {
			info.Checkpoint = fsm.CheckpointName(b.Checkpoint)
		}
		list = append(list, info)
	}
	return list, warning, err
}

// isCurrentBackup is false for a backup of another cluster's volume, or of a removed one.
func isCurrentBackup(v *fsm.State, b restic.Snapshot) bool {
	record, _ := v.BackupRecord(b.Key)
	// The first backup of a series is in the repository before the state has the series.
	beginsSeries := record.History.Series == 0 && b.Series == record.Standby.ID
	return b.Cluster == v.ClusterID && (b.Series == record.History.Series || beginsSeries)
}

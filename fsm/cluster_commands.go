package fsm

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"orch/fsm/appspec"
	"orch/fsm/lazyregexp"
)

// InitCluster is the first command of every log. It sets the cluster's ID and credentials.
type InitCluster struct {
	ClusterID string     `json:"cluster_id"`
	Authority *Authority `json:"authority,omitempty"`
	Gossip    *GossipKey `json:"gossip,omitempty"`
	Token     *JoinToken `json:"token,omitempty"`
	By        string     `json:"by,omitempty"`
	// Level is the initial state level. It can be the newest, because there are no other nodes yet.
	Level int `json:"level,omitempty"`
}

// Note adds an event and changes nothing else. The proposer chooses ID so that a repeated note is
// recorded once. Notes without an ID are not deduplicated.
type Note struct {
	ID      string    `json:"id"`
	What    string    `json:"kind"`
	Service string    `json:"service,omitempty"`
	Number  int       `json:"number,omitempty"`
	Node    string    `json:"node,omitempty"`
	Reason  string    `json:"reason,omitempty"`
	Code    CauseCode `json:"code,omitempty" level:"19"`
	By      string    `json:"by,omitempty"`
}

// SetLevel raises the level. Seen is the index of the state in which every node was found to
// support it. A node that joined or changed since then may run an older release.
type SetLevel struct {
	Level int    `json:"level"`
	Seen  uint64 `json:"seen"`
	By    string `json:"by,omitempty"`
}

// CompareStates marks the log index at which the nodes hash their states. The hashes are not in the log.
type CompareStates struct {
	At int64 `json:"at" level:"20"` // timestamp, ms
}

// Kind implements Command.
func (InitCluster) Kind() Kind   { return KindInitCluster }
func (Note) Kind() Kind          { return KindNote }
func (SetLevel) Kind() Kind      { return KindSetLevel }
func (CompareStates) Kind() Kind { return KindCompareStates }

func (c InitCluster) author() string { return c.By }
func (ne Note) author() string       { return ne.By }
func (l SetLevel) author() string    { return l.By }

func (c InitCluster) apply(d *draft) (any, error) {
	switch {
	case d.ClusterID == c.ClusterID:
		return nil, nil
	case d.ClusterID != "":
		return nil, fmt.Errorf("%w: this is cluster %s, not %s", ErrForeign, d.ClusterID, c.ClusterID)
	}
	d.ClusterID, d.Level = c.ClusterID, max(d.Level, c.Level)
	c.initTrust(d)
	d.addEvent("cluster-made", "", 0, "", c.ClusterID)
	return nil, nil
}

func (ne Note) apply(d *draft) (any, error) {
	if n := len(ne.ID) + len(ne.What) + len(ne.Service) + len(ne.Node); n > MaxReason {
		return nil, fmt.Errorf("%w: the names in the note are %d bytes long, and the limit is %d", ErrOutOfRange, n, MaxReason)
	}
	if slices.ContainsFunc(d.Events, func(e Event) bool { return ne.ID != "" && e.ID == ne.ID }) {
		return nil, nil
	}
	d.addCausedEvent(Event{Kind: ne.What, Service: ne.Service, Number: ne.Number, Node: ne.Node, ID: ne.ID},
		ne.Code, ne.Reason)
	return nil, nil
}

func (l SetLevel) apply(d *draft) (any, error) {
	if l.Level <= d.AtLevel() {
		return nil, nil
	}

	for _, n := range d.Nodes {
		if n.Index > l.Seen {
			return nil, fmt.Errorf("%w: node %s", ErrStale, n.ID)
		}
	}

	if d.AtLevel() < VolumeLevel && l.Level >= VolumeLevel {
		d.Nodes = slices.Clone(d.Nodes)
		for i := range d.Nodes {
			d.Nodes[i].VolumesUnknown = true
		}
	}

	if d.AtLevel() < ProjectLevel && l.Level >= ProjectLevel {
		d.addExistingProjects()
	}
	if d.AtLevel() < DeploymentLevel && l.Level >= DeploymentLevel {
		d.recordExistingProjects()
	}

	d.Level = l.Level
	d.Services = slices.Clone(d.Services)
	for i := range d.Services { // while its first revision is still known
		if s := &d.Services[i]; s.Added == 0 {
			s.Added = s.createdAt()
		}
		d.updateSize(&d.Services[i])
	}

	d.assignAddresses()
	d.syncImages()
	d.trackVolumes()
	d.addEvent("level-raised", "", 0, "", fmt.Sprintf("every node knows level %d", l.Level))
	return nil, nil
}

// apply checks nothing, so that a node takes part whatever is wrong with its state.
func (c CompareStates) apply(d *draft) (any, error) {
	d.ComparedAt = c.At
	return nil, nil
}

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

	names := appspec.Separated{
		Services: filterNames(c.Separated.Services, freeService),
		Volumes:  filterNames(c.Separated.Volumes, freeVolume),
	}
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

const maxPublicAPIHosts = 16

// SetPublicAPI turns the API on the HTTPS port on or off.
type SetPublicAPI struct {
	Enabled bool     `json:"enabled,omitempty"`
	Hosts   []string `json:"hosts,omitempty"`
	By      string   `json:"by" level:"18"`
}

// Kind implements Command.
func (SetPublicAPI) Kind() Kind { return KindSetPublicAPI }

func (c SetPublicAPI) author() string { return c.By }

// publicAPIHostRE matches a host name or an IP address, with a port.
var publicAPIHostRE = lazyregexp.New(`^(?:[a-z0-9][a-z0-9.-]{0,252}|\[[0-9a-f:.]{2,45}\]):([1-9][0-9]{0,4})$`)

func (c SetPublicAPI) validate() error {
	if len(c.Hosts) > maxPublicAPIHosts {
		return fmt.Errorf("%w: %d hosts, expected at most %d", ErrOutOfRange, len(c.Hosts), maxPublicAPIHosts)
	}
	for _, host := range c.Hosts {
		if port, _ := strconv.Atoi(publicAPIHostRE.ReplaceAllString(host, "$1")); !publicAPIHostRE.MatchString(host) || port > 65535 {
			return fmt.Errorf("%w: host %q: expected a name or an IP address and a port, such as orch.example.com:443", ErrOutOfRange, truncate(host))
		}
	}
	return nil
}

func (c SetPublicAPI) apply(d *draft) (any, error) {
	if err := c.validate(); err != nil {
		return nil, err
	}
	if c.Enabled == d.PublicAPI.Enabled && slices.Equal(c.Hosts, d.PublicAPI.Hosts) {
		return nil, nil
	}

	kind := "public-api-off"
	if c.Enabled {
		kind = "public-api-on"
	}

	if owner := d.PortOwner(httpsPort); c.Enabled && owner != "" {
		return nil, fmt.Errorf("%w: the nodes cannot serve the API on port %d, because %s publishes it: "+
			"apply that service without the port and with 'hosts: [www.example.com]'%s first",
			ErrRouteTaken, httpsPort, d.describeService(owner), composeKeyHint)
	}

	d.PublicAPI = PublicAPI{Enabled: c.Enabled, Hosts: append([]string(nil), c.Hosts...)}
	d.addEvent(kind, "", 0, "", strings.Join(c.Hosts, ", "))
	return nil, nil
}

var errPublicAPIPort = fmt.Errorf("%w: cannot publish port %d: the nodes serve the API there; publish another port, "+
	"give the service a host name such as 'hosts: [www.example.com]'%s, or ask an admin to run 'orchctl api public off'",
	ErrOutOfRange, httpsPort, composeKeyHint)

// Package takeover moves an application from Docker Compose on this machine into a cluster, for
// 'orchctl apply --take-over'. It plans the move, stops the old containers and imports their data. Package apply
// converts the file, builds, and applies the services.
//
// It deletes nothing. It starts the old containers again only while no service has been applied.
package takeover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/fsm"
)

// Config is what a move needs.
type Config struct {
	Session *cli.Session
	Client  *api.Client
	Out     io.Writer // for the plan and the progress
	// Project is the name in the cluster, and Dir the application's directory.
	Project, Dir string
	// Applied is set if the cluster has a service of the project.
	Applied bool
	// ConnectionFlags select the cluster in a printed command. They are quoted for a shell.
	ConnectionFlags []string
}

// Move is one run of a take-over.
type Move struct {
	config        Config
	facts         facts
	plan          *Plan
	containersDir string
	recordPath    string
}

// Find finds the application's containers in the local Docker. Once it has them, it returns a Move even with an error.
func Find(ctx context.Context, c Config) (*Move, error) {
	m := &Move{config: c, facts: facts{project: c.Project, applied: c.Applied, images: map[string]dockerImage{}}}
	f := &m.facts
	all, err := listContainers(ctx)
	if err != nil {
		return nil, err
	}

	f.composeProject, err = findProject(all, c.Project, func(dir string) bool { return cli.SameFile(dir, c.Dir) })
	if err != nil && c.Applied {
		return nil, fmt.Errorf("%w\nthe cluster already runs project %s; the way back without the old containers is "+
			"'orchctl down -p %[2]s', and then 'docker compose up -d' (docs/move-from-compose.md#the-way-back)", err, c.Project)
	}
	if err != nil {
		return nil, err
	}

	f.old, f.others = splitProject(all, f.composeProject)
	if m.containersDir, err = findContainersDir(ctx, f.old[0]); err != nil {
		return nil, err
	}
	if f.old, err = inspectContainers(ctx, idsOf(f.old), "--size"); err != nil {
		return nil, err
	}

	var ids []string
	for _, old := range f.old {
		ids = append(ids, old.Image)
	}

	images, _ := inspect[dockerImage](ctx, "image", ids) // the plan refuses to do without one that it needs
	for _, image := range images {
		f.images[image.ID] = image
	}

	if m.recordPath, err = recordPath(f.composeProject); err == nil {
		f.earlier, err = readRecord(m.recordPath)
	}
	if err == nil {
		err = m.readNodes(ctx) // WayBack needs the local node, even without a plan
	}
	f.proxy = f.findProxy()

	return m, err
}

// ComposeProject returns the name that the application has under Compose.
func (m *Move) ComposeProject() string { return m.facts.composeProject }

// ImageVolumes returns the VOLUMEs of the image of a service's old container, or nil if it has no container.
func (m *Move) ImageVolumes(service string) []string {
	containers := m.facts.containersOf(service)
	if len(containers) == 0 {
		return nil
	}
	paths := []string{}
	for declared := range m.facts.images[containers[0].Image].Config.Volumes {
		paths = append(paths, path.Clean("/"+declared))
	}
	slices.Sort(paths)
	return paths
}

// Plan returns the plan, even if that has refusals. It changes nothing.
func (m *Move) Plan(ctx context.Context, file File) (*Plan, error) {
	f := &m.facts
	f.File = file

	for volume, dir := range f.Directories {
		dir.Path = resolvePath(dir.Path)
		for i, sub := range dir.Except {
			dir.Except[i] = resolvePath(sub)
		}
		f.Directories[volume] = dir
	}

	if err := cmp.Or(m.readCluster(ctx), m.readDockerVolumes(ctx)); err != nil {
		return nil, err
	}
	if !f.applied {
		m.readServer()
		draft := newPlan(*f)
		m.measureSources(ctx, draft)
		m.searchHostnames(ctx, draft)
	}

	m.plan = newPlan(*f)
	return m.plan, context.Cause(ctx)
}

// readServer reads the facts that neither Docker nor the cluster has.
func (m *Move) readServer() {
	f := &m.facts
	f.attached = m.findAttached()
	f.bootUnits = findBootUnits("/etc/systemd/system", m.config.Dir, f.proxy.Config.Labels[directoryLabel])
	f.busyPorts = f.findBusyPorts()

	for _, c := range f.old {
		for _, mounted := range c.Mounts {
			if _, err := os.Stat(mounted.Source); mounted.Type == bindMount && errors.Is(err, fs.ErrNotExist) {
				f.missingPaths = append(f.missingPaths, mounted.Source)
			}
		}
	}
}

func (m *Move) requestContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, m.config.Session.Timeout)
}

func (m *Move) readNodes(ctx context.Context) error {
	ctx, cancel := m.requestContext(api.WithProjects(ctx, nil))
	defer cancel()
	f := &m.facts
	status, err := m.config.Client.Status(ctx)
	if err != nil {
		return err
	}
	f.nodes = slices.DeleteFunc(status.Nodes, func(n api.NodeInfo) bool { return n.Status == fsm.NodeLeft })
	f.localNode, _ = api.LocalNode(f.nodes)
	if f.localNode.ID != "" && f.localNode.Level == 0 {
		return fmt.Errorf("node %s on this server did not report whether it has ports 80 and 443: "+
			"check it with 'orchctl status', and repeat the command", f.localNode.ID)
	}
	return nil
}

func (m *Move) readCluster(ctx context.Context) error {
	ctx, cancel := m.requestContext(api.WithProjects(ctx, nil)) // no certificate belongs to the project yet
	defer cancel()
	f, client := &m.facts, m.config.Client

	platform, err := client.ImagePlatform(ctx)
	if err != nil {
		return fmt.Errorf("get the platform of the nodes: %w", err)
	}
	_, f.architecture, _ = strings.Cut(platform, "/")

	list, err := client.Certificates(ctx)
	if err != nil && !errors.Is(err, api.ErrForbidden) {
		return err
	}
	f.certificates = list.Certificates
	f.volumes, err = client.Volumes(ctx, cli.WithoutSizes)
	return err
}

func (m *Move) readDockerVolumes(ctx context.Context) error {
	names := slices.Collect(maps.Values(m.facts.DockerVolumes))
	for _, c := range m.facts.old {
		for _, mounted := range c.Mounts {
			if mounted.Type == volumeMount {
				names = append(names, mounted.Name)
			}
		}
	}
	list, err := inspect[dockerVolume](ctx, "volume", names)
	m.facts.dockerVolumes = map[string]dockerVolume{}
	for _, v := range list {
		v.Mountpoint = resolvePath(v.Mountpoint)
		m.facts.dockerVolumes[v.Name] = v
	}
	return err
}

// measureSources measures what a first plan, which had no sizes, imports or leaves behind.
func (m *Move) measureSources(ctx context.Context, draft *Plan) {
	m.facts.sizes, m.facts.unreadable = map[string]int64{}, map[string]error{}
	for _, im := range draft.Imports {
		m.measurePath(ctx, im.Path, im.except)
	}
	m.measureUnimported(ctx, draft)
}

func (m *Move) measureUnimported(ctx context.Context, p *Plan) {
	for _, volume := range p.unimported {
		m.measurePath(ctx, volume.Source, nil)
	}
}

func (m *Move) measurePath(ctx context.Context, path string, except []string) {
	size, err := measure(ctx, path, except)
	if err != nil {
		m.facts.unreadable[path] = err
	}
	m.facts.sizes[path] = size
}

// CheckPortsRole returns an error unless the user may call OpenPorts.
func (m *Move) CheckPortsRole(ctx context.Context) error {
	node := m.facts.localNode
	if !node.PortsDeferred {
		return nil
	}

	ctx, cancel := m.requestContext(api.WithProjects(ctx, nil))
	defer cancel()
	if err := m.config.Client.MayOpenPorts(ctx, node.ID); err != nil {
		return fmt.Errorf("give ports 80 and 443 to node %s: %w", node.ID, err)
	}

	return nil
}

// OpenPorts lets the node on this server take ports 80 and 443, if it has left them to Docker.
func (m *Move) OpenPorts(ctx context.Context) error {
	if !m.facts.localNode.PortsDeferred {
		return nil
	}
	if err := context.Cause(ctx); err != nil {
		return err
	}
	// The node would go on with an interrupted request, and Restart would find the ports taken.
	ctx, cancel := m.requestContext(context.WithoutCancel(ctx))
	defer cancel()
	return m.config.Client.OpenPorts(ctx, m.facts.localNode.ID)
}

package network

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"orch/agent/lib/disk"
	"orch/agent/network/firewall"
	"orch/agent/runner"
	"orch/agent/runner/engine"
	"orch/agent/runner/engine/docker"
	"orch/fsm"
)

// Each isolated project has a Docker network on each node that runs one of its containers. Its
// subnet tells the node which project a connection comes from.

const (
	labelProject = "orch.project"
	// networksDir, in the data directory, has a directory for each project's network. The node can
	// then serve its containers after a restart without asking the engine.
	networksDir = "networks"
	networkFile = "network.json"
	// Each service of the project has a resolv.conf there, with its name between these.
	resolvPrefix, resolvSuffix = "resolv-", ".conf"
	// sweepInterval is the time between attempts to remove the networks that are no longer needed.
	sweepInterval = 10 * time.Second
	// createAttempts allows for other nodes on the same engine, which may take a subnet first.
	createAttempts = 5
)

// projectNetworks creates and removes the networks of this node.
type projectNetworks struct {
	*Network
	mu    sync.Mutex // held while the engine's networks are read or changed
	known atomic.Pointer[networkSet]
}

// networkSet is immutable.
type networkSet struct {
	byProject map[string]docker.Network
	bySubnet  map[netip.Prefix]string
	hasClosed bool // one is a rehearsal's
}

func openProjectNetworks(n *Network) *projectNetworks {
	pn := &projectNetworks{Network: n}
	saved := map[string]docker.Network{}
	files, _ := filepath.Glob(filepath.Join(n.cfg.DataDir, networksDir, "*", networkFile)) // Run restores what is missing
	for _, file := range files {
		var network docker.Network
		if data, err := os.ReadFile(file); err == nil && json.Unmarshal(data, &network) == nil {
			saved[network.Labels[labelProject]] = network
		}
	}
	pn.publish(saved)
	return pn
}

func (pn *projectNetworks) publish(byProject map[string]docker.Network) {
	set := &networkSet{byProject: byProject, bySubnet: map[netip.Prefix]string{}}
	for project, network := range byProject {
		set.bySubnet[network.Subnet] = project
		set.hasClosed = set.hasClosed || firewall.IsClosedBridge(network.Bridge)
	}
	pn.known.Store(set)
}

// projectAt returns the project whose network has an address.
func (pn *projectNetworks) projectAt(addr netip.Addr) (project string, ok bool) {
	subnet, _ := addr.Prefix(subnetBits)
	project, ok = pn.known.Load().bySubnet[subnet]
	return project, ok
}

func (pn *projectNetworks) dirOf(project string) string {
	return filepath.Join(pn.cfg.DataDir, networksDir, project)
}

func ownerLabels(cluster, node string) map[string]string {
	return map[string]string{runner.LabelCluster: cluster, runner.LabelNode: node}
}

// JoinNetwork makes a container of an isolated project use that project's network. For any
// container, it first waits for the firewall rules that isolate projects, and refuses a public host port.
func (n *Network) JoinNetwork(ctx context.Context, service string, container *engine.Spec) error {
	if err := n.Firewall.checkNotForeign(ctx, container.HostPort); err != nil {
		return err
	}
	if err := n.Redirect.waitForIsolation(ctx); err != nil { // only then does CheckClosable know the result
		return err
	}

	v := n.views.View()
	sv, exists := v.Service(service)
	closed := v.IsRehearsal(sv.Spec.Project)
	if !exists { // it may have been a rehearsal's
		return fmt.Errorf("%w: %s", fsm.ErrNoSuchService, service)
	} else if err := n.CheckClosable(); closed && err != nil {
		return err
	}

	if n.cfg.Engine == nil || !v.IsIsolated(sv.Spec.Project) {
		return nil
	}

	network, err := n.projects.ensure(ctx, sv.Spec.Project)
	if err == nil && closed {
		err = n.closeNetwork(ctx, network, container)
	}
	if err != nil {
		return err
	}

	container.Network = network.ID
	return n.projects.mountResolvConf(sv.Spec.Project, container)
}

// ensure returns the network of a project. It asks the engine each time, because
// 'docker network prune' removes one that is not in use.
func (pn *projectNetworks) ensure(ctx context.Context, project string) (network docker.Network, err error) {
	pn.mu.Lock()
	defer pn.mu.Unlock()

	cluster := pn.member.Identity.ClusterID()
	labels := ownerLabels(cluster, pn.cfg.NodeID)
	labels[labelProject] = project
	for attempt := range createAttempts {
		existing, listErr := pn.cfg.Engine.Networks(ctx, labels)
		if listErr != nil {
			return network, listErr
		}

		if len(existing) > 0 {
			if network, err = pn.removeDuplicates(ctx, project, existing); err != nil {
				return network, err
			}
			return network, pn.remember(project, network)
		}

		network = docker.Network{Name: fmt.Sprintf("%s%s-%s-%.6s", docker.NetworkPrefix, project, pn.cfg.NodeID, cluster), Labels: labels}
		if network.Subnet, err = pn.freeSubnet(ctx, attempt); err != nil {
			return network, err
		}

		network.Bridge = firewall.ProjectBridge(network.Subnet)
		if pn.views.View().IsRehearsal(project) {
			network.Bridge = firewall.ClosedBridge(pn.Discovery.Block(), network.Subnet)
			network.NoMasquerade = true
		}
		if network, err = pn.cfg.Engine.CreateNetwork(ctx, network); err == nil {
			pn.cfg.Logger.Info("project network created", "project", project, "subnet", network.Subnet)
			return network, pn.remember(project, network)
		}
	}

	return network, err
}

// removeDuplicates removes all but one of a project's networks, and returns that one. Before Docker 25, a creation
// that is repeated after a timeout or a crash can leave two of one name, and no container can start on either.
func (pn *projectNetworks) removeDuplicates(
	ctx context.Context, project string, networks []docker.Network,
) (docker.Network, error) {
	kept := networks[0]
	for _, extra := range networks[1:] {
		if extra.ID == pn.known.Load().byProject[project].ID { // a container may be about to start on it
			kept, extra = extra, kept
		}
		if pn.cfg.Engine.RemoveNetwork(ctx, extra.ID) != nil { // the engine refuses if it is in use
			if err := pn.cfg.Engine.RemoveNetwork(ctx, kept.ID); err != nil {
				return kept, fmt.Errorf("remove the duplicate of network %s: %w", kept.Name, err)
			}
			kept, extra = extra, kept
		}
		pn.cfg.Logger.Warn("duplicate project network removed", "project", project, "subnet", extra.Subnet)
	}
	return kept, nil
}

// remember records a network in memory and on disk. The caller holds pn.mu.
func (pn *projectNetworks) remember(project string, network docker.Network) error {
	all := maps.Clone(pn.known.Load().byProject)
	if all[project].ID == network.ID {
		return nil
	}
	data, _ := json.Marshal(network) // it has only strings
	if err := errors.Join(os.MkdirAll(pn.dirOf(project), 0o700), disk.WriteAtomically(filepath.Join(pn.dirOf(project), networkFile), data)); err != nil {
		return fmt.Errorf("save the network of project %s: %w", project, err)
	}
	all[project] = network
	pn.publish(all)
	pn.views.Store.Poke() // wakes the firewall
	return nil
}

// mountResolvConf makes a container ask the node's DNS server directly, as on the default bridge.
// Docker's own server would answer for the host names of containers, and so bypass the proxy.
func (pn *projectNetworks) mountResolvConf(project string, container *engine.Spec) error {
	const target = "/etc/resolv.conf"
	if len(container.DNS) == 0 || slices.ContainsFunc(container.Mounts, func(m engine.Mount) bool { return m.Target == target }) {
		return nil
	}
	content := "search " + strings.Join(container.Search, " ") + "\nnameserver " + strings.Join(container.DNS, "\nnameserver ") + "\n"
	name := resolvPrefix + container.Labels[runner.LabelService] + resolvSuffix
	path, err := filepath.Abs(filepath.Join(pn.dirOf(project), name))
	if old, _ := os.ReadFile(path); err == nil && string(old) != content {
		err = disk.WriteAtomically(path, []byte(content))
	}
	if err = errors.Join(err, os.Chmod(path, 0o644)); err != nil { // for the container's user; the directory is private
		return fmt.Errorf("write resolv.conf: %w", err)
	}
	container.Mounts = append(container.Mounts, engine.Mount{Source: path, Target: target, ReadOnly: true})
	return nil
}

// removeUnusedResolvConfs removes the files of the services that have been removed from a project that stays.
func (pn *projectNetworks) removeUnusedResolvConfs() {
	files, _ := filepath.Glob(filepath.Join(pn.dirOf("*"), resolvPrefix+"*"+resolvSuffix))
	v := pn.views.View() // after the listing, so that it has the service of every file
	for _, file := range files {
		service := strings.TrimSuffix(strings.TrimPrefix(filepath.Base(file), resolvPrefix), resolvSuffix)
		if _, exists := v.Service(service); !exists {
			_ = os.Remove(file) // the next call tries again
		}
	}
}

// RunProjectNetworks removes the networks of the projects that have no services, or sleep.
func (n *Network) RunProjectNetworks(ctx context.Context) error {
	if n.cfg.Engine == nil || !n.member.Identity.WaitJoined(ctx) {
		return nil
	}

	tick := time.NewTicker(sweepInterval)
	defer tick.Stop()

	for synced := false; ctx.Err() == nil; {
		v := n.views.View()
		unneeded := func(project string) bool { return !needsNetwork(v, project) }
		needsSync := !synced && v.HasIsolatedProject()
		if needsSync || slices.ContainsFunc(slices.Collect(maps.Keys(n.projects.known.Load().byProject)), unneeded) {
			err := n.projects.sweep(ctx)
			if synced = err == nil; !synced {
				n.cfg.Logger.Debug("failed to update the project networks", "reason", err)
			}
		}

		select {
		case <-ctx.Done():
		case <-tick.C:
		}
	}

	return nil
}

func needsNetwork(v *fsm.State, project string) bool {
	p, _ := v.Project(project)
	return p.Isolated && slices.ContainsFunc(v.Services, func(sv fsm.Service) bool {
		return sv.Spec.Project == project && (!p.Preview.Sleep.Asleep || len(v.Rows(sv.Name)) > 0)
	})
}

// sweep makes the recorded networks match the engine's, and removes those that are not needed.
func (pn *projectNetworks) sweep(ctx context.Context) error {
	pn.mu.Lock()
	defer pn.mu.Unlock()

	networks, err := pn.cfg.Engine.Networks(ctx, ownerLabels(pn.member.Identity.ClusterID(), pn.cfg.NodeID))
	if err != nil {
		return err
	}

	byProject := map[string][]docker.Network{}
	for _, network := range networks {
		project := network.Labels[labelProject]
		byProject[project] = append(byProject[project], network)
	}

	remaining := map[string]docker.Network{}
	for project, existing := range byProject {
		network, removeErr := pn.removeDuplicates(ctx, project, existing)
		err = errors.Join(err, removeErr)
		if needsNetwork(pn.views.View(), project) || pn.cfg.Engine.RemoveNetwork(ctx, network.ID) != nil { // it may still be in use
			remaining[project], err = network, errors.Join(err, pn.remember(project, network))
		}
	}

	for project := range pn.known.Load().byProject {
		if _, remains := remaining[project]; !remains {
			err = errors.Join(err, os.RemoveAll(pn.dirOf(project)))
		}
	}

	pn.publish(remaining)
	pn.views.Store.Poke()
	return err
}

// RemoveProjectNetworks removes the networks of a node that has no containers.
func RemoveProjectNetworks(ctx context.Context, d *docker.Engine, cluster, node string) error {
	networks, err := d.Networks(ctx, ownerLabels(cluster, node))
	for _, network := range networks {
		err = errors.Join(err, d.RemoveNetwork(ctx, network.ID))
	}
	return err
}

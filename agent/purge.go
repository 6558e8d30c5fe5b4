package agent

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"

	"orch/agent/cluster/datadir"
	"orch/agent/images"
	"orch/agent/network"
	"orch/agent/network/wireguard"
	"orch/agent/runner"
)

// CheckEngine returns an error if the container engine does not respond.
func CheckEngine(ctx context.Context, cfg Config) error {
	if cfg.Engine != "docker" {
		return nil
	}
	e, err := newEngine(cfg)
	if err != nil {
		return err
	}
	defer e.Close()
	return e.Ping(ctx)
}

// Purge kills and removes all containers of the node that owns the data directory, and its images, networks
// and firewall rules. It returns the node's ID, or "" if the directory belongs to none, and the number of
// containers. It fails while the node's daemon runs, which would restart them, and if cfg.NodeID is
// set to another node.
func Purge(ctx context.Context, cfg Config) (node string, removed int, err error) {
	return purge(ctx, cfg, images.RemoveAll)
}

// PurgeExceptImages is Purge for a node that may start again. It may have the only copy of a pushed image.
func PurgeExceptImages(ctx context.Context, cfg Config) (node string, removed int, err error) {
	return purge(ctx, cfg, func(context.Context, any, string) error { return nil })
}

func purge(ctx context.Context, cfg Config,
	removeImages func(ctx context.Context, engine any, cluster string) error) (node string, removed int, err error) {
	dir, err := datadir.Open(cfg.DataDir)
	if err != nil {
		return "", 0, err
	}
	defer dir.Close()

	id, ok, err := dir.ReadIdentity(cfg.NodeID)
	if err != nil || !ok {
		return "", 0, err
	}

	if parentPath := rejoinedParent(dir.Path, id); parentPath != "" {
		parent, err := datadir.Open(parentPath)
		if err != nil {
			return id.NodeID, 0, fmt.Errorf("%s was set aside, but node %s has rejoined that cluster and owns the running containers; nothing was removed: %w",
				dir.Path, id.NodeID, err)
		}
		defer parent.Close()
	}

	cfg.NodeID = id.NodeID
	e, err := newEngine(cfg)
	if err != nil {
		return id.NodeID, 0, err
	}
	defer e.Close()

	list, err := e.List(ctx, map[string]string{runner.LabelCluster: id.ClusterID, runner.LabelNode: id.NodeID})
	if err != nil {
		return id.NodeID, 0, err
	}

	for i, c := range list {
		if err := e.Kill(ctx, c.ID); err != nil {
			return id.NodeID, i, fmt.Errorf("remove %s: %w", c.Name, err)
		}
	}

	if err := (runnerEngineAdapter{e}).RemoveAll(ctx, filepath.Join(dir.Path, datadir.FilesDir)); err != nil {
		return id.NodeID, len(list), err
	}
	if err := removeProjectNetworks(ctx, e, id.ClusterID, id.NodeID); err != nil {
		return id.NodeID, len(list), err
	}
	if err := removeImages(ctx, e, id.ClusterID); err != nil {
		return id.NodeID, len(list), err
	}

	if err := network.RemoveServiceAddresses(ctx, dir.Path); err != nil {
		return id.NodeID, len(list), err
	}
	if err := wireguard.Remove(dir.Path, id.ClusterID, id.NodeID); err != nil {
		return id.NodeID, len(list), err
	}
	if cfg.Firewall == firewallOff {
		return id.NodeID, len(list), nil
	}

	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}

	// The node's last address decides whether unreadable rules are an error: on loopback there
	// never were any.
	if v, err := dir.LoadView(); err == nil && v != nil {
		if self, ok := v.Node(id.NodeID); ok {
			cfg.Addr = self.Addr
		}
	}

	fw, err := network.NewFirewall(cfg.networkConfig(e), id.ClusterID)
	if err == nil {
		err = network.RemoveRules(ctx, fw)
	}

	return id.NodeID, len(list), err
}

// rejoinedParent returns the parent of a set-aside directory if the same node has rejoined the same
// cluster there, and "" otherwise. Containers and rules then match both directories, but belong to
// the parent.
func rejoinedParent(dir string, id datadir.Identity) string {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return ""
	}
	parent := &datadir.Dir{Path: filepath.Dir(dir)}
	now, ok, err := parent.ReadIdentity("")
	if err != nil || !ok || now.ClusterID != id.ClusterID || now.NodeID != id.NodeID {
		return ""
	}
	return parent.Path
}

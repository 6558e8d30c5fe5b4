package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/compose"
	"orch/fsm"
)

// parseForCluster parses files for the cluster that they are applied to. Faults of the files are
// reported even if the cluster cannot be reached.
func (a *app) parseForCluster(cmd *cobra.Command, in compose.Input, adopt bool) (specFile, error) {
	var clusterErr error
	parsed, err := a.parseSpecFiles(cmd.Context(), in, func(services []fsm.Spec) (cluster compose.Cluster) {
		clusterErr = a.WithClient(cmd, func(ctx context.Context, c *api.Client) (err error) {
			cluster, err = readComposeCluster(ctx, c, services, adopt)
			return err
		})
		return cluster
	})
	if err != nil {
		return parsed, err
	}
	return parsed, clusterErr
}

// readComposeCluster returns the cluster's level, and the specs that applying the given services
// would replace. A service of another project is only replaced by adopting it.
func readComposeCluster(ctx context.Context, c *api.Client, services []fsm.Spec, adopt bool) (compose.Cluster, error) {
	owners, err := readOwners(ctx, c)
	if err != nil {
		return compose.Cluster{}, err
	}
	// Older nodes do not report a level, and 0 would mean the newest.
	cluster := compose.Cluster{Level: max(owners.Level, 1), Running: map[string]fsm.Spec{},
		RootOwner: owners.Root, PortOwners: owners.Ports, HasCertificates: owners.HTTPS}
	for i, named := range resolveNames(specFile{specs: services}, owners, adopt).specs {
		if _, exists := owners.Services[named.Name]; !exists {
			continue
		}
		spec, err := c.Spec(ctx, named.Name, 0)
		switch {
		case errors.Is(err, fsm.ErrNoSuchService): // deleted in the meantime
		case err != nil:
			return compose.Cluster{}, fmt.Errorf("service %s: %w", named.Name, err)
		default:
			spec.DefaultsLevel = owners.DefaultsLevels[named.Name]
			cluster.Running[services[i].Name] = spec
		}
	}
	return cluster, nil
}

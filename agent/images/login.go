package images

import (
	"context"
	"fmt"

	"orch/agent/api"
	"orch/agent/cluster/pki"
	"orch/agent/images/registry"
	"orch/fsm"
)

// registryPassword returns the stored credentials for a registry, if there are any.
func (s *Service) registryPassword(host string) (user, password string, ok bool, err error) {
	r, ok := s.state().Registry(host)
	if !ok {
		return "", "", false, nil
	}
	text, err := pki.OpenText(s.clusterKey(), RegistryPurpose(host), r.Secret)
	if err != nil {
		return "", "", false, fmt.Errorf("password for registry %s: %w: log in again with 'orchctl registry login %s -u %s'",
			host, err, fsm.CommandArgument(host, "REGISTRY"), fsm.CommandArgument(r.User, "NAME"))
	}
	return r.User, text, true, nil
}

// loginServer returns the name under which the engine logs in to a registry.
func loginServer(host string) string {
	if host == registry.DockerHub {
		return "https://index.docker.io/v1/"
	}
	return host
}

// RegistryPurpose binds a sealed password to its registry.
func RegistryPurpose(host string) string { return "registry " + host }

// Login checks a registry password and returns the command that stores it. With --registries=off it
// skips the check.
func (s *Service) Login(ctx context.Context, server, user, password string) (fsm.PutRegistry, error) {
	host, err := registry.ParseHost(server)
	if err != nil {
		return fsm.PutRegistry{}, fmt.Errorf("%w: %w", api.ErrBadRequest, err)
	}
	if s.clusterKey() == nil {
		return fsm.PutRegistry{}, fmt.Errorf("%w: run 'orchctl init', or 'orchctl join'", api.ErrNotMember)
	}
	if s.useRegistries && s.docker != nil {
		ctx, cancel := context.WithTimeout(ctx, loginTimeout)
		defer cancel()
		if err := registry.ExplainError(host, s.docker.Login(ctx, loginServer(host), user, password)); err != nil {
			return fsm.PutRegistry{}, fmt.Errorf("%w: %w", api.ErrBadRequest, err)
		}
	}
	secret, err := pki.SealText(s.clusterKey(), RegistryPurpose(host), password)
	return fsm.PutRegistry{Host: host, User: user, Secret: secret}, err
}

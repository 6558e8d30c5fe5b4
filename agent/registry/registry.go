// Package registry knows what images are called and who may fetch them: it reads names and
// finds credentials, anew at each question, since tokens end.
//
// It owns the way to people's credential helpers and to Amazon ECR. It promises that no
// credentials are kept. It never pulls an image: the container engine does, by its own
// mirrors, proxies and certificates. It asks a registry only for what the engine does not tell:
// how long to wait after a rate limit, and the configuration of an image that is not here.
package registry

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
)

// Hub is the registry of names without one.
const Hub = "docker.io"

// Name is what an image is called.
type Name struct {
	Registry   string // host or host:port
	Repository string // with its registry, as docker.io/library/nginx
	Digest     string // where the name has one: it means one image for ever
	target     authn.Resource
}

// Parse reads a name as people write it: nginx:1.27, registry.example/acme/shop@sha256:….
func Parse(image string) (Name, error) {
	ref, err := name.ParseReference(image, name.WeakValidation)
	if err != nil {
		return Name{}, fmt.Errorf("image %q is no name of an image (%w); write it as nginx:1.27 or registry.example/acme/shop:7", image, err)
	}
	n := Name{Registry: Host(ref.Context().RegistryStr()), target: ref.Context()}
	n.Repository = n.Registry + "/" + ref.Context().RepositoryStr()
	if d, ok := ref.(name.Digest); ok {
		n.Digest = d.DigestStr()
	}
	return n, nil
}

// Pinned is the name that means this digest for ever.
func (n Name) Pinned(digest string) string { return n.Repository + "@" + digest }

// Host is the one name of a registry that has several.
func Host(host string) string {
	switch host {
	case "index.docker.io", "registry-1.docker.io", "hub.docker.com":
		return Hub
	}
	return host
}

// ParseHost reads the name of a registry as people type it, with or without https://.
func ParseHost(text string) (string, error) {
	host := strings.TrimRight(strings.TrimPrefix(strings.TrimPrefix(strings.TrimSpace(text), "https://"), "http://"), "/")
	r, err := name.NewRegistry(host, name.StrictValidation)
	if err != nil || host == "" {
		return "", fmt.Errorf("registry %q: give its host, as registry.example or registry.example:5000, or docker.io", text)
	}
	return Host(r.RegistryStr()), nil
}

// Keys finds credentials.
type Keys struct {
	stored func(host string) (user, password string, ok bool, err error)
}

// NewKeys returns keys that begin with those that known has. Then come those of this
// machine: Docker's config.json with the helpers that it names, and for Amazon ECR the role
// of the machine.
func NewKeys(stored func(host string) (user, password string, ok bool, err error)) *Keys {
	return &Keys{stored}
}

// For returns who an image's registry is asked by, as the Docker Engine takes it; empty is
// nobody.
func (k *Keys) For(ctx context.Context, n Name) (auth string, err error) {
	err = k.WithAuth(ctx, n, func(found string) error {
		auth = found
		return nil
	})
	return auth, err
}

// WithAuth calls request with the credentials that For returns. If Docker's configuration or its
// credential helper fails, the request is anonymous, because the image may be public. That
// failure is reported only if request returns an error of Said for a refusal.
func (k *Keys) WithAuth(ctx context.Context, n Name, request func(auth string) error) error {
	a, configErr, err := k.authenticator(ctx, n.target)
	if err != nil {
		return fmt.Errorf("credentials for %s: %w", n.Registry, err)
	}
	c, err := authn.Authorization(ctx, a)
	if err != nil {
		return fmt.Errorf("credentials for %s: %w", n.Registry, err)
	}
	auth := ""
	if *c != (authn.AuthConfig{}) {
		if auth, err = encodeAuthHeader(*c, n.Registry); err != nil {
			return err
		}
	}
	err = request(auth)
	if configErr != nil && (errors.Is(err, ErrUnauthorized) || errors.Is(err, ErrDenied) || errors.Is(err, ErrNotFound)) {
		return fmt.Errorf("%w; Docker's credentials on this node could not be read: %w", err, sanitizedError{configErr})
	}
	return err
}

// authenticator finds the credentials for a registry. configErr says why Docker's were skipped.
func (k *Keys) authenticator(ctx context.Context, target authn.Resource) (a authn.Authenticator, configErr, err error) {
	user, password, ok, err := k.stored(Host(target.RegistryStr()))
	if err != nil || ok {
		return authn.FromConfig(authn.AuthConfig{Username: user, Password: password}), nil, err
	}
	if a, configErr = authn.Resolve(ctx, authn.DefaultKeychain, target); configErr == nil && a != authn.Anonymous {
		return a, nil, nil
	}
	a, err = ecrAuthenticator(ctx, target.RegistryStr())
	return a, configErr, err
}

// encodeAuthHeader is the header X-Registry-Auth of the engine's API.
func encodeAuthHeader(c authn.AuthConfig, server string) (string, error) {
	b, err := json.Marshal(map[string]string{
		"username": c.Username, "password": c.Password, "auth": c.Auth, "identitytoken": c.IdentityToken, "registrytoken": c.RegistryToken, "serveraddress": server,
	})
	return base64.URLEncoding.EncodeToString(b), err
}

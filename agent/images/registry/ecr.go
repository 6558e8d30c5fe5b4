package registry

import (
	"context"
	"fmt"

	ecr "github.com/awslabs/amazon-ecr-credential-helper/ecr-login/api"
	"github.com/google/go-containerregistry/pkg/authn"
)

// ecrPermissions are what a machine's role needs to pull from a private ECR registry.
const ecrPermissions = "ecr:GetAuthorizationToken, ecr:BatchGetImage and ecr:GetDownloadUrlForLayer"

func isPrivateECR(host string) bool {
	r, err := ecr.ExtractRegistry(host)
	return err == nil && r.Service == ecr.ServiceECR
}

// ecrAuthenticator gets a token for Amazon ECR with the role of the machine. It calls the API behind
// Amazon's credential helper, because the helper reports every failure as "no credentials".
func ecrAuthenticator(ctx context.Context, host string) (authn.Authenticator, error) {
	r, err := ecr.ExtractRegistry(host)
	if err != nil {
		return authn.Anonymous, nil // not an ECR registry
	}
	token, err := ecrToken(ctx, r, host)
	switch {
	case err == nil:
		return authn.FromConfig(authn.AuthConfig{Username: token.Username, Password: token.Password}), nil
	case r.Service == ecr.ServiceECRPublic: // it also serves anonymous users
		return authn.Anonymous, nil
	}
	return nil, fmt.Errorf("cannot get a token for Amazon ECR: give this machine an IAM role that allows %s (%w)",
		ecrPermissions, sanitizedError{err})
}

func ecrToken(ctx context.Context, r *ecr.Registry, host string) (*ecr.Auth, error) {
	newClient := ecr.DefaultClientFactory{}.NewClientFromRegion
	if r.FIPS {
		newClient = ecr.DefaultClientFactory{}.NewClientWithFipsEndpoint
	}
	client, err := newClient(ctx, r.Region)
	if err != nil {
		return nil, err
	}
	return client.GetCredentials(ctx, host)
}

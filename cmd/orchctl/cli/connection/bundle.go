package connection

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"time"

	"orch/agent/cluster/pki"
	"orch/cmd/orchctl/cli/ssh"
	"orch/fsm"
)

// Bundle holds the credentials and addresses that a user needs for remote access to a cluster. It
// is a secret.
type Bundle struct {
	Version     int       `json:"version"`
	ClusterID   string    `json:"cluster_id"`
	Name        string    `json:"name"`
	Role        fsm.Role  `json:"role"`
	Addrs       []string  `json:"addrs"`
	Certificate []byte    `json:"certificate"`
	Authorities []byte    `json:"authorities"`
	Key         []byte    `json:"key"`
	Until       time.Time `json:"until"`
	// PublicAddrs are where the API is served on the HTTPS port. Earlier releases ignore them.
	PublicAddrs []string `json:"public_addrs,omitempty"`
	// SSH has the routes to the nodes, by API address. If it is set, all connections use ssh.
	SSH map[string]ssh.Route `json:"ssh,omitempty"`

	// Context is the name of the context that it is stored as; empty for $ORCH_BUNDLE.
	Context string   `json:"-"`
	proxy   *url.URL // set once direct connections have failed
}

// BundleVersion is the version of the format.
const BundleVersion = 1

var errNotBundle = errors.New("not a bundle: expected a file created by 'orchctl grant'")

// ReadBundle decodes a bundle file.
func ReadBundle(b []byte) (*Bundle, error) {
	var out Bundle
	if err := json.Unmarshal(b, &out); err != nil || out.ClusterID == "" || !pki.ValidName(out.Name) || len(out.Addrs) == 0 {
		return nil, errNotBundle
	}
	if out.Version != BundleVersion {
		return nil, fmt.Errorf("the bundle has version %d, but this orchctl reads version %d: use the orchctl of the cluster's release",
			out.Version, BundleVersion)
	}
	return &out, nil
}

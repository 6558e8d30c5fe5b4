// Package export lets a cluster survive the loss of all its machines. The leader keeps an export of the
// projects, specs and settings in the backup repository, and a new cluster restores that together with the
// backups of the volumes.
//
// An export never holds a key that opens the cluster. A restore adds what is missing and replaces nothing,
// so it can be repeated after any step, and it does not write to the repository.
package export

import (
	"log/slog"
	"sync/atomic"

	"golang.org/x/sync/semaphore"

	"orch/agent/api"
	"orch/agent/cluster"
	"orch/agent/images"
	"orch/agent/storage"
)

// The values of replicate in [api.BundleStore.FetchBundle].
const (
	toThisNode = false
	toAllNodes = true
)

// Config is what the service needs from the node.
type Config struct {
	Member       *cluster.Member
	Storage      *storage.Volumes
	ImageService *images.Service
	Bundles      api.BundleStore
	Logger       *slog.Logger
}

// Service stores this cluster's exports, and restores those of another.
type Service struct {
	Config
	restoring *semaphore.Weighted
	step      atomic.Pointer[exportStep] // nil unless this node is storing an export
}

// New starts nothing.
func New(c Config) *Service { return &Service{Config: c, restoring: semaphore.NewWeighted(1)} }

// Package gather is the former name of package autojoin.
//
// Deprecated: Use orch/agent/autojoin.
package gather

import (
	"context"

	"orch/agent/autojoin"
)

// Deprecated: Use [autojoin.Store].
type Board = autojoin.Store

// Deprecated: Use [autojoin.Claim].
func Claim(ctx context.Context, store autojoin.Store, newest autojoin.Record, node string, restores int) error {
	return autojoin.Claim(ctx, store, newest, node, restores)
}

// Deprecated: Use [autojoin.Config].
type Config = autojoin.Config

// Deprecated: Use [autojoin.Joiner].
type Door = autojoin.Joiner

// Deprecated: Use [autojoin.ErrInitInterrupted].
var ErrCutOff = autojoin.ErrInitInterrupted

// Deprecated: Use [autojoin.Controller].
type Gatherer = autojoin.Controller

// Deprecated: Use [autojoin.Invitation].
type Invitation = autojoin.Invitation

// Deprecated: Use [autojoin.NodeStatus].
type Local = autojoin.NodeStatus

// Deprecated: Use [autojoin.Cloud].
type Machines = autojoin.Cloud

// Deprecated: Use [autojoin.New].
func New(cfg autojoin.Config, store autojoin.Store, o autojoin.Orchd, d autojoin.Joiner, m autojoin.Cloud) *autojoin.Controller {
	return autojoin.New(cfg, store, o, d, m)
}

// Deprecated: Use [autojoin.Newest].
func Newest(ctx context.Context, store autojoin.Store, from int) (autojoin.Record, error) {
	return autojoin.Newest(ctx, store, from)
}

// Deprecated: Use [autojoin.Record].
type Notice = autojoin.Record

// Deprecated: Use [autojoin.Orchd].
type Orchd = autojoin.Orchd

// Deprecated: Use [autojoin.Peer].
type Peer = autojoin.Peer

// Deprecated: Use [autojoin.ReadRecord].
func ReadNotice(ctx context.Context, store autojoin.Store, number int) (autojoin.Record, error) {
	return autojoin.ReadRecord(ctx, store, number)
}

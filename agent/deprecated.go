package agent

import (
	"context"
	"crypto"
	"io"
	"time"

	"orch/agent/api"
	"orch/agent/control"
	"orch/agent/datadir"
	"orch/agent/images"
	"orch/fsm"
)

// Deprecated: Use [datadir.ErrUnusable].
var ErrFolder = datadir.ErrUnusable

// ImageID returns the ID that an image has on this node's engine, or "" if the image is
// missing or the engine does not respond.
//
// Deprecated: Use the API, whose plan also returns the fingerprint and the digest.
func (n *Node) ImageID(ctx context.Context, image string) string { return n.images.LocalID(ctx, image) }

// The methods below made Node an api.Node. The server now takes each component separately.

// Deprecated: Use [api.Client].
func (n *Node) LeaderView(ctx context.Context) (*fsm.State, error) {
	return n.member.Views.LeaderView(ctx)
}

// Deprecated: Use [api.Client].
func (n *Node) Subscribe() (<-chan struct{}, func()) { return n.member.Views.Subscribe() }

// Deprecated: Use [api.Client].
func (n *Node) View() *fsm.State { return n.member.Views.View() }

// Deprecated: Use [api.Client].
func (n *Node) Barrier(ctx context.Context) error { return n.member.Proposer.Barrier(ctx) }

// Deprecated: Use [api.Client].
func (n *Node) CatchUp(ctx context.Context) error { return n.member.Proposer.CatchUp(ctx) }

// Deprecated: Use [api.Client].
func (n *Node) FinishUpgrade(ctx context.Context, by string) (api.Upgrade, error) {
	return n.member.Proposer.FinishUpgrade(ctx, by)
}

// Deprecated: Use [api.Client].
func (n *Node) Propose(ctx context.Context, c fsm.Command) (any, error) {
	return n.member.Proposer.Propose(ctx, c)
}

// Deprecated: Use [api.Client].
func (n *Node) ProposeHere(ctx context.Context, c fsm.Command) (any, error) {
	return n.member.Proposer.ProposeHere(ctx, c)
}

// Deprecated: Use [api.Client].
func (n *Node) Unconfirmed(ctx context.Context) []string { return n.member.Proposer.Unconfirmed(ctx) }

// Deprecated: Use [api.Client].
func (n *Node) Understood(ctx context.Context, c fsm.Command) error {
	return n.member.Proposer.Understood(ctx, c)
}

// Deprecated: Use [api.Client].
func (n *Node) TakeVote(ctx context.Context, id string) error {
	return n.member.Quorum.TakeVote(ctx, id)
}

// Deprecated: Use [api.Client].
func (n *Node) Transfer(ctx context.Context, to string, by string) error {
	return n.member.Quorum.Transfer(ctx, to, by)
}

// Deprecated: Use [api.Client].
func (n *Node) Init(ctx context.Context, by string) (api.Admission, error) {
	return n.member.Joiner.Init(ctx, by)
}

// Deprecated: Use [api.Client].
func (n *Node) Join(ctx context.Context, addr string, token string) (api.Admission, error) {
	return n.member.Joiner.Join(ctx, addr, token)
}

// Deprecated: Use [api.Client].
func (n *Node) Admit(ctx context.Context, q api.AdmitRequest, key string) (api.Admitted, error) {
	return n.member.Admitter.Admit(ctx, q, key)
}

// Deprecated: Use [api.Client].
func (n *Node) JoinToken(ctx context.Context) (api.JoinToken, error) {
	return n.member.Admitter.JoinToken(ctx)
}

// Deprecated: Use [api.Client].
func (n *Node) MayTry(from string) (func(error), error) { return n.member.Admitter.MayTry(from) }

// Deprecated: Use [api.Client].
func (n *Node) NewJoinToken(ctx context.Context, o api.TokenRequest, by string) (api.JoinToken, error) {
	return n.member.Admitter.NewJoinToken(ctx, o, by)
}

// Deprecated: Use [api.Client].
func (n *Node) DrainNode(ctx context.Context, id string, within time.Duration, by string) error {
	return n.member.Leaver.DrainNode(ctx, id, within, by)
}

// Deprecated: Use [api.Client].
func (n *Node) Leave(ctx context.Context, by string) error { return n.member.Leaver.Leave(ctx, by) }

// Deprecated: Use [api.Client].
func (n *Node) RemoveNode(ctx context.Context, id string, force bool, by string) error {
	return n.member.Leaver.RemoveNode(ctx, id, force, by)
}

// Deprecated: Use [api.Client].
func (n *Node) Grant(ctx context.Context, g api.GrantRequest, by string) (api.Granted, error) {
	return n.member.Keyring.Grant(ctx, g, by)
}

// Deprecated: Use [api.Client].
func (n *Node) Revoke(ctx context.Context, name string, by string) error {
	return n.member.Keyring.Revoke(ctx, name, by)
}

// Deprecated: Use [api.Client].
func (n *Node) RotateCA(ctx context.Context, by string, key crypto.PublicKey) (api.Rotated, error) {
	return n.member.Keyring.RotateCA(ctx, by, key)
}

// Deprecated: Use [api.Client].
func (n *Node) RotateGossip(ctx context.Context, by string) error {
	return n.member.Keyring.RotateGossip(ctx, by)
}

// Deprecated: Use [api.Client].
func (n *Node) Seal(s fsm.Spec) (fsm.Spec, error) { return n.member.Keyring.Seal(s) }

// Deprecated: Use [api.Client].
func (n *Node) Trust(ctx context.Context) (api.Trust, error) { return n.member.Keyring.Trust(ctx) }

// Deprecated: Use [api.Client].
func (n *Node) Follow(ctx context.Context, o api.FollowRequest) error {
	return n.member.Recoverer.Follow(ctx, o)
}

// Deprecated: Use [api.Client].
func (n *Node) Recover(ctx context.Context, o api.RecoverRequest, by string) (api.Recovery, error) {
	return n.member.Recoverer.Recover(ctx, o, by)
}

// Deprecated: Use [api.Client].
func (n *Node) Recovery(ctx context.Context) (api.Recovery, error) {
	return n.member.Recoverer.Recovery(ctx)
}

// Deprecated: Use [api.Client].
func (n *Node) Ready() error { return n.status.Ready() }

// Deprecated: Use [api.Client].
func (n *Node) Report() api.Report { return n.status.Report() }

// Deprecated: Use [api.Client].
func (n *Node) Status(ctx context.Context) api.Status { return n.status.Status(ctx) }

// Deprecated: Use [api.Client].
func (n *Node) LastWords(ctx context.Context, q api.LogQuery) ([]api.CrashLog, error) {
	return n.logs.CrashLogs(ctx, q)
}

// Deprecated: Use [api.Client].
func (n *Node) Logs(ctx context.Context, q api.LogQuery, w io.Writer) error {
	return n.logs.Logs(ctx, q, w)
}

// Deprecated: Use [api.Client].
func (n *Node) Exec(ctx context.Context, o api.ExecRequest, streams api.ExecStreams) (int, error) {
	return n.exec.Exec(ctx, o, streams)
}

// Deprecated: Use [api.Client].
func (n *Node) Chaos(ctx context.Context, o api.ChaosRequest, by string) (api.ChaosTarget, error) {
	return n.faults.Chaos(ctx, o, by)
}

// Deprecated: Use [api.Client].
func (n *Node) Archive(ctx context.Context, stale bool) ([]byte, error) {
	return n.snapshots.Archive(ctx, stale)
}

// Deprecated: Use [api.Client].
func (n *Node) Probe(ctx context.Context, r api.RowRef) (api.ProbeResult, error) {
	return n.probes.Probe(ctx, r)
}

// Deprecated: Use [api.Client].
func (n *Node) Suspect(r api.RowRef) { n.probes.Suspect(r) }

// Deprecated: Use [api.Client].
func (n *Node) About(ctx context.Context, node string, key string) (images.LocalImage, error) {
	return n.images.About(ctx, node, key)
}

// Deprecated: Use [api.Client].
func (n *Node) AboutImage(ctx context.Context, key string) (api.ImageDetails, error) {
	return n.images.AboutImage(ctx, key)
}

// Deprecated: Use [api.Client].
func (n *Node) Fetch(ctx context.Context, node string, key string, without int) (io.ReadCloser, error) {
	return n.images.Fetch(ctx, node, key, without)
}

// Deprecated: Use [api.Client].
func (n *Node) Image(ctx context.Context, spec fsm.Spec, digest string) (api.ResolvedImage, error) {
	return n.images.Image(ctx, spec, digest)
}

// Deprecated: Use [api.Client].
func (n *Node) Login(ctx context.Context, text string, user string, password string) (fsm.PutRegistry, error) {
	return n.images.Login(ctx, text, user, password)
}

// Deprecated: Use [api.Client].
func (n *Node) Machine(ctx context.Context, layers []string) (api.NodeImageInfo, error) {
	return n.images.Machine(ctx, layers)
}

// Deprecated: Use [api.Client].
func (n *Node) OfferImage(ctx context.Context, o api.ImageOffer) (api.ImageUploadPlan, error) {
	return n.images.OfferImage(ctx, o)
}

// Deprecated: Use [api.Client].
func (n *Node) Pinned(name string, digest string) string { return n.images.Pinned(name, digest) }

// Deprecated: Use [api.Client].
func (n *Node) Pull(ctx context.Context, name string, digest string, progress func(done int64, all int64)) error {
	return n.images.Pull(ctx, name, digest, progress)
}

// Deprecated: Use [api.Client].
func (n *Node) PushImage(ctx context.Context, o api.ImageOffer) error {
	return n.images.PushImage(ctx, o)
}

// Deprecated: Use [api.Client].
func (n *Node) SendImage(ctx context.Context, key string, without int, w io.Writer) error {
	return n.images.SendImage(ctx, key, without, w)
}

// Deprecated: Use [api.Client].
func (n *Node) TakeLayer(ctx context.Context, key string, layer string, from int64, size int64, r io.Reader) error {
	return n.images.TakeLayer(ctx, key, layer, from, size, r)
}

// Deprecated: Use [api.Client].
func (n *Node) Account(ctx context.Context, a api.ACMEAccount) (fsm.SetACME, string, error) {
	return n.certificates.Account(ctx, a)
}

// Deprecated: Use [api.Client].
func (n *Node) Issue(ctx context.Context, a fsm.ACME, name string, present control.Present) (fsm.KeyPair, time.Duration, error) {
	return n.certificates.Issue(ctx, a, name, present)
}

// Deprecated: Use [api.Client].
func (n *Node) Pair(files [][]byte) (fsm.PutCertificate, error) { return n.certificates.Pair(files) }

// Deprecated: Use [ResetState].
func Anew(ctx context.Context, cfg Config) (string, string, error) { return ResetState(ctx, cfg) }

// Deprecated: Use [ProxyConfig].
type Requests = ProxyConfig

// Package gather brings the machines of a cloud together into one cluster without a hand,
// also when some of them die at it, and when they are replaced later.
//
// All that they have in common at first is a Board. It promises that at most one cluster goes
// on, that a cluster with something to lose is never given up, and that a notice lets new
// nodes in for as long as its cluster has a leader. It decides nothing about a cluster that
// has lost its majority: docs/decisions/gather.md says what it does when.
package gather

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"time"
)

// Orchd is the one of this machine.
type Orchd interface {
	Look(ctx context.Context) (Local, error)
	// Invite returns the token that is valid now, or with fresh a new one.
	Invite(ctx context.Context, fresh bool) (Invitation, error)
	// Remove takes a dead node out of the cluster.
	Remove(ctx context.Context, id string) error
}

// Door leads this machine's orchd into a cluster, and out of one that nobody needs.
type Door interface {
	Init(ctx context.Context) error
	// Join returns ErrCutOff where an Init has begun here and not ended.
	Join(ctx context.Context, addr, token string) error
	// GiveUp has orchd begin anew in no cluster; what it had is set aside.
	GiveUp(ctx context.Context) error
}

// ErrCutOff means that a node can join only after GiveUp.
var ErrCutOff = errors.New("this node has begun to make a cluster of its own")

// Machines are what the cloud knows.
type Machines interface {
	// Answers returns nil where a node of the cluster that the token is of is at addr.
	Answers(ctx context.Context, addr, token string) error
	// Fate says of each node whether its machine is gone for good. Those that the cloud
	// does not know are not in the answer.
	Fate(ctx context.Context, ids []string) (gone map[string]bool, err error)
}

// Config of a Gatherer.
type Config struct {
	Interval time.Duration // between two passes
	// Patience is how long another node may take to make a cluster, or to let this one in,
	// before it is taken for dead.
	Patience time.Duration
	Logger   *slog.Logger
	Say      func(string) // is told what the machine does, for `systemctl status`
}

// Gatherer sees to one machine.
type Gatherer struct {
	cfg    Config
	store  Board
	orchd  Orchd
	joiner Door
	cloud  Machines

	record       Notice    // as it was read last
	recordReadAt time.Time // when
	progress     progressKey
	progressAt   time.Time // when that began
	activity     string    // what was said last,
	lastError    string    // and what kept it from being done
	dead         deadNodes
}

var errNeedsOperator = errors.New("a person has to say which")

// progressKey is what patience is counted by: as long as it stays the same, nothing comes on.
type progressKey struct {
	cluster       string
	hasLeader     bool
	voters        int
	recordNumber  int
	recordCluster string
	recordRank    int
}

// New starts nothing.
func New(cfg Config, b Board, o Orchd, d Door, m Machines) *Gatherer {
	return &Gatherer{cfg: cfg, store: b, orchd: o, joiner: d, cloud: m}
}

// recordReadInterval is how often a member reads the notice: each time is two requests that cost
// money, and news is for those who are outside.
const recordReadInterval = time.Minute

// Run goes on until ctx ends.
func (g *Gatherer) Run(ctx context.Context) error {
	for {
		wait := g.cfg.Interval/2 + rand.N(g.cfg.Interval) // or all three would do the same at once, again and again
		if g.reconcile(ctx) {
			wait = 0
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(wait):
		}
	}
}

// reconcile looks and does one step. It says whether the next one may follow at once.
func (g *Gatherer) reconcile(ctx context.Context) (more bool) {
	s, err := g.observe(ctx)
	if err != nil {
		g.reportActivity("looks where it is", s.Posted)
		g.reportError(ctx, err)
		return false
	}
	next, reason := plan(s, g.cfg.Patience)
	g.reportActivity(reason, s.Posted)
	more, err = g.execute(ctx, next, s)
	if next == actionJoin && err != nil && s.Posted.rank() == rankEstablished {
		err = fmt.Errorf("%w (where all of its disks are lost, 'orchaws restore' makes a new one of the newest snapshot, which every machine joins)", err)
	}
	g.reportError(ctx, err)
	return more && err == nil
}

func (g *Gatherer) observe(ctx context.Context) (observation, error) {
	began := time.Now()
	local, err := g.orchd.Look(ctx)
	if err != nil {
		return observation{}, err
	}
	s := observation{Local: local, Posted: g.record, Began: began}
	if s.Cluster == "" || !s.ownsRecord() || time.Since(g.recordReadAt) >= recordReadInterval {
		if g.record, err = Newest(ctx, g.store, g.record.Number); err != nil {
			g.record = Notice{}
			return s, err
		}
		g.recordReadAt, s.Posted = time.Now(), g.record
	}
	now := progressKey{s.Cluster, s.Leader != "", s.Votes, s.Posted.Number, s.Posted.Cluster, s.Posted.rank()}
	if now != g.progress || g.progressAt.IsZero() {
		g.progress, g.progressAt = now, time.Now()
	}
	s.For = time.Since(g.progressAt)
	if s.Cluster != "" && s.Posted.Cluster != "" && !s.ownsRecord() && s.rank() < rankEstablished {
		s.Answers = g.anyNodeResponds(ctx, s.Posted)
	}
	return s, nil
}

func (g *Gatherer) anyNodeResponds(ctx context.Context, n Notice) bool {
	for _, p := range n.Nodes {
		if g.cloud.Answers(ctx, p.Addr, n.Token) == nil {
			return true
		}
	}
	return false
}

func (g *Gatherer) execute(ctx context.Context, next action, s observation) (more bool, err error) {
	switch next {
	case actionClaim:
		if err = Claim(ctx, g.store, s.Posted, s.Node, 0); errors.Is(err, fs.ErrExist) {
			return true, nil // the next pass sees whose it is
		}
		return true, err
	case actionCreate:
		return true, g.joiner.Init(ctx)
	case actionJoin:
		return true, g.join(ctx, s.Posted)
	case actionAbandon:
		if time.Since(s.Began) >= g.cfg.Patience/2 {
			return true, nil // that long ago it may have been young still
		}
		return true, g.joiner.GiveUp(ctx)
	case actionPublish:
		n, err := g.currentRecord(ctx, s)
		n.Number = s.Posted.Number + 1
		if err == nil {
			err = writeRecord(ctx, g.store.Create, n)
		}
		if errors.Is(err, fs.ErrExist) {
			return true, nil
		}
		return true, err
	case actionMaintain:
		return false, errors.Join(g.updateRecord(ctx, s), g.checkDeadNodes(ctx, s))
	case actionNeedOperator:
		return false, errNeedsOperator
	}
	return false, nil
}

// join asks each node that the notice names: the one that made the cluster may be gone.
func (g *Gatherer) join(ctx context.Context, n Notice) error {
	var errs []error
	for _, p := range n.Nodes {
		err := g.joiner.Join(ctx, p.Addr, n.Token)
		if errors.Is(err, ErrCutOff) {
			return g.joiner.GiveUp(ctx)
		}
		if err == nil {
			return nil
		}
		errs = append(errs, fmt.Errorf("%s at %s: %w", p.ID, p.Addr, err))
	}
	return errors.Join(errs...)
}

// reportActivity tells what the machine does or waits for, and logs a change of it.
func (g *Gatherer) reportActivity(activity string, n Notice) {
	if activity == g.activity {
		return
	}
	g.activity, g.lastError = activity, ""
	g.cfg.Logger.Info(activity, "notice", n.Number)
	g.cfg.Say(activity)
}

// reportError tells what that has met with; it is tried again until it is done.
func (g *Gatherer) reportError(ctx context.Context, err error) {
	text := ""
	if err != nil {
		text = ": " + err.Error()
	}
	if text == g.lastError || ctx.Err() != nil {
		return
	}
	g.lastError = text
	if err != nil {
		g.cfg.Logger.Warn("not done yet: "+g.activity, "reason", err)
	}
	g.cfg.Say(g.activity + text)
}

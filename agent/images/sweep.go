package images

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/docker/go-units"

	"orch/fsm"
)

const (
	// unusedFor is how long an image that was brought stays after the last revision that named it.
	unusedFor = 10 * time.Minute
	// littleRoom: a disk is short below so many bytes and a tenth of it. The log needs megabytes,
	// and one image may take the rest.
	littleRoom = 2 << 30
)

// sweep lets go of what orch has brought and no revision names any more; where the disk is
// short also of what only former revisions name, the oldest first, one at a time. An image that
// a container still has, or that has a name of somebody else, stays.
func (k *Keeper) sweep(ctx context.Context, v *fsm.State, now time.Time) {
	if k.cfg.Programs || now.Sub(k.swept) < interval || !k.cfg.Settled() {
		return
	}
	k.swept = now
	names, err := k.engine.Names(ctx, k.cfg.Repository())
	if err != nil {
		return // a later pass does it
	}
	for name := range k.unused {
		if !slices.Contains(names, name) {
			delete(k.unused, name)
		}
	}
	for _, name := range names {
		needed := slices.ContainsFunc(v.Images, func(i fsm.KeptImage) bool { return k.name(i.Key) == name })
		since, known := k.unused[name]
		switch {
		case needed:
			delete(k.unused, name)
		case !known:
			k.unused[name] = now
		case now.Sub(since) >= unusedFor:
			if untagged, _ := k.remove(ctx, name, "no revision names it any more"); untagged {
				delete(k.unused, name)
			}
		}
	}
	if short := k.measure(now); short != "" {
		k.makeRoom(ctx, v, names, short)
	}
}

// Errors of Engine.Untag that say why no space was freed.
var (
	// ErrInUse means that the image keeps the name, because a container uses it.
	ErrInUse = errors.New("a container uses the image")
	// ErrOnlyUntagged means that the name is gone and the image is not.
	ErrOnlyUntagged = errors.New("the image has another name, or another image is built on it")
)

// remove takes orch's name from an image, and reports whether the name and the image are gone.
func (k *Keeper) remove(ctx context.Context, name, reason string) (untagged, deleted bool) {
	switch err := k.engine.Untag(ctx, name); {
	case err == nil:
		k.log.Info("image removed", "image", name, "reason", reason)
		return true, true
	case errors.Is(err, ErrOnlyUntagged):
		k.log.Info("image untagged", "image", name, "reason", reason, "kept", err)
		return true, false
	case !errors.Is(err, ErrInUse):
		k.log.Warn("image not removed; it is tried again", "image", name, "reason", err)
	}
	return false, false
}

// makeRoom removes the oldest image that only former revisions name and that can be deleted, and
// reports that to the cluster.
func (k *Keeper) makeRoom(ctx context.Context, v *fsm.State, names []string, short string) {
	wanted := v.Wanted()
	var former []fsm.Revision
	for _, sv := range v.Services {
		for _, r := range sv.Revisions {
			i, kept := v.Image(r.ImageKey())
			if kept && !slices.Contains(wanted, i.Key) && slices.Contains(names, k.name(i.Key)) {
				former = append(former, r)
			}
		}
	}
	slices.SortStableFunc(former, func(a, b fsm.Revision) int { return cmp.Compare(a.At, b.At) })
	tried := map[string]bool{}
	for _, r := range former {
		key := r.ImageKey()
		if tried[key] {
			continue
		}
		tried[key] = true
		if _, deleted := k.remove(ctx, k.name(key), short); deleted {
			k.tell(ctx, fsm.HaveImage{Node: k.cfg.Node, Key: key, Reason: "removed, for the disk is short"})
			return
		}
	}
}

// measure says which disk is short, or nothing, and keeps it for Short.
func (k *Keeper) measure(now time.Time) string {
	short := ""
	for _, dir := range k.cfg.Disks() {
		free, all, err := k.cfg.Room(dir)
		if err == nil && free < littleRoom && free < all/10 { // an engine may be elsewhere
			short = fmt.Sprintf("%s of %s are free on the disk of %s", units.HumanSize(float64(free)), units.HumanSize(float64(all)), dir)
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if short != "" && k.short == "" {
		k.shortSince = now
	}
	k.short = short
	return short
}

// Short says which disk has little room, and since when; empty is none.
func (k *Keeper) Short() (reason string, since time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.short, k.shortSince
}

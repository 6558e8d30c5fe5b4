package fsm

import (
	"cmp"
	"fmt"
	"slices"
)

// forgetRemovals makes the nodes fetch an image again that was removed from them.
func (d *draft) forgetRemovals(key string) {
	i, kept := findImage(d.Images, key)
	if !kept || !slices.ContainsFunc(d.Images[i].Copies, func(c ImageCopy) bool { return c.Removed }) {
		return
	}
	d.Images, d.Changed = slices.Clone(d.Images), d.index
	d.Images[i].Copies = filter(d.Images[i].Copies, func(c ImageCopy) bool { return !c.Removed })
}

// KeepImage distributes a pushed image to every node, and points Name at it.
type KeepImage struct {
	Key  string `json:"key" level:"5"`
	Name string `json:"name"`
	By   string `json:"by,omitempty"`
	// Project is the isolated project in which Name has that meaning, or "" for the whole cluster.
	Project string `json:"project,omitempty" level:"18"`
	// Restored is set if a restore brings the name back. That is no push, so it ends no RolledBackImage.Held.
	Restored bool `json:"restored,omitempty" level:"19"`
}

// Kind implements Command.
func (KeepImage) Kind() Kind { return KindKeepImage }

func (k KeepImage) author() string { return k.By }

func (k KeepImage) apply(d *draft) (any, error) {
	if k.Key == "" || k.Name == "" || len(k.Key) > MaxReason || len(k.Name) > MaxReason {
		return nil, fmt.Errorf("%w: an image needs a key and a name of at most %d bytes", ErrOutOfRange, MaxReason)
	}

	d.releaseHeldImages(k)
	d.forgetRemovals(k.Key)
	if k.Project != "" {
		return nil, d.keepProjectImage(k)
	}
	if old, ok := d.PushedImage(k.Name); ok && old.Key == k.Key {
		return nil, nil
	}

	d.Images = slices.Clone(d.Images)
	for i := range d.Images {
		d.Images[i].Pushed = filter(d.Images[i].Pushed, func(name string) bool { return name != k.Name })
	}

	i, exists := findImage(d.Images, k.Key)
	if !exists {
		d.Images = slices.Insert(d.Images, i, KeptImage{Key: k.Key})
	}
	d.Images[i].Pushed = append(d.Images[i].Pushed, k.Name) // filter has made a copy
	slices.Sort(d.Images[i].Pushed)

	d.syncImages()
	d.addEvent("image-pushed", "", 0, "", k.Name)
	return nil, nil
}

// DropImage removes the names of a pushed image, and the image itself if no revision uses it.
type DropImage struct {
	Key string `json:"key" level:"5"`
	By  string `json:"by,omitempty"`
}

// Kind implements Command.
func (DropImage) Kind() Kind { return KindDropImage }

func (di DropImage) author() string { return di.By }

func (di DropImage) apply(d *draft) (any, error) {
	i, ok := findImage(d.Images, di.Key)
	if !ok || !d.Images[i].IsPushed() {
		return nil, nil
	}
	d.addEventAbout("image-dropped", di.Key, "", d.Images[i].Name)
	d.Images = slices.Clone(d.Images)
	d.Images[i].Pushed, d.Images[i].ProjectNames = nil, nil
	d.syncImages()
	return nil, nil
}

// HaveImage is a node's report about a kept image. If it has a reason, an event is added when the
// image arrives or its transfer fails.
type HaveImage struct {
	Node   string `json:"node"`
	Key    string `json:"key" level:"5"`
	Has    bool   `json:"has,omitempty"`
	Failed bool   `json:"failed,omitempty"`
	Reason string `json:"reason,omitempty"`
	// Removed is ImageCopy.Removed.
	Removed bool `json:"removed,omitempty" level:"20"`
}

// Kind implements Command.
func (HaveImage) Kind() Kind { return KindHaveImage }

func (h HaveImage) apply(d *draft) (any, error) {
	i, ok := findImage(d.Images, h.Key)
	if !ok {
		return nil, fmt.Errorf("%w: image %s is no longer tracked", ErrStale, truncate(h.Key))
	}
	if n, ok := d.Node(h.Node); !ok || n.Status == NodeLeft {
		return nil, fmt.Errorf("%w: %q", ErrNoSuchNode, h.Node)
	}

	now := ImageCopy{Node: h.Node, Has: h.Has, Failed: h.Failed && !h.Has, Reason: truncate(h.Reason), At: d.Stamp}
	now.Removed = h.Removed && !h.Has

	image := d.Images[i]
	at, reported := slices.BinarySearchFunc(image.Copies, h.Node, func(o ImageCopy, node string) int { return cmp.Compare(o.Node, node) })
	var old ImageCopy
	if reported {
		old = image.Copies[at]
		if old.Has == now.Has && old.Failed == now.Failed {
			now.At = old.At
		}
		if old == now {
			return nil, nil
		}
		image.Copies = slices.Clone(image.Copies)
		image.Copies[at] = now
	} else {
		image.Copies = slices.Insert(slices.Clone(image.Copies), at, now)
	}

	d.Images = slices.Clone(d.Images)
	d.Images[i], d.Changed = image, d.index

	switch {
	case now.Reason == "", now.Removed:
	case now.Has && !old.Has:
		d.addEventAbout("image-came", h.Key, h.Node, image.Name+": "+now.Reason)
	case now.Failed && !old.Failed:
		d.addEventAbout("image-missing", h.Key, h.Node, image.Name+": "+now.Reason)
	}

	return nil, nil
}

// PutRegistry stores the credentials for a registry.
type PutRegistry struct {
	Host   string `json:"host" level:"5"`
	User   string `json:"user"`
	Secret string `json:"secret"`
	By     string `json:"by,omitempty"`
}

// Kind implements Command.
func (PutRegistry) Kind() Kind { return KindPutRegistry }

func (p PutRegistry) author() string { return p.By }

func (p PutRegistry) apply(d *draft) (any, error) {
	if p.Host == "" || p.Secret == "" {
		return nil, fmt.Errorf("%w: a registry needs a host and a password", ErrOutOfRange)
	}

	i, exists := findRegistry(d.Registries, p.Host)
	r := Registry{Host: p.Host, User: p.User, Secret: p.Secret, Since: d.Stamp, By: truncate(p.By)}
	d.Registries = slices.Clone(d.Registries)
	switch {
	case exists && d.Registries[i].User == p.User && d.Registries[i].Secret == p.Secret:
		return nil, nil
	case exists:
		d.Registries[i] = r
	case len(d.Registries) >= MaxRegistries:
		return nil, fmt.Errorf("%w: the limit of %d registries is reached: remove one with 'orchctl registry logout'",
			ErrOutOfRange, MaxRegistries)
	default:
		d.Registries = slices.Insert(d.Registries, i, r)
	}

	d.addEvent("registry-known", "", 0, "", fmt.Sprintf("%s, as %s", p.Host, p.User))
	return nil, nil
}

// RemoveRegistry deletes the credentials for a registry.
type RemoveRegistry struct {
	Host string `json:"host" level:"5"`
	By   string `json:"by,omitempty"`
}

// Kind implements Command.
func (RemoveRegistry) Kind() Kind { return KindRemoveRegistry }

func (r RemoveRegistry) author() string { return r.By }

func (r RemoveRegistry) apply(d *draft) (any, error) {
	i, exists := findRegistry(d.Registries, r.Host)
	if !exists {
		return nil, nil
	}
	d.Registries = slices.Delete(slices.Clone(d.Registries), i, i+1)
	d.addEvent("registry-forgotten", "", 0, "", r.Host)
	return nil, nil
}

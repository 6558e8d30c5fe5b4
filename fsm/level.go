package fsm

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// A level says what the log and the snapshots of a cluster may hold. A node stops at
// what it does not know, so nothing new is written before every node knows it:
//
//   - the state has a level, which SetLevel raises ('orchctl upgrade --finish');
//   - a key or a column that came later has the tag `level:"N"`, and is neither proposed
//     nor set below that level;
//   - what a command of an earlier release does changes only from a level on.

// NewestLevel is the highest level that this release knows. Level 1 is what the first
// release knows, which has no word for levels.
const NewestLevel = 12

// ErrLevel means that a command has something in it that not every node knows yet.
var ErrLevel = errors.New("not every node of this cluster knows it yet")

// ErrNewer means that a state was written by a newer release.
var ErrNewer = errors.New("upgrade this node")

// AtLevel is the level of the state.
func (s *State) AtLevel() int { return max(1, s.Level) }

// SetLevel raises the level. Seen is the index of the state in which every node was found
// to know it: a node that came or changed since may be an older one.
type SetLevel struct {
	Level int    `json:"level"`
	Seen  uint64 `json:"seen"`
	By    string `json:"by,omitempty"`
}

// Kind of the command.
func (SetLevel) Kind() Kind { return KindSetLevel }

func (c SetLevel) author() string { return c.By }

func (c SetLevel) apply(d *draft) (any, error) {
	if c.Level <= d.AtLevel() {
		return nil, nil
	}
	for _, n := range d.Nodes {
		if n.Index > c.Seen {
			return nil, fmt.Errorf("%w: node %s", ErrStale, n.ID)
		}
	}
	if d.AtLevel() < VolumeLevel && c.Level >= VolumeLevel {
		d.Nodes = slices.Clone(d.Nodes)
		for i := range d.Nodes {
			d.Nodes[i].VolumesUnknown = true
		}
	}
	d.Level = c.Level
	d.Services = slices.Clone(d.Services)
	for i := range d.Services { // while its first revision is known
		if s := &d.Services[i]; s.Added == 0 {
			s.Added = s.createdAt()
		}
	}
	d.assignAddresses()
	d.syncImages()
	d.trackVolumes()
	d.addEvent("level-raised", "", 0, "", fmt.Sprintf("every node knows level %d", c.Level))
	return nil, nil
}

// levelSetter is implemented by commands that set the level.
type levelSetter interface{ targetLevel() int }

func (c SetLevel) targetLevel() int    { return c.Level }
func (c InitCluster) targetLevel() int { return c.Level }

// checkSupportedLevel says why this release can not go on behind a command, or nil.
func checkSupportedLevel(c Command) error {
	if r, ok := c.(levelSetter); ok && r.targetLevel() > NewestLevel {
		return newerLevelError(ErrUnknownCommand, r.targetLevel())
	}
	return nil
}

func newerLevelError(err error, level int) error {
	return fmt.Errorf("%w: the state of the cluster is at level %d, and this release knows levels up to %d: install the release that the other nodes run", err, level, NewestLevel)
}

// Needs is the level from which on a command may be proposed, and the key for which.
func Needs(c Command) (level int, key string) {
	level, key = highestLevel(reflect.ValueOf(c), formats[c.Kind()].leveled, "")
	if put, is := c.(PutService); is && level < ContainerOptionsLevel && put.Spec.namesUser() {
		return ContainerOptionsLevel, "spec.user by name"
	}
	return level, key
}

// leveledField is a field of a struct that came after level 1, or has such a field below it.
type leveledField struct {
	field  int
	name   string // in JSON
	level  int    // 0 where only what is below it came later
	nested []leveledField
}

// leveledFields lists those of a type.
func leveledFields(t reflect.Type) (keys []leveledField) {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct {
		return nil
	}
	for i := range t.NumField() {
		f := t.Field(i)
		k := leveledField{field: i, nested: leveledFields(f.Type)}
		k.name, _, _ = strings.Cut(f.Tag.Get("json"), ",")
		k.level, _ = strconv.Atoi(f.Tag.Get("level"))
		if k.level > 0 || len(k.nested) > 0 {
			keys = append(keys, k)
		}
	}
	return keys
}

// highestLevel is the highest level of what is set in v, and its key.
func highestLevel(v reflect.Value, keys []leveledField, path string) (level int, key string) {
	raise := func(l int, k string) {
		if l > level {
			level, key = l, k
		}
	}
	switch {
	case len(keys) == 0:
	case v.Kind() == reflect.Pointer && !v.IsNil():
		return highestLevel(v.Elem(), keys, path)
	case v.Kind() == reflect.Slice:
		for i := range v.Len() {
			raise(highestLevel(v.Index(i), keys, path+"["+strconv.Itoa(i)+"]"))
		}
	case v.Kind() == reflect.Struct:
		for _, k := range keys {
			f, at := v.Field(k.field), strings.TrimPrefix(path+"."+k.name, ".")
			if k.level > 0 && !f.IsZero() {
				raise(k.level, at)
			}
			raise(highestLevel(f, k.nested, at))
		}
	}
	return level, key
}

var leveledStateFields = leveledFields(reflect.TypeFor[State]())

// checkLevel: nothing is set that came with a later level than the state has.
func checkLevel(s *State) error {
	if level, key := highestLevel(reflect.ValueOf(*s), leveledStateFields, ""); level > s.AtLevel() {
		return fmt.Errorf("%s is of level %d, the state of level %d", key, level, s.AtLevel())
	}
	return nil
}

package bundles

import (
	"archive/tar"
	"io/fs"
	"os"
	"path"
	"strconv"
	"strings"
	"syscall"

	"orch/agent/runner/engine"
	"orch/fsm/appspec"
)

// An entry whose owner or group is kept has that ID also as its name in the archive. So a directory that wholly
// belongs to the user who packs it has the same digest for every user, and in every release.

const stickyBit = 0o1000

// Owners says which owners Pack records.
type Owners bool

// The values of Owners.
const (
	// DropOwners makes an archive that nodes below fsm.SafeDefaultsLevel accept.
	DropOwners Owners = false
	// KeepOwners records what ForeignOwnership returns.
	KeepOwners Owners = true
)

// ForeignOwnership returns the mode of a local file, and the part of its owner that is not the user of this
// process. It has the setgid and sticky bits only for a directory.
func ForeignOwnership(info fs.FileInfo) engine.Ownership {
	o := engine.Ownership{UID: appspec.NoID, GID: appspec.NoID, Mode: int64(info.Mode().Perm())}
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return o
	}

	uid, gid := containerID(stat.Uid), containerID(stat.Gid)
	isSetgid := info.IsDir() && info.Mode()&fs.ModeSetgid != 0
	groupMatters := isSetgid || o.Mode>>3&0o7 != o.Mode&0o7
	if uid != os.Geteuid() {
		o.UID, o.GID = uid, gid
	} else if gid != os.Getegid() && groupMatters {
		o.GID = gid
	}

	if isSetgid {
		o.Mode |= engine.Setgid
	}
	if info.IsDir() && info.Mode()&fs.ModeSticky != 0 {
		o.Mode |= stickyBit
	}
	return o
}

// containerID returns appspec.NoID for an ID that no container can have, such as that of nobody on macOS.
func containerID(id uint32) int { return appspec.ParseID(strconv.FormatUint(uint64(id), 10)) }

// setOwnership records the mode of an entry, and the IDs that are to be kept.
func setOwnership(h *tar.Header, o engine.Ownership) {
	h.Mode = o.Mode
	if o.UID != appspec.NoID {
		h.Uid, h.Uname = o.UID, strconv.Itoa(o.UID)
	}
	if o.GID != appspec.NoID {
		h.Gid, h.Gname = o.GID, strconv.Itoa(o.GID)
	}
}

// allowedModeBits returns the bits that the mode of an entry may have.
func allowedModeBits(h *tar.Header) int64 {
	if h.Typeflag == tar.TypeDir {
		return engine.Setgid | stickyBit | 0o777
	}
	return 0o777
}

// Permissions is what an engine has to know to give a copy its owners.
type Permissions struct {
	// Private is set if only the owner or the group can use some entry.
	Private bool
	// Kept is as in engine.OwnedFile.
	Kept map[string]engine.Ownership
}

func (p *Permissions) add(h *tar.Header) {
	p.Private = p.Private || engine.IsPrivate(h.Mode)

	o := engine.Ownership{UID: appspec.ParseID(h.Uname), GID: appspec.ParseID(h.Gname), Mode: h.Mode}
	keepsID := o.UID != appspec.NoID || o.GID != appspec.NoID
	if h.Typeflag == tar.TypeSymlink || (!keepsID && o.Mode&engine.Setgid == 0) {
		return
	}

	if p.Kept == nil {
		p.Kept = map[string]engine.Ownership{}
	}
	p.Kept[path.Join(".", strings.TrimPrefix(h.Name, rootName))] = o
}

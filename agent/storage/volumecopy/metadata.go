package volumecopy

import (
	"fmt"
	"maps"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// maxXattrBytes limits the names and values of one entry's extended attributes, taken together.
const maxXattrBytes = 512 << 10

// metadata is what is copied of an inode besides its content.
type metadata struct {
	mode     uint32 // permissions, setuid, setgid and sticky
	uid, gid uint32
	mtime    unix.Timespec
	xattrs   map[string]string
}

// belongsToHost reports whether an extended attribute is set by the machine's security policy.
// Such attributes are neither copied nor removed.
func belongsToHost(name string) bool {
	return name == "security.selinux" || name == "security.ima" || name == "security.evm" ||
		strings.HasPrefix(name, "security.SMACK64")
}

func readMetadata(fd int, st *unix.Stat_t) (metadata, error) {
	xattrs, err := readXattrs(descriptorPath(fd))
	return metadata{mode: st.Mode & 0o7777, uid: st.Uid, gid: st.Gid, mtime: st.Mtim, xattrs: xattrs}, err
}

func readXattrs(path string) (map[string]string, error) {
	n, err := unix.Listxattr(path, nil)
	if err == unix.ENOTSUP || (err == nil && n == 0) { // they are not supported, or the file has none
		return nil, nil
	}

	// The kernel limits the list and each value to 64 KiB, so neither can outgrow this buffer.
	buf := blockBuffers.Get().(*[blockSize]byte)
	defer blockBuffers.Put(buf)

	if n, err = unix.Listxattr(path, buf[:]); err != nil {
		return nil, fmt.Errorf("list extended attributes: %w", err)
	}

	xattrs, total := map[string]string{}, 0
	for name := range strings.SplitSeq(string(buf[:n]), "\x00") {
		if name == "" || belongsToHost(name) {
			continue
		}

		n, err := unix.Getxattr(path, name, buf[:])
		if err == unix.ENODATA {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("read extended attribute %q: %w", name, err)
		}
		if total += len(name) + n; total > maxXattrBytes {
			return nil, fmt.Errorf("extended attributes take more than %d bytes; remove some", maxXattrBytes)
		}
		xattrs[name] = string(buf[:n])
	}

	return xattrs, nil
}

// apply gives an inode this metadata, and reports whether anything had to change.
func (m *metadata) apply(fd int) (changed bool, err error) {
	st, err := statFile(fd)
	if err != nil {
		return false, err
	}

	path := descriptorPath(fd)

	// The owner comes first, because chown clears setuid, setgid and file capabilities.
	if st.Uid != m.uid || st.Gid != m.gid {
		changed = true
		if err := unix.Fchownat(fd, "", int(m.uid), int(m.gid), unix.AT_EMPTY_PATH); err != nil {
			return true, fmt.Errorf("set owner %d:%d: %w", m.uid, m.gid, err)
		}
	}

	present, err := readXattrs(path)
	if err != nil {
		return changed, err
	}

	if !maps.Equal(present, m.xattrs) {
		changed = true
		if err := replaceXattrs(path, present, m.xattrs); err != nil {
			return true, err
		}
	}

	if fileType(&st) != unix.S_IFLNK && (changed || st.Mode&0o7777 != m.mode) {
		changed = true
		if err := unix.Chmod(path, m.mode); err != nil {
			return true, fmt.Errorf("set mode %04o: %w%s", m.mode, err, helperHint(err))
		}
	}

	if st.Mtim != m.mtime {
		changed = true
		if err := setModTime(fd, m.mtime); err != nil {
			return true, err
		}
	}
	if !changed {
		return false, nil
	}

	return true, m.confirm(fd)
}

// confirm checks the owner and mode, because chmod without CAP_FSETID drops setgid and succeeds.
func (m *metadata) confirm(fd int) error {
	st, err := statFile(fd)
	switch {
	case err != nil:
		return err
	case st.Uid != m.uid || st.Gid != m.gid:
		return fmt.Errorf("set owner %d:%d: the file system stored %d:%d", m.uid, m.gid, st.Uid, st.Gid)
	case fileType(&st) != unix.S_IFLNK && st.Mode&0o7777 != m.mode:
		return fmt.Errorf("set mode %04o: the file system stored %04o%s", m.mode, st.Mode&0o7777, helperHint(unix.EPERM))
	}
	return nil
}

func setModTime(fd int, mtime unix.Timespec) error {
	return os.NewSyscallError("set modification time", unix.UtimesNano(descriptorPath(fd), []unix.Timespec{{Nsec: unix.UTIME_OMIT}, mtime}))
}

func replaceXattrs(path string, present, wanted map[string]string) error {
	for name := range present {
		if _, keep := wanted[name]; keep {
			continue
		}
		if err := unix.Removexattr(path, name); err != nil && err != unix.ENODATA {
			return fmt.Errorf("remove extended attribute %q: %w%s", name, err, helperHint(err))
		}
	}
	for name, value := range wanted {
		if old, ok := present[name]; ok && old == value {
			continue
		}
		if err := unix.Setxattr(path, name, []byte(value), 0); err != nil {
			return fmt.Errorf("set extended attribute %q: %w%s", name, err, helperHint(err))
		}
	}
	return nil
}

func helperHint(err error) string {
	if err != unix.EPERM {
		return ""
	}
	return "; under systemd, check that orchd-volumes.socket is active"
}

package storage

import (
	"net"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"orch/agent/lib/disk"
	"orch/agent/storage/restic"
)

const zfsMagic = 0x2fc12fc1

// localFileSystems keep their data on a disk or in the memory of the machine that mounts them.
var localFileSystems = []uint32{
	unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC, zfsMagic,
	unix.MSDOS_SUPER_MAGIC, unix.EXFAT_SUPER_MAGIC, unix.OVERLAYFS_SUPER_MAGIC, unix.TMPFS_MAGIC,
}

// isOnThisMachine reports whether a repository is known to be on a local file system, or on a server at one of this
// machine's addresses. It looks up no host names.
func isOnThisMachine(l restic.Location) bool {
	if l.IsDirectory() {
		fs, err := disk.Stat(l.Address)
		return err == nil && slices.Contains(localFileSystems, fs.Type)
	}

	server, err := url.Parse(strings.TrimPrefix(l.Address, "s3:"))
	if err != nil {
		return false
	}

	ip := net.ParseIP(server.Hostname())
	if ip.IsLoopback() || server.Hostname() == "localhost" {
		return true
	}

	own, _ := net.InterfaceAddrs() // after an error, the place is not known
	return slices.ContainsFunc(own, func(addr net.Addr) bool {
		network, ok := addr.(*net.IPNet)
		return ok && network.IP.Equal(ip)
	})
}

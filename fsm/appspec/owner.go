package appspec

import (
	"fmt"
	"strconv"
	"strings"
)

// Owner is the numeric owner of a file or volume: UID:GID, UID or :GID.
type Owner string

// NoID stands for the part that an Owner leaves out.
const NoID = -1

// OwnerOf returns the Owner with these IDs, either of which may be NoID.
func OwnerOf(uid, gid int) Owner {
	text := ""
	if uid != NoID {
		text = strconv.Itoa(uid)
	}
	if gid != NoID {
		text += ":" + strconv.Itoa(gid)
	}
	return Owner(text)
}

// IDs returns NoID for a part that is missing or invalid.
func (o Owner) IDs() (uid, gid int) {
	user, group, _ := strings.Cut(string(o), ":")
	return ParseID(user), ParseID(group)
}

func (o Owner) isValid() bool { return OwnerOf(o.IDs()) == o }

// ParseID returns the number of a user or group, or NoID.
func ParseID(text string) int {
	id, err := strconv.ParseUint(text, 10, 31) // Docker accepts no higher ID
	if err != nil {
		return NoID
	}
	return int(id)
}

// DirectoryMode is an octal mode such as 2775, which may have the setgid and sticky bits.
type DirectoryMode string

// DirectoryModeOf returns the DirectoryMode with these bits of chmod.
func DirectoryModeOf(bits int64) DirectoryMode { return DirectoryMode(fmt.Sprintf("%04o", bits)) }

// Bits returns the mode as chmod takes it, or 0 if it is empty or invalid, or denies the owner anything.
func (m DirectoryMode) Bits() int64 {
	bits, err := strconv.ParseUint(strings.TrimPrefix(string(m), "0o"), 8, 11)
	if err != nil || bits&0o700 != 0o700 {
		return 0
	}
	return int64(bits)
}

// checkOwners validates the owners of files and volumes, and the modes of volumes.
func (s Spec) checkOwners(check func(ok bool, key string, value any, want string)) {
	const wantOwner = "numeric IDs such as 33:33, 33 or :33"
	for i, f := range s.Files {
		check(f.Owner.isValid(), fmt.Sprintf("files[%d].owner", i), strconv.Quote(string(f.Owner)), wantOwner)
	}

	for i, v := range s.Volumes {
		check(v.Owner.isValid(), fmt.Sprintf("volumes[%d].owner", i), strconv.Quote(string(v.Owner)), wantOwner)
		check(v.Mode == "" || v.Mode.Bits() != 0, fmt.Sprintf("volumes[%d].mode", i), strconv.Quote(string(v.Mode)),
			"an octal mode that lets the owner do everything, such as 0750 or 2775")
	}
}

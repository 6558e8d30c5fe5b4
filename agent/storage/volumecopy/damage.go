package volumecopy

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	// maxDamagedFiles limits Damage.Files.
	maxDamagedFiles = 1000
	// These limit the bytes of all names in Damage.String, and of each.
	maxDamageNames = 400
	maxDamageName  = 150
)

// Damage is what differs between a copy and its checksums.
type Damage struct {
	// Count is the number of files that are changed, missing or unreadable. Files has the first of them.
	Count int
	Files []string
	// List is true if the checksums themselves are damaged, so that no file could be checked.
	List bool
}

// Found reports whether anything is damaged.
func (d Damage) Found() bool { return d.Count > 0 || d.List }

func (d *Damage) add(path []byte) {
	d.Count++
	if len(d.Files) < maxDamagedFiles {
		d.Files = append(d.Files, string(path))
	}
}

// String names as many files as fit into a message.
func (d Damage) String() string {
	if d.List {
		return "its list of checksums, so no file could be checked"
	}

	var names []string
	room := maxDamageNames
	for _, file := range d.Files {
		name := strconv.Quote(file)
		if len(name) > maxDamageName {
			name = `"...` + strings.ToValidUTF8(name[len(name)-maxDamageName:], "")
		}
		room -= len(name) + len(", ")
		if room < 0 {
			break
		}
		names = append(names, name)
	}

	text := strings.Join(names, ", ")
	if more := d.Count - len(names); more > 0 {
		text += fmt.Sprintf(" and %d more in that node's log", more)
	}

	return text
}

// isDiskError reports whether the disk or the file system could not return what it had stored.
func isDiskError(err error) bool {
	for _, errno := range []error{unix.EIO, unix.EBADMSG, unix.EUCLEAN, unix.ENODATA, unix.EILSEQ} {
		if errors.Is(err, errno) {
			return true
		}
	}
	return false
}

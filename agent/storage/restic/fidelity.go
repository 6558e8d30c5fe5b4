package restic

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"unicode/utf8"

	"golang.org/x/sys/unix"
)

// minHoles is how much a restore must add to a sparse file to deserve a warning.
const minHoles = 1 << 20

// RestoreWarning describes the files under dir that this machine's restic stores without complaint,
// but does not restore as they are. It names the first of each kind, and is "" if there are none.
func RestoreWarning(ctx context.Context, dir string) string {
	v, err := Installed(ctx)
	if err != nil {
		return "cannot check which files restic restores as they are: " + err.Error()
	}

	var sparse, link, attribute string
	names := make([]byte, 64<<10) // the kernel's limit for the names of a file's attributes

	// What cannot be read fails the backup.
	_ = filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return nil
		}

		name := strings.TrimPrefix(path, dir+"/")
		if sparse == "" && !v.atLeast(15) && entry.Type().IsRegular() && hasLargeHoles(path) {
			sparse = fmt.Sprintf("sparse files such as %.30q at their full size; ", name)
		}

		if link == "" && !v.atLeast(16) && entry.Type() == fs.ModeSymlink {
			if target, _ := os.Readlink(path); !utf8.ValidString(target) {
				link = fmt.Sprintf("links such as %.30q with a changed target (not UTF-8); ", name)
			}
		}

		if n, err := unix.Llistxattr(path, names); attribute == "" && err == nil && !utf8.Valid(names[:n]) {
			attribute = fmt.Sprintf("an attribute of %.30q with a changed name (not UTF-8); ", name)
		}

		return ctx.Err()
	})

	advice := "rename it"
	if sparse+link != "" {
		advice = "install restic 0.16 or newer"
	} else if attribute == "" {
		return ""
	}

	return fmt.Sprintf("restic %s restores %s%s", v, sparse+link+attribute, advice)
}

func hasLargeHoles(path string) bool {
	var st unix.Stat_t
	if unix.Lstat(path, &st) != nil || st.Size-st.Blocks*512 < minHoles {
		return false
	}
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	hole, err := f.Seek(0, unix.SEEK_HOLE) // a compressed file has few blocks too
	return err == nil && hole < st.Size
}

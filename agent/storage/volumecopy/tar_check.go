package volumecopy

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"math"
	"path"
	"slices"
	"strings"
)

// exportCheck compares the files that an export reads with their checksums. If it is nil, nothing is compared.
type exportCheck struct {
	unread map[pathKey]fileSum
	// top is the path in the copy for which the first element of a name in the archive stands, if any.
	top    string
	damage Damage

	content    sparseCRC // of the current file
	unreadable bool
}

// Export is like exportPaths, or without paths like Copier.Export, and checks what it reads. The
// archive is complete despite any damage, with zeros for unreadable blocks. No round may run meanwhile.
func (c Checked) Export(ctx context.Context, w io.Writer, paths []string) (Damage, error) {
	list, err := c.openList()
	check := &exportCheck{}
	if err == nil {
		defer list.close()
		check.unread, err = list.index(math.MaxInt)
	}
	if errors.Is(err, errDamagedList) {
		check = &exportCheck{damage: Damage{List: true}}
	} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Damage{}, err
	}

	if err := c.writeArchive(ctx, w, paths, check); err != nil {
		return Damage{}, err
	}
	if len(check.unread) == 0 {
		return check.damage, nil
	}

	err = list.forEach(func(name []byte, _ fileSum) error {
		if _, unread := check.unread[keyOf(name)]; unread && isSelected(string(name), paths) {
			check.damage.add(name)
		}
		return nil
	})

	return check.damage, err
}

func (c Checked) writeArchive(ctx context.Context, w io.Writer, paths []string, check *exportCheck) error {
	if len(paths) > 0 {
		return exportPaths(ctx, w, c.Dir, paths, check)
	}
	root, err := openRoot(c.Dir)
	if err != nil {
		return err
	}
	defer root.Close()
	_, err = exportTar(ctx, w, root, check)
	return err
}

func isSelected(name string, paths []string) bool {
	return len(paths) == 0 || slices.ContainsFunc(paths, func(p string) bool {
		return p == "." || strings.HasPrefix(name+"/", p+"/")
	})
}

// take marks an entry of the archive as read, and returns its path in the copy and its checksum.
func (c *exportCheck) take(entry *entryPath) (name []byte, sum fileSum, listed bool) {
	name = entry.appendTo(nil)
	if c.top != "" {
		_, rest, _ := strings.Cut(string(name), "/")
		name = []byte(path.Join(c.top, rest))
	}
	key := keyOf(name)
	sum, listed = c.unread[key]
	delete(c.unread, key)
	return name, sum, listed
}

// read is readPadded for the current file.
func (c *exportCheck) read(fd int, data []byte, offset int64) error {
	err := readPadded(fd, data, offset)
	if c == nil {
		return err
	}
	if isDiskError(err) {
		clear(data)
		c.unreadable = true
		return nil
	}
	c.content.add(data, offset)
	return err
}

func (c *exportCheck) finishFile(entry *entryPath, size int64) {
	if c == nil {
		return
	}
	name, sum, listed := c.take(entry)
	differs := listed && !sum.accepts(c.content.sum(size))
	if differs || c.unreadable {
		c.damage.add(name)
	}
	c.content, c.unreadable = sparseCRC{}, false
}

// skipUnreadable records an entry that the disk cannot open or list, and returns any other error.
func (c *exportCheck) skipUnreadable(entry *entryPath, err error) error {
	if c == nil || !isDiskError(err) {
		return err
	}
	name, _, _ := c.take(entry)
	c.damage.add(name)
	return nil
}

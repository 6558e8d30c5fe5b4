package volumecopy

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path"

	"golang.org/x/sys/unix"
)

// Checked is a copy that was received with ReceiveOptions.Checksums, or by a release without them.
type Checked struct {
	Dir, StateDir string
}

// CheckOptions let a check run beside the rounds that write to the copy.
type CheckOptions struct {
	// Hold waits until the copy is complete, and keeps rounds from starting until release is called.
	Hold func() (release func(), err error)
	// Yield, if set, is called every few megabytes while the copy is not held, and may block.
	Yield func()
	// MinFree is how many bytes must stay free on the file system.
	MinFree int64
}

// checker is one run of Check.
type checker struct {
	Checked
	CheckOptions
	ctx context.Context
	// suspects has the entries that did not match. A round may have been the cause.
	suspects map[pathKey]fileSum
	// learned has the sums of the files that had none.
	learned map[pathKey]fileSum
}

// Check reads the files against their checksums, and stores the checksums of those that have none.
//
// It reads without holding the copy, and skips the files that rounds rewrite meanwhile. Any other
// file that differs is read again while the copy is held, and is damaged only if it still differs.
func (c Checked) Check(ctx context.Context, o CheckOptions) (damage Damage, err error) {
	k := &checker{c, o, ctx, map[pathKey]fileSum{}, map[pathKey]fileSum{}}
	err = k.scan()
	if err == nil && len(k.suspects)+len(k.learned) > 0 {
		damage, err = k.conclude()
	}
	if errors.Is(err, errDamagedList) {
		return Damage{List: true}, nil
	}
	return damage, err
}

// openCopy is a copy's directories and its list.
type openCopy struct {
	root, state *os.File
	list        *checksumList
}

func (c *openCopy) close() {
	c.root.Close()
	c.state.Close()
	if c.list != nil {
		c.list.close()
	}
}

// hold opens the copy while no round and no other check can change it.
func (k *checker) hold(c *openCopy) (release func(), err error) {
	allowRounds, err := k.Hold()
	if err != nil {
		return nil, err
	}
	release = func() {
		_ = unix.Flock(int(c.state.Fd()), unix.LOCK_UN) // closing the directory releases the lock too
		allowRounds()
	}
	if err := k.open(c); err != nil {
		release()
		return nil, err
	}
	return release, nil
}

func (k *checker) open(c *openCopy) (err error) {
	if c.root, err = openRoot(k.Dir); err != nil {
		return err
	}
	if c.state, err = createRoot(k.StateDir); err != nil {
		return err
	}

	state := int(c.state.Fd())
	if err := lockDirectory(k.ctx, state); err != nil {
		return err
	}
	if c.list, err = openList(state); !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	err = writeList(state, k.MinFree, func(w *listWriter) error { return k.listFiles(w, int(c.root.Fd()), nil) })
	if err == nil {
		c.list, err = openList(state)
	}

	return err
}

func writeList(stateDir int, minFree int64, fill func(*listWriter) error) error {
	w, err := createList(stateDir, &spaceGuard{dir: stateDir, minFree: minFree})
	if err != nil {
		return err
	}
	defer w.close()
	if err := fill(w); err != nil {
		return err
	}
	return w.commit()
}

// listFiles lists the files below dir without their checksums.
func (k *checker) listFiles(w *listWriter, dir int, path *entryPath) error {
	return forEachName(k.ctx, dir, func(name string) error {
		child := path.child(name)
		st, err := statAt(dir, name)
		switch {
		case err != nil:
			return child.wrap(err)
		case fileType(&st) == unix.S_IFREG:
			return w.add(child.appendTo(nil), fileSum{size: st.Size})
		case fileType(&st) != unix.S_IFDIR:
			return nil
		}

		fd, err := openDirectory(dir, name)
		if err != nil {
			return child.wrap(err)
		}
		defer unix.Close(fd)

		return k.listFiles(w, fd, child)
	})
}

func (k *checker) scan() error {
	var c openCopy
	defer c.close()

	release, err := k.hold(&c)
	if err != nil {
		return err
	}

	release()
	reader, err := newDiskReader(k.ctx, c.root, k.Yield)
	if err != nil {
		return err
	}
	defer reader.close()

	restorePriority := lowerIOPriority()
	defer restorePriority()

	return c.list.forEach(func(path []byte, listed fileSum) error {
		read, whole, err := reader.compare(path, listed)
		if !whole {
			k.suspects[keyOf(path)] = listed
		} else if listed.state == sumUnknown {
			k.learned[keyOf(path)] = read
		}
		return err
	})
}

// conclude compares what scan has found with the list as it is now.
func (k *checker) conclude() (damage Damage, err error) {
	var c openCopy
	defer c.close()

	release, err := k.hold(&c)
	if err != nil {
		return damage, err
	}
	defer release()

	reader, err := newDiskReader(k.ctx, c.root, nil)
	if err != nil {
		return damage, err
	}
	defer reader.close()

	err = c.list.forEach(func(path []byte, listed fileSum) error {
		if before, suspected := k.suspects[keyOf(path)]; !suspected || before != listed {
			return nil
		}
		_, whole, err := reader.compare(path, listed)
		if err == nil && !whole {
			damage.add(path)
		}
		return err
	})
	if err != nil || len(k.learned) == 0 {
		return damage, err
	}

	return damage, writeList(int(c.state.Fd()), k.MinFree, func(w *listWriter) error {
		return c.list.forEach(func(path []byte, listed fileSum) error {
			// A round that had rewritten the file would have given it a sum.
			if read, ok := k.learned[keyOf(path)]; ok && listed.state == sumUnknown {
				listed = read
			}
			return w.add(path, listed)
		})
	})
}

// PrepareRepair makes the next round repair the copy. It deletes the state, so that every block is
// compared, and the damaged files, which a round may be unable to read or may find whole in the page
// cache. Nothing else may use the copy. progress is called every few megabytes.
func (c Checked) PrepareRepair(ctx context.Context, progress func()) error {
	err := c.removeDamagedFiles(ctx, progress)
	hasNoList := errors.Is(err, fs.ErrNotExist) || errors.Is(err, errDamagedList)
	if err != nil && !hasNoList {
		return err
	}
	return os.RemoveAll(c.StateDir)
}

func (c Checked) openList() (*checksumList, error) {
	state, err := openRoot(c.StateDir)
	if err != nil {
		return nil, err
	}
	defer state.Close()
	return openList(int(state.Fd()))
}

func (c Checked) removeDamagedFiles(ctx context.Context, progress func()) error {
	list, err := c.openList()
	if err != nil {
		return err
	}
	defer list.close()

	root, err := openRoot(c.Dir)
	if err != nil {
		return err
	}
	defer root.Close()

	reader, err := newDiskReader(ctx, root, progress)
	if err != nil {
		return err
	}
	defer reader.close()

	return list.forEach(func(name []byte, listed fileSum) error {
		if _, whole, err := reader.compare(name, listed); whole || err != nil {
			return err
		}
		removeDamagedFile(reader.root, string(name))
		return nil
	})
}

// removeDamagedFile ignores errors: the next round compares a file that remains, or says why it cannot.
func removeDamagedFile(root int, name string) {
	if parent, err := openParent(root, name); err == nil {
		_ = unix.Unlinkat(parent, path.Base(name), 0)
		unix.Close(parent)
	}
}

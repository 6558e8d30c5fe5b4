package volumecopy

import (
	"errors"
	"io"
	"os"
	"path/filepath"
)

// StoreStream writes r to a new file and syncs it and its directory, which it creates if need be.
// minFree bytes stay free. progress is called with the size so far.
func StoreStream(r io.Reader, path string, minFree int64, progress func(bytes int64)) (size int64, err error) {
	dir, err := createRoot(filepath.Dir(path))
	if err != nil {
		return 0, err
	}
	defer dir.Close()

	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return 0, err
	}
	defer file.Close()

	space := spaceGuard{dir: int(dir.Fd()), minFree: minFree}
	for buf := make([]byte, maxQueuedBytes); ; {
		n, readErr := r.Read(buf)
		if err := space.reserve(int64(n), 0); err != nil {
			return size, err
		}
		if _, err := file.Write(buf[:n]); err != nil {
			return size, markNoSpace(err)
		}

		size += int64(n)
		progress(size)
		if readErr == io.EOF {
			return size, markNoSpace(errors.Join(file.Sync(), dir.Sync()))
		}
		if readErr != nil {
			return size, readErr
		}
	}
}

// StoreStream is like the function of that name, for the only file of a copy.
func (c Checked) StoreStream(r io.Reader, name string, minFree int64, progress func(bytes int64)) (int64, error) {
	var crc sparseCRC
	size, err := StoreStream(io.TeeReader(r, &crc), filepath.Join(c.Dir, name), minFree, progress)
	if err != nil {
		return size, err
	}
	state, err := createRoot(c.StateDir)
	if err != nil {
		return size, err
	}
	defer state.Close()
	err = writeList(int(state.Fd()), minFree, func(w *listWriter) error { return w.add([]byte(name), crc.sum(size)) })
	return size, markNoSpace(err)
}

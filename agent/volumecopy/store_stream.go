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

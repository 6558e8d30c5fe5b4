package archive

import (
	"errors"
	"os"
	"time"
)

// Append adds stamped lines to a file, which it creates if necessary. Only one process may ever append
// to a file, because nothing can be read after a write that was interrupted.
func (a *Archive) Append(f File, lines []byte) {
	a.mu.Lock()
	a.registerLocked(f.Service)
	a.mu.Unlock()
	if a.cfg.Keep == 0 || a.writeFile(f, lines, appendToFile) != nil {
		a.recordMissing(f.Service, time.Now())
	}
}

// appendToFile takes back a write that has failed halfway. A gzip file may consist of several.
func appendToFile(path string, content []byte) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	before, err := file.Stat()
	if err != nil {
		return errors.Join(err, file.Close())
	}
	if _, err = file.Write(content); err != nil && before.Size() == 0 {
		err = errors.Join(err, os.Remove(path))
	} else if err != nil {
		err = errors.Join(err, file.Truncate(before.Size()))
	}
	return errors.Join(err, file.Close())
}

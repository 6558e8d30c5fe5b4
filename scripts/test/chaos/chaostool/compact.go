package main

import (
	"errors"
	"os"
	"time"

	"go.etcd.io/bbolt"
)

// compactRaftDB replaces a raft.db with a copy that has no free pages. After log truncation the
// file has enough free pages to keep working for minutes on a full disk.
func compactRaftDB(path string) error {
	from, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, Timeout: 10 * time.Second})
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := bbolt.Open(path+".compact", 0o600, nil)
	if err != nil {
		return err
	}
	if err := errors.Join(bbolt.Compact(to, from, 0), to.Close()); err != nil {
		return err
	}
	return os.Rename(path+".compact", path)
}

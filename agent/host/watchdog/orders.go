// Package watchdog enforces two deadlines that must hold even if orchd dies or hangs: it resumes
// containers that were paused for a copy, and stops the containers of a volume whose lease has
// expired.
//
// orchd writes the deadlines to a file through a Client. A separate process, Serve, reads that file
// and acts through the container engine. It runs only while there is something to watch. The two
// may be of different releases, so the files and messages may gain fields but never change.
package watchdog

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// The contents of the watchdog's directory.
const (
	ordersFile   = "orders.json"
	watchdogLock = "watchdog.lock" // locked while a watchdog runs
	daemonLock   = "orchd.lock"    // locked while an orchd has orders
	stoppedDir   = "stopped"       // a file for each stopped container, named by its ID, with the reason
)

// Instant is the time since the machine started. It includes time spent suspended, and does not
// follow changes of the wall clock.
type Instant time.Duration

// Now returns the current Instant.
func Now() Instant {
	var ts unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts) // it cannot fail since Linux 2.6.39
	return Instant(ts.Nano())
}

// Add returns i+d.
func (i Instant) Add(d time.Duration) Instant { return i + Instant(d) }

// Users selects the containers that have all the labels and mount one of the directories.
type Users struct {
	Labels map[string]string `json:"labels"`
	Dirs   []string          `json:"dirs"`
}

// Lease lets the users of a volume run until it expires.
type Lease struct {
	Users
	Expires Instant `json:"expires"`
	// Grace is the time from the expiry, when they get their stop signal, until they are killed.
	Grace time.Duration `json:"grace"`
	// Reason explains such a stop to users.
	Reason string `json:"reason"`
}

// freeze orders that some of the users are resumed at a deadline.
type freeze struct {
	Users
	IDs      []string `json:"ids"`
	Deadline Instant  `json:"deadline"`
}

// orders is the content of ordersFile.
type orders struct {
	Boot    string            `json:"boot"` // instants mean nothing after a reboot
	Freezes map[string]freeze `json:"freezes,omitempty"`
	Leases  map[string]Lease  `json:"leases,omitempty"` // by volume key
}

func (o orders) isEmpty() bool { return len(o.Freezes)+len(o.Leases) == 0 }

func bootID() (string, error) {
	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(id)), err
}

// readOrders returns the orders of this boot. Without a file, the error is fs.ErrNotExist.
func readOrders(dir string) (o orders, err error) {
	data, err := os.ReadFile(filepath.Join(dir, ordersFile))
	if err != nil {
		return orders{}, err
	}
	if err := json.Unmarshal(data, &o); err != nil {
		return orders{}, fmt.Errorf("%s: %w", filepath.Join(dir, ordersFile), err)
	}
	if boot, err := bootID(); err != nil || boot != o.Boot {
		return orders{}, err
	}
	return o, nil
}

// writeOrders replaces the file atomically. It does not sync, because no order outlives a reboot
// and a renewal should not wait for a disk.
func writeOrders(dir string, o orders) (err error) {
	if o.Boot, err = bootID(); err != nil {
		return err
	}
	data, err := json.Marshal(o)
	if err != nil {
		return err
	}
	path := filepath.Join(dir, ordersFile)
	if err := os.WriteFile(path+".new", data, 0o600); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// checkPrivate rejects a directory in which another user could write orders.
func checkPrivate(dir string) error {
	var st unix.Stat_t
	if err := unix.Lstat(dir, &st); err != nil {
		return &fs.PathError{Op: "lstat", Path: dir, Err: err}
	}
	if st.Mode&unix.S_IFMT != unix.S_IFDIR || int(st.Uid) != os.Geteuid() || st.Mode&0o077 != 0 {
		return fmt.Errorf("%s must be a directory of user %d with mode 0700: remove it", dir, os.Geteuid())
	}
	return nil
}

var errLocked = errors.New("locked by another process")

// lock locks a file until the result is closed or the process ends. Unlike flock, such a lock can
// be tested without taking it.
func lock(dir, name string, kind int16) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(dir, name), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	if err := unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: kind}); err != nil {
		f.Close()
		if errors.Is(err, unix.EAGAIN) {
			err = errLocked
		}
		return nil, fmt.Errorf("lock %s: %w", f.Name(), err)
	}
	return f, nil
}

func isLocked(dir, name string) bool {
	f, err := os.Open(filepath.Join(dir, name))
	if err != nil {
		return false
	}
	defer f.Close()
	l := unix.Flock_t{Type: unix.F_WRLCK}
	return unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &l) == nil && l.Type != unix.F_UNLCK
}

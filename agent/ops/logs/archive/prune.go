package archive

import (
	"cmp"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"orch/agent/lib/disk"
)

// maxDiskReserve limits the space that kept logs leave free, which is a tenth of the disk.
const maxDiskReserve = 2 << 30

func diskSpace(dir string) (free, total int64) {
	fs, err := disk.Stat(dir)
	if err != nil {
		return 1 << 60, 0 // the write reports what is wrong
	}
	if disk.CheckInodes(dir) != nil {
		return 0, fs.Total // containers need the last inodes to start
	}
	return fs.Available, fs.Total
}

// sizeOnDisk rounds up to whole blocks, so that the size limit also limits the number of files.
func sizeOnDisk(size int64) int64 { return (size + 4095) &^ 4095 }

// sizeLimit returns how much the files may take, given how much they take now.
func (a *Archive) sizeLimit(used int64) int64 {
	free, total := a.cfg.diskSpace(a.cfg.Dir)
	return min(a.cfg.MaxSize, max(a.cfg.MinSize, used+free-min(total/10, maxDiskReserve)))
}

// share is what the services of one name take. One that is removed and added again gets no second share.
type share struct {
	files []sizedFile // oldest first
	size  int64
}

type sizedFile struct {
	File
	size int64
}

func (a *Archive) prune() {
	a.diskMu.Lock()
	defer a.diskMu.Unlock()
	a.pruneLocked(0)
}

// pruneLocked deletes the files that have expired, and makes room for a new one.
func (a *Archive) pruneLocked(incoming int64) {
	expendable, others := map[string]*share{}, map[string]*share{} // by the name of the service
	services := a.knownServices()
	slices.SortFunc(services, func(a, b Service) int { return cmp.Compare(a.Added, b.Added) })

	a.used = 0
	for _, sv := range services {
		for _, f := range a.deleteExpired(sv) {
			shares := others
			if a.cfg.Expendable != nil && a.cfg.Expendable(f.File) {
				shares = expendable
			}
			if shares[sv.Name] == nil {
				shares[sv.Name] = &share{}
			}

			s := shares[sv.Name]
			s.files = append(s.files, f)
			s.size += f.size
			a.used += f.size
		}
	}

	if limit := a.sizeLimit(a.used); a.used+incoming > limit {
		target := limit - limit/20 - incoming // a little more, so that not every write needs a pass
		a.shrinkTo(target, expendable)
		a.shrinkTo(target, others)
	}
}

// shrinkTo deletes files until all take at most target bytes, or the shares are empty. It takes from the service
// that has the most, so that a noisy one only shortens its own history.
func (a *Archive) shrinkTo(target int64, shares map[string]*share) {
	names := slices.Sorted(maps.Keys(shares))
	for a.used > target && len(names) > 0 {
		largest := slices.MaxFunc(names, func(a, b string) int { return cmp.Compare(shares[a].size, shares[b].size) })
		s := shares[largest]
		if s.size == 0 {
			return
		}

		oldest := s.files[0]
		a.deleteFile(oldest.File)
		s.files = s.files[1:]
		s.size -= oldest.size
		a.used -= oldest.size
	}
}

// deleteExpired returns the files that are left.
func (a *Archive) deleteExpired(sv Service) (left []sizedFile) {
	interrupted, _ := filepath.Glob(filepath.Join(a.cfg.Dir, sv.dir(), ".*.tmp"))
	for _, path := range interrupted {
		os.Remove(path) // the next pass tries again
	}

	files, err := a.Files(sv) // a search reports the error
	for _, f := range files {
		switch info, err := os.Stat(a.path(f)); {
		case err != nil:
		case time.Since(info.ModTime()) >= a.cfg.Keep:
			a.deleteFile(f)
		default:
			left = append(left, sizedFile{f, sizeOnDisk(info.Size())})
		}
	}

	// For a while, a search for a removed service is still told that its logs have expired.
	if _, exists, _ := a.cfg.Owner(sv); !exists && len(files) == 0 && err == nil && time.Since(sv.MissingUntil) > 2*a.cfg.Keep {
		a.dropService(sv)
	}

	return left
}

func (a *Archive) deleteFile(f File) {
	if err := os.Remove(a.path(f)); err != nil {
		a.cfg.Logger.Warn("failed to delete a kept log", "reason", err)
	}
	a.recordMissing(f.Service, f.Last)
}

// updateRecords deletes the logs of removed projects, follows services that another project has adopted,
// and writes the records that have changed.
func (a *Archive) updateRecords() {
	a.diskMu.Lock()
	defer a.diskMu.Unlock()
	for _, sv := range a.knownServices() {
		current, _, drop := a.cfg.Owner(sv)
		if drop {
			a.cfg.Dropped(sv.Name)
			a.dropService(sv)
			continue
		}
		a.changeService(sv, func(sv *Service) { sv.Project, sv.ProjectCreated = current.Project, current.ProjectCreated })
		_ = a.saveService(sv.dir()) // the next pass tries again, and writeFile reports a disk that does not work
	}
}

// dropService deletes a directory, unless a log is about to be added. The caller holds diskMu.
func (a *Archive) dropService(sv Service) {
	a.mu.Lock()
	for c := range a.pending {
		if c.Service.dir() == sv.dir() {
			a.mu.Unlock()
			return
		}
	}
	delete(a.services, sv.dir())
	a.mu.Unlock()
	delete(a.saved, sv.dir())
	if err := os.RemoveAll(filepath.Join(a.cfg.Dir, sv.dir())); err != nil {
		a.cfg.Logger.Warn("failed to delete the kept logs of a service", "service", sv.Name, "reason", err)
	}
}

func (a *Archive) recordMissing(sv Service, until time.Time) {
	defer a.edits.Add(1)
	a.changeService(sv, func(sv *Service) {
		if until.After(sv.MissingUntil) {
			sv.MissingUntil = until.UTC()
		}
	})
}

// changeService does not wait for the disk. updateRecords writes the change.
func (a *Archive) changeService(sv Service, change func(*Service)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if record, known := a.services[sv.dir()]; known {
		change(&record)
		a.services[sv.dir()] = record
	}
}

package main

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"orch/agent/api"
	"orch/scripts/test/machines"
	"orch/scripts/test/operator/report"
)

const volumeDir = "/var/lib/orchd/volumes"

// readAttempts allows for a busy host, on which exec may not reach the other node in time.
const readAttempts = 3

// errCopyUnreadable is excused only by one of readObstacles at that time.
var errCopyUnreadable = errors.New("the opened backup cannot be read")

var readObstacles = slices.Concat(outages, []string{"slow-engine", "full-disk", "drain", "leave", "reboot"})

// openBackup stores a backup and opens it, or with node 2 the newest one. repair removes the copy.
func (a action) openBackup() {
	backup := a.next().backup()
	if !backup.isProven() {
		return
	}
	lastRow := a.rowNumbers.Load()
	from := ""
	if a.node != 2 {
		from = " --from " + backup.find(storedBackup)
	}
	c := a.after(backup).onProject("backup-open", "backup open"+from)
	if from == "" {
		lastRow = a.rowNumbers.Load()
	}
	if c.code != 0 {
		return
	}
	file, err := a.readOpenedRows(c)
	if err != nil {
		c.disproveOpened(err)
		return
	}
	a.claim(c, []string{"restore", "rollback-data"}, func() error {
		return checkOpenedRows(file, a.rowsBefore(backup.start), lastRow)
	})
}

func (a action) readOpenedRows(c *command) (file string, err error) {
	for range readAttempts {
		file, err = c.via.Exec(a.ctx, "orchctl exec -p "+c.find(`is open as project (\S+)`)+" db -- /app rows")
		if err == nil || isEmptyVolume(err) {
			break
		}
	}
	return file, err
}

func isEmptyVolume(err error) bool { return strings.Contains(err.Error(), report.NoRowsFile) }

// disproveOpened records why an opened backup could not be read. Nothing excuses an empty volume.
func (c *command) disproveOpened(err error) {
	if isEmptyVolume(err) {
		c.verify(nil, func() error { return err })
		return
	}
	c.verify(readObstacles, func() error { return errors.Join(errCopyUnreadable, err) })
}

// rowsBefore returns the rows that the database had at a time. If it may have been restored earlier in this round,
// it returns only those of the process that ran then.
func (a action) rowsBefore(t time.Time) []row {
	a.mu.Lock()
	defer a.mu.Unlock()
	restored := slices.ContainsFunc(a.commands, func(c *command) bool {
		restores := c.op == "restore" && c.object == a.project+"-db"
		rollsBack := c.op == "rollback-data" && c.object == a.project
		return (restores || rollsBack) && c.start.Before(t)
	})
	return slices.DeleteFunc(slices.Clone(a.rows[a.project]), func(r row) bool {
		mayBeReplaced := restored && a.processes[r.writer.ID].seen.Before(t)
		return r.synced.After(t) || mayBeReplaced || r.mayBeDropped(a.rewinds[a.project])
	})
}

// checkOpenedRows checks that a file has the wanted rows, and none that was sent after lastRow.
func checkOpenedRows(file string, wanted []row, lastRow int64) error {
	if _, lost := findLostRows(wanted, file, nil); len(lost) > 0 {
		return fmt.Errorf("the copy lacks %d of %d rows, such as %d", len(lost), len(wanted), lost[0].number)
	}
	for text := range strings.SplitSeq(file, "<") {
		if number, _ := strconv.ParseInt(strings.TrimSuffix(text, ">"), 10, 64); number > lastRow {
			return fmt.Errorf("the copy has row %d, which is newer than its backup", number)
		}
	}
	return nil
}

// damageFiles overwrites the start of files with a text. Like a failing disk, it keeps their size and time.
const damageFiles = `set -e
for file in %s; do
	modified=$(stat -c %%y "$file")
	printf %s | dd of="$file" conv=notrunc,nocreat status=none
	touch -cd "$modified" "$file"
done`

// verifyVolume runs volume verify. With node 1 or 2 it first damages the standby copy, which must then not pass.
func (a action) verifyVolume() {
	a = a.on("db")
	a.next().backup() // a new volume has nothing to verify
	before, err := a.verification()
	standby := a.standbyMachine()
	if err != nil || standby == nil {
		return
	}
	damage := "damage-" + a.newVersion() + "-"
	files := fmt.Sprintf("$(find %s/.standby/*/*/%s-data/[01] -name %s)", volumeDir, a.project, report.SpareFile)
	if a.node > 0 {
		_, err := standby.Exec(a.ctx, fmt.Sprintf(damageFiles, files, damage))
		a.record("damaged the standby copy of %s on %s; error: %v", a.project, standby.Instance, err)
	}
	c := a.onService("verify", "volume verify data"+wait)
	if found := c.find(`is damaged: (.*)`); found != "" {
		c.verify(nil, func() error {
			if !strings.Contains(found, report.SpareFile) || strings.Contains(found, "rows") {
				return errors.New("it found damage that the operator has not made: " + found)
			}
			a.count("damaged standby copies that were found", 1)
			return nil
		})
		return
	}
	a.claim(c, slices.Concat(relocations, []string{"remove", "snapshot-restore"}), func() error {
		after, err := a.verification()
		if err != nil || strings.Contains(c.output, "warning") || a.standbyMachine() != standby {
			return errors.Join(errUnreadable, err)
		}
		if after.Ended <= before.Index {
			return fmt.Errorf("no verification has run since index %d: %+v", before.Index, after)
		}
		if left, err := standby.Exec(a.ctx, "grep -l "+damage+" /dev/null "+files); err == nil {
			return fmt.Errorf("%s has the damaged files %s", standby.Instance, left)
		}
		return nil
	})
}

func (a action) verification() (api.VerificationInfo, error) {
	var list [1]api.VerificationInfo
	err := a.get(a.machine(a.via), "volumes/"+a.project+"-data/verify", &list)
	return list[0], err
}

// standbyMachine returns nil if the volume has no standby copy, or the node does not respond.
func (a action) standbyMachine() *machines.Machine {
	v, _ := a.volume(a.machine(a.via), a.project)
	for _, m := range a.Machines {
		if v.Protection.Copy != nil && v.Protection.Copy.Node == m.Instance {
			return m
		}
	}
	return nil
}

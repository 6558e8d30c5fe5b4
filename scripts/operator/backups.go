package main

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"orch/agent/api"
	"orch/scripts/machines"
	"orch/scripts/operator/report"
)

const volumeDir = "/var/lib/orchd/volumes"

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
	a.claim(c, []string{"restore", "rollback-data"}, func() error {
		file, err := c.via.Exec(a.ctx, "orchctl exec -p "+c.find(`is open as project (\S+)`)+" db -- /app rows")
		if err != nil {
			return errors.Join(errUnreadable, err)
		}
		return checkOpenedRows(file, a.rowsBefore(backup.start), lastRow)
	})
}

// rowsBefore returns the rows that the database had at a time. If a restore may have dropped some in this round,
// it returns only those of the process that ran then.
func (a action) rowsBefore(t time.Time) []row {
	a.mu.Lock()
	defer a.mu.Unlock()
	restored := len(a.rewinds[a.project]) > 0 || slices.ContainsFunc(a.commands, func(c *command) bool {
		return c.op == "restore" || c.op == "rollback-data"
	})
	return slices.DeleteFunc(slices.Clone(a.rows[a.project]), func(r row) bool {
		return r.synced.After(t) || (restored && a.processes[r.writer.ID].seen.Before(t))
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

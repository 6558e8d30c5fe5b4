package compose

import (
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"orch/fsm/appspec"
	"orch/fsm/lazyregexp"
)

// This file keeps a database out of a mount that keeps no writes. Earlier releases knew a database only by its name,
// so a service may already run with one that has another name. That service gets a warning instead of the error.

// recreateAdvice follows the advice to move a mounted file. Compose's container could not start again without it.
const recreateAdvice = "if Compose runs the service, stop it first, and run 'docker compose up -d' afterwards"

var (
	sqliteNameRE = lazyregexp.New(`(?i)\.(db3?|s3db)$`)
	embeddedDBRE = lazyregexp.New(`(?i)\.(sqlite\d?|duckdb|bolt|mv\.db)$`)
)

const sqliteMagic = "SQLite format 3\x00"

// isSQLite goes by the header. It leaves out the results of Python's coverage tool, which many checkouts have.
func isSQLite(file string) bool {
	isCoverage := strings.HasPrefix(filepath.Base(file), ".coverage")
	return !isCoverage && string(readStart(file, int64(len(sqliteMagic)))) == sqliteMagic
}

// runsWithWritableCopy reports whether a service already has a copy at target that it can write to.
func (cr *converter) runsWithWritableCopy(service, target string) bool {
	spec, _ := cr.runningSpec(service)
	return slices.ContainsFunc(spec.Bundles, func(b appspec.Bundle) bool { return b.Target == target && b.Writable })
}

// refusesDataFile reports whether a single file must not become a writable copy.
func (cr *converter) refusesDataFile(service, file, target string) bool {
	return isStateFile(file) || (isSQLite(file) && !cr.runsWithWritableCopy(service, target))
}

// alreadyLosesWrites reports whether a service runs with this mount as a copy, or without it.
func (cr *converter) alreadyLosesWrites(u *bindUse) bool {
	_, running := cr.runningSpec(u.service.Name)
	return (running && u.inImage) || cr.runsWithWritableCopy(u.service.Name, u.target)
}

// refuseDatabase reports an error if a container could write to a database through a mount that
// keeps nothing.
func (cr *converter) refuseDatabase(dir *plannedDir, u *bindUse) {
	if u.readOnly || dir.chosen != "" {
		return
	}

	cr.walkMount(dir, u, func(name string, e fs.DirEntry) error {
		namedAsDatabase := embeddedDBRE.MatchString(name)
		if e.IsDir() || (!namedAsDatabase && !isSQLite(filepath.Join(dir.path, name))) {
			return nil
		}

		if !namedAsDatabase && !sqliteNameRE.MatchString(name) && cr.alreadyLosesWrites(u) {
			cr.warnOfDatabase(u.service.Name, dir.name+"/"+name, path.Join(u.target, name))
			return nil
		}

		keep := "move it to a directory of its own and mount that (" + recreateAdvice + ")"
		if sub := path.Dir(name); sub != "." {
			keep = fmt.Sprintf("also mount '%s/%s:%s'", dir.name, sub, path.Join(u.target, sub))
		}
		cr.refuseMount(fmt.Sprintf("%s/%s is a database, and what is written to it would be lost at the next update. "+
			"To keep it, %s, or set 'x-orch: {as: volume}' in the long form of this mount, "+
			"after which code changes are not sent. If it is not written, append ':ro'; "+
			"to accept the loss, set 'x-orch: {as: copy}'", dir.name, name, keep), u.at...)
		return fs.SkipAll
	})
}

// refuseMount reports a mount that would lose data. The rest of the file can still be converted.
func (cr *converter) refuseMount(text string, at ...string) {
	if !cr.input.ListRefusals {
		cr.addError(text, at...)
		return
	}

	cr.binds.Refusals = append(cr.binds.Refusals, fmt.Errorf("%s: %s", cr.place(at...), text))
}

// warnOfDatabase records that the only current version of a database is in a running container.
func (cr *converter) warnOfDatabase(service, source, target string) {
	const text = "this is a SQLite database, and its writes are lost when the container is replaced; " +
		"to keep them, first copy it out with 'orchctl cp', with any -wal file and while nothing writes; " +
		"then put it into a directory, and mount that"
	cr.addLostWrite(service, LostWrite{Source: source, Target: target, Text: text})
}

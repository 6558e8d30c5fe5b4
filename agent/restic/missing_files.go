package restic

import (
	"errors"
	"regexp"
	"slices"
)

// errMissingFile means that restic could not load a file that it had listed or found in the index.
var errMissingFile = errors.New("a file of the repository is missing, or was pruned meanwhile")

// readAttempts allows for a prune that deletes first its old index, and then its old packs.
const readAttempts = 3

// failedLoad leaves out locks, because restic goes on without one that has been released.
const failedLoad = `Load\(<(data|index|snapshot)/.*`

var (
	missingFile = regexp.MustCompile(failedLoad + `(` + deletedFile.String() + `)`)
	// Before 0.17, restic waits about 100 s for such a file, and then fails.
	retryOfMissingFile = regexp.MustCompile(failedLoad + `returned error, retrying.*(` + deletedFile.String() + `)`)
)

// repeatable reports whether the command ends with errMissingFile, for repeatIfFileMissing. A dump cannot
// be repeated, because its output is passed on.
func (in invocation) repeatable() bool {
	return slices.Contains([]string{"ls", "restore", "snapshots"}, in.args[0])
}

// repeatIfFileMissing runs read again if a file was missing. Reading does not wait for a prune, which
// may delete any file meanwhile, but only after it has stored elsewhere what the backups need of it.
func repeatIfFileMissing(read func() error) error {
	for attempt := 1; ; attempt++ {
		if err := read(); !errors.Is(err, errMissingFile) || attempt == readAttempts {
			return err
		}
	}
}

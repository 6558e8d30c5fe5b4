package restic

import (
	"errors"
	"hash/crc32"
	"io"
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
// simply be repeated, because its output is passed on.
func (in invocation) repeatable() bool {
	return in.resumes || slices.Contains([]string{"ls", "restore", "snapshots"}, in.args[0])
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

// resumeIfFileMissing is repeatIfFileMissing for output that is passed on. Each attempt writes from the start,
// and w gets only what it does not have yet.
func resumeIfFileMissing(w io.Writer, write func(io.Writer) error) error {
	out := &resumingWriter{to: w}
	for attempt := 1; ; attempt++ {
		out.skip, out.skippedSum = out.sent, 0
		err := write(out)
		mayBePruned := errors.Is(err, errMissingFile) || errors.Is(err, errShortDump)
		if !mayBePruned || attempt == readAttempts {
			return err
		}
	}
}

var errOutputDiffers = errors.New("the repository changed during the read: try again")

// resumingWriter discards the next skip bytes, which must be those that it has sent.
type resumingWriter struct {
	to                  io.Writer
	sent, skip          int64
	sentSum, skippedSum uint32
}

func (w *resumingWriter) Write(p []byte) (int, error) {
	skipped := int(min(w.skip, int64(len(p))))
	w.skip -= int64(skipped)
	w.skippedSum = crc32.Update(w.skippedSum, crc32.IEEETable, p[:skipped])
	if skipped > 0 && w.skip == 0 && w.skippedSum != w.sentSum {
		return 0, errOutputDiffers
	}
	rest := p[skipped:]
	if len(rest) == 0 {
		return skipped, nil
	}
	n, err := w.to.Write(rest)
	w.sent += int64(n)
	w.sentSum = crc32.Update(w.sentSum, crc32.IEEETable, rest[:n])
	return skipped + n, err
}

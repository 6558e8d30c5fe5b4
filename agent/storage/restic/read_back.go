package restic

import (
	"archive/tar"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"
)

// ErrDamaged means that two reads of a snapshot, which still exists, have failed on the same stored data.
var ErrDamaged = errors.New("damaged")

var errShortDump = errors.New("restic dump ended before the last file")

// readStallTimeout ends a read that gets nothing, because all others wait for it.
const readStallTimeout = time.Hour

var errReadStalled = errors.New("the repository has sent nothing for an hour")

// restic has no exit code for damage, so only its text tells that from an unreachable repository.
var (
	wrongContent = damage.String() + `|returned invalid hash|wrong data returned|not found in repository`
	// A connection that is closed before the response gives `Get "URL": EOF`, which does not match.
	shortFile = `file is too short|range is not satisfiable|[^"]: (unexpected )?EOF$`

	damageLine = regexp.MustCompile(
		wrongContent + `|` + failedLoad + `(` + deletedFile.String() + `|input/output error|` + shortFile + `)`)
	damageInError = regexp.MustCompile(wrongContent + `|` + shortFile + `|input/output error|Unknown blob|ls: panic|` +
		errMissingFile.Error() + `|` + missingFile.String() + `|restic dump: .*(` + deletedFile.String() + `)`)
	objectID = regexp.MustCompile(`\b[0-9a-f]{8}`)
)

// SuggestsDamage reports whether an error of Restore or ExportPaths may be caused by damage, which
// ReadBack can confirm.
func SuggestsDamage(err error) bool { return err != nil && damageInError.MatchString(err.Error()) }

// ReadBack reads all of a snapshot from the repository itself, and discards it. It takes no lock, and
// needs no disk space. The error is ErrDamaged, ErrNoBackup, or one that says nothing about the snapshot.
//
// A prune may delete a file during a read. The next read loads the new index, and so does not fail on
// that file again.
func (r Repository) ReadBack(ctx context.Context, id string) error {
	var earlier []string
	for attempt := 1; ; attempt++ {
		objects, err := r.readSnapshot(ctx, id)
		if err == nil {
			return nil
		}

		existing, listErr := r.snapshotIDs(ctx, []string{id})
		if listErr != nil {
			return listErr
		}
		if len(existing) == 0 {
			return fmt.Errorf("%w: snapshot %.8s is not in the repository", ErrNoBackup, id)
		}
		if slices.ContainsFunc(objects, func(object string) bool { return slices.Contains(earlier, object) }) {
			return fmt.Errorf("snapshot %.8s is %w: %w", id, ErrDamaged, err)
		}

		mayBeDamage := len(objects) > 0 || errors.Is(err, errShortDump)
		if !mayBeDamage || attempt == readAttempts {
			return err
		}
		earlier = append(earlier, objects...)
	}
}

// readSnapshot reads a snapshot once, and returns the files and blobs that restic has found damaged. It
// counts the entries, because restic dump ends without an error at a directory that it cannot read.
func (r Repository) readSnapshot(ctx context.Context, id string) (objects []string, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	stall := time.AfterFunc(readStallTimeout, func() { cancel(errReadStalled) })
	defer stall.Stop()

	stderr := &tailBuffer{changed: func(text []byte) {
		objects = damagedObjects(string(text))
		if keepsFailing(objects) { // before 0.17, restic would go on for about 100 s
			cancel(errRetries)
		}
	}}

	count := func(counter func(io.Reader) (int, error), args ...string) (n int, err error) {
		in := invocation{args: append(args, "--no-cache"), stderr: stderr}
		err = r.pipeOutput(ctx, in, func(output io.Reader) (err error) {
			n, err = counter(stallReader{output, stall})
			return err
		})
		return n, err
	}

	listed, err := count(countListed, "ls", "--json", id)
	if err != nil && len(objects) == 0 { // restic 0.18's ls crashes at a damaged directory, which stats names
		args := []string{"stats", "--mode", "raw-data", id, "--no-cache", "--no-lock", "--quiet"}
		err = cmp.Or(r.run(ctx, invocation{args: args, stderr: stderr, maxRetries: maxQueryRetries}), err)
	}
	if err != nil {
		return objects, err
	}

	dumped, err := count(countDumped, "dump", id, "/")
	if err == nil && (dumped < listed || listed == 0) { // restic 0.14 lists nothing if it cannot load the snapshot
		err = errShortDump
	}

	return objects, err
}

// stallReader restarts a timer with each read.
type stallReader struct {
	output io.Reader
	timer  *time.Timer
}

func (r stallReader) Read(p []byte) (int, error) {
	r.timer.Reset(readStallTimeout)
	return r.output.Read(p)
}

// damagedObjects returns the short ID in each complete line of restic's error output that reports damage.
func damagedObjects(stderr string) (ids []string) {
	for line := range strings.Lines(stderr) {
		line, complete := strings.CutSuffix(line, "\n")
		if id := objectID.FindString(line); id != "" && complete && damageLine.MatchString(line) {
			ids = append(ids, id)
		}
	}
	return ids
}

// keepsFailing reports whether one object has failed several times. restic retries several at once.
func keepsFailing(objects []string) bool {
	failures := map[string]int{}
	for _, object := range objects {
		failures[object]++
		if failures[object] == maxQueryRetries {
			return true
		}
	}
	return false
}

// countListed counts the lines of 'restic ls --json' for which 'restic dump' has an entry.
func countListed(output io.Reader) (n int, err error) {
	for lines := json.NewDecoder(output); ; {
		var node struct{ Type string }
		if err := lines.Decode(&node); err == io.EOF {
			return n, nil
		} else if err != nil {
			return n, err
		}
		if node.Type == "file" || node.Type == "dir" || node.Type == "symlink" {
			n++
		}
	}
}

func countDumped(output io.Reader) (n int, err error) {
	for archive := tar.NewReader(output); ; n++ {
		if _, err := archive.Next(); err == io.EOF {
			return n, nil
		} else if err != nil {
			return n, err
		}
	}
}

// AttachmentTag names, in the tags of a Stream, another snapshot that it needs.
const AttachmentTag = "attachment"

// ReadBackStream is ReadBack for a Stream and its attachments.
func (r Repository) ReadBackStream(ctx context.Context, id string) error {
	if err := r.ReadBack(ctx, id); err != nil {
		return err
	}

	text, err := r.query(ctx, "cat", "snapshot", id, "--no-cache", "--no-lock", "--quiet")
	if err != nil {
		return err
	}

	var stream Stream
	if err := json.Unmarshal(text, &stream); err != nil {
		return fmt.Errorf("parse snapshot %.8s: %w", id, err)
	}

	for _, attachment := range stream.Values(AttachmentTag) {
		err := r.ReadBack(ctx, attachment)
		if errors.Is(err, ErrNoBackup) {
			return fmt.Errorf("snapshot %.8s is %w: its attachment %.8s is missing", id, ErrDamaged, attachment)
		}
		if err != nil {
			return err
		}
	}

	return nil
}

// Command volumecopy measures how long it takes to copy a volume over loopback with mutual TLS, and
// compares that with a local `rsync -a` of the same files. Each side of a copy round runs in its
// own process, so that its peak memory can be reported. It only prints measurements and has no pass
// or fail.
package main

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/docker/go-units"
)

const (
	changedFiles = 10
	// settleTime is longer than the time for which volumecopy distrusts a changed file.
	settleTime = 2100 * time.Millisecond
)

type benchmark struct {
	dir, helper             string
	mebibytes               int64
	files, runs, emptyFiles int
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	if err := run(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "bench-volumes:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) (err error) {
	var b benchmark
	flag.StringVar(&b.dir, "dir", os.TempDir(), "directory on the disk to measure")
	flag.StringVar(&b.helper, "helper", "", "socket of a volume helper to write through; its memory is not counted")
	flag.Int64Var(&b.mebibytes, "mib", 1024, "size of the volume in MiB")
	flag.IntVar(&b.files, "files", 1000, "number of files in the volume")
	flag.IntVar(&b.runs, "runs", 3, "number of runs to take the median of; 0 skips the timing")
	flag.IntVar(&b.emptyFiles, "memory-files", 0, "also measure peak memory with this many empty files in one directory, for example 1000000")
	if len(os.Args) == 2 && os.Args[1] == sideArgument {
		return runSide(ctx)
	}
	flag.Parse()
	if b.files < changedFiles {
		return fmt.Errorf("-files %d: expected at least %d", b.files, changedFiles)
	}
	if b.dir, err = os.MkdirTemp(b.dir, "bench-volumes"); err != nil {
		return err
	}
	defer os.RemoveAll(b.dir)
	if b.runs > 0 {
		err = b.measureTime(ctx)
	}
	if err == nil && b.emptyFiles > 0 {
		err = b.measureMemory(ctx)
	}
	return err
}

func (b *benchmark) path(name string) string { return filepath.Join(b.dir, name) }

func (b *benchmark) sourceFile(i int) string { return b.path("source/" + strconv.Itoa(i)) }

// reset removes directories, and waits until that and all earlier writes are on the disk.
func (b *benchmark) reset(names ...string) error {
	for _, name := range names {
		if err := os.RemoveAll(b.path(name)); err != nil {
			return err
		}
	}
	syscall.Sync()
	return os.MkdirAll(b.path("source"), 0o755)
}

// writeFiles writes random bytes to the start of the first count files.
func (b *benchmark) writeFiles(ctx context.Context, count int, size int64) error {
	for i := 0; i < count && ctx.Err() == nil; i++ {
		file, err := os.OpenFile(b.sourceFile(i), os.O_WRONLY|os.O_CREATE, 0o644)
		if err != nil {
			return err
		}
		_, err = io.CopyN(file, rand.Reader, size)
		if file.Close(); err != nil {
			return err
		}
	}
	return ctx.Err()
}

func waitForSettle(ctx context.Context) {
	syscall.Sync()
	select {
	case <-ctx.Done():
	case <-time.After(settleTime):
	}
}

// rsync returns the time of `rsync -a`, and that time with the sync that a round includes.
func (b *benchmark) rsync(ctx context.Context) (plain, synced time.Duration, err error) {
	start := time.Now()
	if output, err := exec.CommandContext(ctx, "rsync", "-a", b.path("source")+"/", b.path("rsync")).CombinedOutput(); err != nil {
		return 0, 0, fmt.Errorf("rsync: %w: %s", err, output)
	}
	plain = time.Since(start)
	syscall.Sync()
	return plain, time.Since(start), nil
}

// stepTimings holds the durations of one step, one per run.
type stepTimings struct {
	ours, rsync, rsyncSynced []time.Duration
	last                     roundResult
}

func (b *benchmark) measureStep(ctx context.Context, t *stepTimings, final bool) error {
	plain, synced, err := b.rsync(ctx)
	if err != nil {
		return err
	}
	t.last, err = b.runRound(ctx, final)
	t.ours, t.rsync, t.rsyncSynced = append(t.ours, t.last.took), append(t.rsync, plain), append(t.rsyncSynced, synced)
	return err
}

func (b *benchmark) measureTime(ctx context.Context) error {
	fileSize := b.mebibytes << 20 / int64(b.files)
	if err := b.reset(); err != nil {
		return err
	}
	if err := b.writeFiles(ctx, b.files, fileSize); err != nil {
		return err
	}
	var first, final stepTimings
	for range b.runs {
		if err := b.reset("copy", "state", "rsync"); err != nil {
			return err
		}
		waitForSettle(ctx)
		if err := b.measureStep(ctx, &first, false); err != nil {
			return err
		}
		if err := b.writeFiles(ctx, changedFiles, min(fileSize, 1<<20)); err != nil {
			return err
		}
		if err := b.measureStep(ctx, &final, true); err != nil {
			return err
		}
		if output, err := exec.CommandContext(ctx, "diff", "-rq", b.path("source"), b.path("copy")).CombinedOutput(); err != nil {
			return fmt.Errorf("the copy differs: %w: %s", err, output)
		}
	}
	fmt.Printf("%d MiB in %d files, median of %d runs\n", b.mebibytes, b.files, b.runs)
	first.print("first round")
	final.print(fmt.Sprintf("final round, %d files changed", changedFiles))
	return nil
}

func (t *stepTimings) print(step string) {
	median := func(all []time.Duration) float64 { return slices.Sorted(slices.Values(all))[len(all)/2].Seconds() }
	ours, plain, synced := median(t.ours), median(t.rsync), median(t.rsyncSynced)
	fmt.Printf("  %-30s %.3f s, %s sent; rsync -a %.3f s (ratio %.2f); rsync -a and sync %.3f s (ratio %.2f)\n",
		step, ours, units.BytesSize(float64(t.last.target.SentBytes)), plain, ours/plain, synced, ours/synced)
}

func (b *benchmark) measureMemory(ctx context.Context) error {
	if err := b.reset("source", "copy", "state", "rsync"); err != nil {
		return err
	}
	if err := b.writeFiles(ctx, b.emptyFiles, 0); err != nil {
		return err
	}
	waitForSettle(ctx)
	fmt.Printf("%d empty files in one directory\n", b.emptyFiles)
	for _, step := range []string{"first round", "final round"} {
		r, err := b.runRound(ctx, step == "final round")
		if err != nil {
			return err
		}
		fmt.Printf("  %-30s %.3f s; peak memory: source %d MiB, target %d MiB\n", step, r.took.Seconds(), r.source.PeakKiB>>10,
			r.target.PeakKiB>>10)
	}
	return nil
}

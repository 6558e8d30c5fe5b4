package proxy

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"orch/scripts/testkit/testutil"
)

// wantIntactTransfers sends uploads and slow downloads that do not fit in memory.
func (h harmSetup) wantIntactTransfers(t *testing.T, cfg Config) {
	c := h.startProxy(t, cfg, h.table(h.startRow(t, 1, harmApp)))
	for _, length := range []int64{harmUploadSize, harmUnknown} {
		result := c.upload(t.Context(), harmData(harmUploadSize), length)
		harmWantUpload(t, await(t, result, "the upload"), harmUploadSize)
	}

	for _, length := range []int64{harmDownloadSize, harmUnknown} {
		resp := c.download(t, harmDownloadSize, length)
		if h.defaults {
			c.awaitBlockedSweeps(t)
		}
		harmWantDownload(t, resp.Body, harmDownloadSize)
	}
}

func TestHarmNoRoomToSpool(t *testing.T) {
	for name, cfg := range map[string]Config{
		"missing directory": {SpoolDir: filepath.Join(t.TempDir(), "missing")},
		"no disk budget":    {SpoolDir: t.TempDir(), bufferDisk: diskStep},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			harmForEach(t, func(t *testing.T, h harmSetup) { h.wantIntactTransfers(t, cfg) })
		})
	}
}

const harmDiskSize = 8 << 20

func harmSmallDisk(t *testing.T, flags uintptr) string {
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", flags, fmt.Sprint("size=", harmDiskSize)); err != nil {
		testutil.Missing(t, "cannot mount a tmpfs: %v", err)
	}
	t.Cleanup(func() { unix.Unmount(dir, unix.MNT_DETACH) })
	return dir
}

// harmFillDisk takes all free space of the disk that holds dir.
func harmFillDisk(t *testing.T, dir string) {
	if os.WriteFile(filepath.Join(filepath.Dir(dir), "other"), make([]byte, harmDiskSize+1), 0o600) == nil {
		t.Fatal("the disk is not full")
	}
}

func harmSpoolDirOnSmallDisk(t *testing.T) string {
	dir := filepath.Join(harmSmallDisk(t, 0), "spool")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestHarmUnusableDisk(t *testing.T) {
	testutil.SlowTier(t)
	full := harmSpoolDirOnSmallDisk(t)
	harmFillDisk(t, full)

	for name, dir := range map[string]string{
		"full": full, "small": harmSmallDisk(t, 0), "read-only": harmSmallDisk(t, unix.MS_RDONLY),
	} {
		t.Run(name, func(t *testing.T) {
			harmForEach(t, func(t *testing.T, h harmSetup) { h.wantIntactTransfers(t, Config{SpoolDir: dir}) })
		})
	}
}

// TestHarmDiskFillsDuringUpload makes a write to a spool's file fail.
func TestHarmDiskFillsDuringUpload(t *testing.T) {
	testutil.SlowTier(t)
	harmForEach(t, func(t *testing.T, h harmSetup) {
		dir := harmSpoolDirOnSmallDisk(t)
		c := h.startProxy(t, Config{SpoolDir: dir}, h.table(h.startRow(t, 1, harmApp)))
		resume := make(chan struct{})
		body := harmPausedData(t.Context(), harmUploadSize, maxSpooledMemory+diskStep/2, resume)
		result := c.upload(t.Context(), body, harmUploadSize)

		c.awaitSpoolFile(t)
		harmFillDisk(t, dir)
		close(resume)
		harmWantUpload(t, await(t, result, "the upload"), harmUploadSize)
	})
}

// TestHarmSlowUploadsLeaveDiskForRaft has many spools that each find enough space before any of them has used it.
func TestHarmSlowUploadsLeaveDiskForRaft(t *testing.T) {
	testutil.SlowTier(t)
	const uploads, step, size = 60, 100_000, 250_000
	harmForEach(t, func(t *testing.T, h harmSetup) {
		dir := harmSmallDisk(t, 0)
		cfg := Config{SpoolDir: dir, bufferMemory: 64 << 20}
		c := h.startProxy(t, cfg, h.table(h.startRow(t, 1, harmApp)))
		c.proxy.bufferMemory.used.Add(cfg.memoryForBlocks()) // so that every spool needs the disk
		defer c.proxy.bufferMemory.release(cfg.memoryForBlocks())

		pauses := []chan struct{}{make(chan struct{}), make(chan struct{})}
		var results []<-chan string
		for range uploads {
			results = append(results, c.upload(t.Context(), harmPausedData(t.Context(), size, step, pauses...), size))
		}

		for _, resume := range pauses {
			c.awaitSpoolFile(t)
			awaitSweep(t, c.proxy.Proxy, 10*sweepInterval)
			var stat unix.Statfs_t
			if err := unix.Statfs(dir, &stat); err != nil || stat.Bavail < stat.Blocks/10 {
				t.Errorf("%d of %d blocks are free (%v), want a tenth", stat.Bavail, stat.Blocks, err)
			}
			close(resume)
		}
		for _, result := range results {
			harmWantUpload(t, await(t, result, "an upload"), size)
		}
	})
}

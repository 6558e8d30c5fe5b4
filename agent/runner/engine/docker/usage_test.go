package docker

import (
	"fmt"
	"testing"
	"testing/fstest"
	"time"

	"github.com/prometheus/procfs"

	"orch/scripts/testkit/testutil"
)

func TestAnonymousMemoryLeavesOutTheFileCache(t *testing.T) {
	const size = 32 << 20
	b, d := dockerFixture(t), newTestDocker(t)
	s := b.Spec(t)
	withShell(t, &s)
	s.MemoryBytes, s.Writable = 8*size, true
	id := b.MustRun(t, s).ID
	// write returns the anonymous memory, once the container's whole memory has reached total.
	write := func(path string, total uint64) uint64 {
		t.Helper()
		script := fmt.Sprintf("head -c %d /dev/zero > %s && cat %[2]s > /dev/null && echo done", size+size/8, path)
		if got, err := d.Exec(t.Context(), id, []string{"sh", "-c", script}); err != nil || got.Output != "done" {
			t.Fatalf("write %s: %+v, %v", path, got, err)
		}
		testutil.WaitFor(t, path+" in the container's memory", func() bool {
			stats, _ := d.queryStats(t.Context(), id)
			return stats.MemoryStats.Usage >= total
		})
		bytes, err := d.AnonymousMemory(t.Context(), id)
		mustAll(t, err)
		return bytes
	}
	if got := write("/cached", size); got == 0 || got >= size/2 {
		t.Errorf("with a cached file of %d bytes: %d bytes, want only a small program's", size, got)
	}
	if got := write("/dev/shm/shared", 2*size); got < size || got >= 2*size {
		t.Errorf("with %d bytes in a tmpfs too: %d bytes, want those without the cached file", size, got)
	}
}

func TestCgroupUsage(t *testing.T) {
	root := fstest.MapFS{
		"cpu,cpuacct/docker/abc/cpuacct.usage":    {Data: []byte("2000000\n")},
		"memory/docker/abc/memory.usage_in_bytes": {Data: []byte("900\n")},
		"memory/docker/abc/memory.stat":           {Data: []byte("inactive_file 1\ntotal_inactive_file 200\n")},

		"system.slice/docker-abc.scope/cpu.stat":       {Data: []byte("usage_usec 2000\nuser_usec 5\n")},
		"system.slice/docker-abc.scope/memory.current": {Data: []byte("900\n")},
		"system.slice/docker-abc.scope/memory.stat":    {Data: []byte("anon 1\ninactive_file 200\n")},
	}
	for name, groups := range map[string][]procfs.Cgroup{
		"v2": {{Path: "/system.slice/docker-abc.scope"}},
		"hybrid": {
			{HierarchyID: 2, Controllers: []string{"memory"}, Path: "/docker/abc"},
			{HierarchyID: 1, Controllers: []string{"cpu", "cpuacct"}, Path: "/docker/abc"},
			{Path: "/docker/abc"},
		},
	} {
		if cpu, memory, err := cgroupUsage(root, groups, "abc")(t.Context()); cpu != 2*time.Millisecond || memory != 700 || err != nil {
			t.Errorf("%s: usage = %v, %d, %v; want 2ms and 700", name, cpu, memory, err)
		}
		if _, _, err := cgroupUsage(root, groups, "def")(t.Context()); err == nil {
			t.Errorf("%s: read another container's cgroup, want an error", name)
		}
	}
}

func FuzzCgroupValue(f *testing.F) {
	f.Add("anon 1\nkey 18446744073709551615\n")
	f.Fuzz(func(t *testing.T, text string) {
		n, err := cgroupValue{"f", "key "}.read(fstest.MapFS{"f": {Data: []byte(text)}})
		if err == nil && time.Duration(n) < 0 {
			t.Errorf("read %d, which overflows a duration", n)
		}
	})
}

package sampling

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/api/stats"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestMemoryWarningNeedsTenMinutesOfAnonymousMemory(t *testing.T) {
	for name, c := range map[string]struct {
		limitMiB     int64
		anonymousMiB uint64
		rule         appspec.Percent
		want         int
	}{
		"high":       {100, 95, "", 1},
		"file cache": {100, 50, "", 0},
		"off":        {100, 95, "off", 0},
		"own limit":  {100, 60, "50%", 1},
		"unlimited":  {appspec.Unlimited, 95, "", 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			spec := appspec.Spec{Resources: appspec.Resources{MemoryMiB: c.limitMiB},
				Alert: appspec.AlertRules{Memory: c.rule}}
			v := &fsm.State{
				Services: []fsm.Service{
					{Name: "web", Spec: spec, Revisions: []fsm.Revision{{Number: 1, Build: 1, Spec: spec}}},
				},
				Containers: []fsm.Container{{Service: "web", Number: 1, Node: "n1", Build: 1, Observed: fsm.Running}},
			}
			if limit := memoryLimits(v, "n1")[stats.Container{Service: "web", Number: 1}]; limit < 0 {
				t.Errorf("%s: limit in the statistics = %v, want at least 0", name, limit)
			}
			usage := map[stats.Container]stats.Usage{{Service: "web", Number: 1}: {Memory: 99 << 20}}
			checker := &MemoryChecker{
				File: filepath.Join(t.TempDir(), "memory.json"),
				Self: "n1", ClusterID: func() string { return "0123456789abcdef" },
				View:            func() *fsm.State { return v },
				Resources:       func() stats.Resources { return stats.Resources{Containers: usage} },
				AnonymousMemory: func(context.Context, string) (uint64, error) { return c.anonymousMiB << 20, nil },
			}
			go checker.Run(t.Context())
			time.Sleep(10*time.Minute + time.Second)
			early := checker.Warnings()
			time.Sleep(time.Minute)
			if got := checker.Warnings(); len(early) != 0 || len(got) != c.want {
				t.Errorf("%s: warnings = %+v and then %+v, want none and then %d", name, early, got, c.want)
			}
			restarted := &MemoryChecker{File: checker.File}
			go restarted.Run(t.Context())
			synctest.Wait()
			if got := restarted.Warnings(); len(got) != c.want {
				t.Errorf("%s: warnings after a restart = %+v, want %d", name, got, c.want)
			}
		})
	}
}

func TestDiskWarningNeedsLevelAndRate(t *testing.T) {
	for name, c := range map[string]struct {
		start, perHour int64 // of 1000
		want           bool
	}{"filling": {650, 20, true}, "full and steady": {900, 1, false}, "fast and empty": {100, 60, false}} {
		synctest.Test(t, func(t *testing.T) {
			dir, began := t.TempDir(), time.Now()
			volumes := filepath.Join(dir, "volumes")
			grow := func(volume string, size int) {
				os.MkdirAll(filepath.Join(volumes, volume), 0o700) // the write reports a failure
				if err := os.WriteFile(filepath.Join(volumes, volume, "data"), make([]byte, size), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			run := func(d time.Duration) *DiskChecker {
				checker := &DiskChecker{
					Self: "n1", DataDir: dir, VolumeDir: volumes, File: filepath.Join(dir, "disks.json"),
				}
				checker.readDisk = func(string) (diskUsage, error) {
					used := c.start + int64(time.Since(began).Hours()*float64(c.perHour))
					return diskUsage{used: used, free: 1000 - used}, nil
				}
				ctx, cancel := context.WithTimeout(t.Context(), d)
				defer cancel()
				checker.Run(ctx)
				synctest.Wait()
				return checker
			}
			grow("steady", 1<<20)
			run(5*time.Hour + time.Minute)
			grow("uploads", 1<<20)
			got := run(time.Minute).Warnings() // after a restart
			if (len(got) == 1) != c.want {
				t.Fatalf("%s: warnings = %+v, want one: %v", name, got, c.want)
			}
			if c.want && (!strings.Contains(got[0].Reason, "uploads by 1") ||
				strings.Contains(got[0].Reason, "steady")) {
				t.Errorf("%s: reason = %q, want only the volume that grew", name, got[0].Reason)
			}
		})
	}
}

func TestRestartsAreCountedOnceByTheirNode(t *testing.T) {
	state := func(count int) *fsm.State {
		restarts := fsm.Restarts{Count: count, At: int64(count)}
		return &fsm.State{Containers: []fsm.Container{
			{Service: "web", Number: 1, Node: "n1", Restarts: restarts},
			{Service: "web", Number: 2, Node: "n2", Restarts: restarts},
		}}
	}
	counter := restartCounter{self: "n1"}
	for i, step := range []struct{ count, want int }{{3, 0}, {5, 2}, {5, 0}, {0, 0}, {1, 1}} {
		if got := counter.count(state(step.count))["web"]; int(got) != step.want {
			t.Errorf("step %d: %d restarts, want %d", i, got, step.want)
		}
	}
}

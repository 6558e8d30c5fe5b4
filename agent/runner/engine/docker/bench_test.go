package docker

import (
	"context"
	"fmt"
	"testing"
	"time"

	"orch/agent/runner/engine"
	"orch/scripts/testkit/enginetest"
	"orch/scripts/testkit/testutil"
)

// BenchmarkDocker measures a restart on the real engine, from the request to the first response, in
// ms. Run it with -benchtime 10x on an idle machine.
func BenchmarkDocker(b *testing.B) {
	if enginetest.Service.Image == "" {
		testutil.Missing(b, "no Docker Engine here")
	}
	d, err := New("")
	if err != nil {
		b.Fatal(err)
	}
	defer d.Close()
	d.ConfigureVolumes(VolumeConfig{Dir: b.TempDir(), KeepIn: func(map[string]string) string { return "kept" }})
	ctx := context.Background()
	must := func(err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	spec := func(i int) engine.Spec {
		name := fmt.Sprintf("orch-engine-%s-bench-%d", enginetest.Service.RunID, i)
		return engine.Spec{
			Name: name, Image: enginetest.Service.Image,
			Labels: map[string]string{"orch.test": enginetest.Service.RunID},
			HostIP: enginetest.Service.Addr, HostPort: 18999, ContainerPort: 8000, MemoryBytes: 64 << 20, NanoCPUs: 1e9,
		}
	}
	waitForResponse := func(c engine.Container) {
		for deadline := time.Now().Add(time.Minute); ; {
			if _, err := enginetest.HTTPGet(c.Addr, "/"); err == nil {
				return
			}
			if time.Now().After(deadline) {
				b.Fatalf("%s does not respond", c.Name)
			}
		}
	}
	run := func(i int) engine.Container {
		c, err := d.Run(ctx, spec(i))
		must(err)
		waitForResponse(c)
		return c
	}
	ms := func(b *testing.B, sum time.Duration, unit string) {
		b.ReportMetric(float64(sum.Microseconds())/1000/float64(b.N), unit)
	}

	b.Run("RunThenKill", func(b *testing.B) {
		var started, responded, killed time.Duration
		for i := range b.N {
			start := time.Now()
			c, err := d.Run(ctx, spec(i))
			must(err)
			started += time.Since(start)
			waitForResponse(c)
			responded += time.Since(start)
			start = time.Now()
			must(d.Kill(ctx, c.ID))
			killed += time.Since(start)
		}
		ms(b, started, "ms/run")
		ms(b, responded, "ms/response")
		ms(b, killed, "ms/kill")
	})
	// In a restart, the next container is created while the old one is being killed.
	for _, early := range []bool{false, true} {
		b.Run(fmt.Sprintf("Repair/StartWhenPortFree=%v", early), func(b *testing.B) {
			var sum time.Duration
			for i := range b.N {
				old, next := run(2*i), spec(2*i+1)
				start := time.Now()
				killed := make(chan error, 1)
				go func() { killed <- d.Kill(ctx, old.ID) }()
				next.StartWhenPortFree, next.WaitForSlot = early, func() error { return <-killed }
				c, err := d.Run(ctx, next)
				must(err)
				waitForResponse(c)
				sum += time.Since(start)
				must(d.Kill(ctx, c.ID))
			}
			ms(b, sum, "ms/repair")
		})
	}
}

package engine

import (
	"context"
	"fmt"
	"testing"
	"time"
)

// BenchmarkDocker prints what a repair costs on the real engine: from the order to
// the first answer, in ms. Run it with -benchtime 10x on a quiet machine.
func BenchmarkDocker(b *testing.B) {
	if built.image == "" {
		b.Skip("no Docker Engine here")
	}
	d, err := NewDocker("")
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
	spec := func(i int) Spec {
		name := fmt.Sprintf("orch-engine-%s-bench-%d", built.run, i)
		return Spec{
			Name: name, Image: built.image, Labels: map[string]string{"orch.test": built.run},
			HostIP: built.addr, HostPort: 18999, ContainerPort: 8000, MemoryBytes: 64 << 20, NanoCPUs: 1e9,
		}
	}
	waitForResponse := func(c Container) {
		for begun := time.Now(); ; {
			if _, err := httpGet(c.Addr, "/"); err == nil {
				return
			}
			if time.Since(begun) > 10*time.Second {
				b.Fatalf("%s does not answer", c.Name)
			}
		}
	}
	run := func(i int) Container {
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
			begun := time.Now()
			c, err := d.Run(ctx, spec(i))
			must(err)
			started += time.Since(begun)
			waitForResponse(c)
			responded += time.Since(begun)
			begun = time.Now()
			must(d.Kill(ctx, c.ID))
			killed += time.Since(begun)
		}
		ms(b, started, "ms/run")
		ms(b, responded, "ms/answer")
		ms(b, killed, "ms/kill")
	})
	// How a repair goes: the next container is created while the old one is killed.
	for _, early := range []bool{false, true} {
		b.Run(fmt.Sprintf("Repair/heir=%v", early), func(b *testing.B) {
			var sum time.Duration
			for i := range b.N {
				old, next := run(2*i), spec(2*i+1)
				begun := time.Now()
				killed := make(chan error, 1)
				go func() { killed <- d.Kill(ctx, old.ID) }()
				next.Heir, next.Room = early, func() error { return <-killed }
				c, err := d.Run(ctx, next)
				must(err)
				waitForResponse(c)
				sum += time.Since(begun)
				must(d.Kill(ctx, c.ID))
			}
			ms(b, sum, "ms/repair")
		})
	}
}

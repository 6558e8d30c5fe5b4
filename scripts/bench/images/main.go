// Command images measures how long it takes to distribute an image to three nodes, each with its
// own Docker Engine, and compares that with `docker save` and `docker load`. It only prints
// measurements and has no pass or fail.
package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"orch/scripts/testkit/testcluster"
)

const actsSpec = `name: acts
image: IMAGE
env: {ACTS_DATA: /tmp}
scale: {min: 3, max: 3}
rollout: {steady: 1s}
`

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	if err := run(ctx, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "bench-images:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, out io.Writer) (err error) {
	if os.Getuid() != 0 {
		return errors.New("starting a Docker Engine per node needs root")
	}
	binaries, remove, err := testcluster.BuildTemporary(ctx)
	if err != nil {
		return err
	}
	defer remove()
	if binaries.Engine != "docker" {
		return errors.New("cannot reach a Docker Engine")
	}
	c := testcluster.New(binaries, binaries.Dir, 3)
	defer func() {
		err = errors.Join(err, c.Down())
		for _, n := range c.Nodes {
			if n.Engine != nil {
				err = errors.Join(err, n.Engine.Stop())
			}
		}
	}()
	for i, n := range c.Nodes {
		if n.Engine, err = testcluster.StartEngine(ctx, filepath.Join(binaries.Dir, "engine"+strconv.Itoa(i))); err != nil {
			return err
		}
	}
	b := &benchmark{ctx: ctx, c: c, out: out, baseImage: binaries.Image}
	defer testcluster.Docker(context.Background(), "rmi", "-f", b.imageName(1), b.imageName(2))
	path, err := c.WriteSpec("acts", actsSpec)
	if err != nil {
		return err
	}
	if err := c.Up(ctx, path); err != nil {
		return err
	}
	if _, err := c.Nodes[0].WaitHealthy(ctx, 3); err != nil {
		return err
	}
	return b.measure(binaries.Dir)
}

// benchmark holds the state of one run.
type benchmark struct {
	ctx       context.Context
	c         *testcluster.Cluster
	out       io.Writer
	baseImage string
}

func (b *benchmark) imageName(version int) string {
	return b.baseImage + "-bench-" + strconv.Itoa(version)
}

func (b *benchmark) printLine(format string, args ...any) { fmt.Fprintf(b.out, format+"\n", args...) }

func (b *benchmark) measure(dir string) error {
	if err := b.buildImage(dir, b.imageName(1), b.baseImage, 120, 60, 20); err != nil {
		return err
	}
	if err := b.buildImage(dir, b.imageName(2), b.imageName(1), 1); err != nil {
		return err
	}
	source, others := b.c.Nodes[0], b.c.Nodes[1:]
	if err := b.copyImage("", source.Engine.Host, b.imageName(1)); err != nil {
		return err
	}
	idleLatency := b.sampleLatency(5 * time.Second)

	stop, dockerLatency := b.startSampling()
	dockerSeconds, err := timeSeconds(func() error {
		var g errgroup.Group
		for _, n := range others {
			g.Go(func() error { return b.copyImage(source.Engine.Host, n.Engine.Host, b.imageName(1)) })
		}
		return g.Wait()
	})
	stop()
	for _, n := range others {
		_, rerr := n.Engine.Docker(b.ctx, "rmi", b.imageName(1))
		err = errors.Join(err, rerr)
	}
	if err != nil {
		return err
	}
	stop, pushLatency := b.startSampling()
	pushSeconds, err := timeSeconds(func() error { return b.pushImage(source.Engine.Host, b.imageName(1)) })
	if err != nil {
		return err
	}
	b.printLine("200 MB from one node to the other two: %.1f s; two concurrent 'docker save | docker load': %.1f s; ratio %.2f",
		pushSeconds, dockerSeconds, pushSeconds/dockerSeconds)

	save, err := timeSeconds(func() error {
		return exec.CommandContext(b.ctx, "docker", "save", "-o", filepath.Join(dir, "saved"), b.imageName(2)).Run()
	})
	if err != nil {
		return err
	}
	change, err := timeSeconds(func() error { return b.pushImage("", b.imageName(2)) })
	if err != nil {
		return err
	}
	b.printLine("1 MB change pushed to all nodes: %.1f s; one 'docker save': %.1f s; difference %.1f s", change, save, change-save)
	stop()
	slices.Sort(*pushLatency)
	slices.Sort(*dockerLatency)
	b.printLine("p99 latency on port 80: %.1f ms during the pushes; %.1f ms during 'docker save | docker load'; %.1f ms when idle",
		p99(*pushLatency), p99(*dockerLatency), p99(idleLatency))
	for _, n := range b.c.Nodes {
		b.printLine("peak memory of orchd on %s: %s", n.ID, peakRSS(n.Pid()))
	}
	return nil
}

func timeSeconds(f func() error) (seconds float64, err error) {
	start := time.Now()
	err = f()
	return time.Since(start).Seconds(), err
}

// buildImage builds an image with incompressible layers of the given sizes in MB.
func (b *benchmark) buildImage(dir, name, from string, sizes ...int) error {
	buildDir, err := os.MkdirTemp(dir, "build")
	if err != nil {
		return err
	}
	defer os.RemoveAll(buildDir)
	file := "FROM " + from + "\n"
	for i, mb := range sizes {
		data := make([]byte, mb<<20)
		rand.Read(data)
		layer := fmt.Sprintf("more-%d-%d", len(sizes), i)
		if err := os.WriteFile(filepath.Join(buildDir, layer), data, 0o600); err != nil {
			return err
		}
		file += "COPY " + layer + " /" + layer + "\n"
	}
	if err := os.WriteFile(filepath.Join(buildDir, "Dockerfile"), []byte(file), 0o600); err != nil {
		return err
	}
	_, err = testcluster.Docker(b.ctx, "build", "-q", "-t", name, buildDir)
	return err
}

// copyImage copies a complete image from one engine to another. An empty host means the machine's
// default engine.
func (b *benchmark) copyImage(from, to, name string) error {
	save, load := exec.CommandContext(b.ctx, "docker", "save", name), exec.CommandContext(b.ctx, "docker", "load", "-q")
	save.Env, load.Env = dockerEnv(from), dockerEnv(to)
	r, w := io.Pipe()
	save.Stdout, load.Stdin = w, r
	var g errgroup.Group
	g.Go(func() error { err := save.Run(); w.CloseWithError(err); return err })
	g.Go(func() error { err := load.Run(); r.CloseWithError(err); return err })
	return g.Wait()
}

func dockerEnv(host string) []string {
	if host == "" {
		return nil
	}
	return append(os.Environ(), "DOCKER_HOST="+host)
}

// pushImage pushes an image from an engine to the cluster and returns when every node has it.
func (b *benchmark) pushImage(host, name string) error {
	cmd := exec.CommandContext(b.ctx, filepath.Join(b.c.Binaries.Dir, "orchctl"), "--addr", b.c.Nodes[0].Socket, "push", name)
	cmd.Env = dockerEnv(host)
	output, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("push %s: %w: %s", name, err, output)
	}
	b.printLine("  %s", strings.TrimSpace(string(output)))
	return nil
}

// timeRequest returns the latency of one request in milliseconds.
func (b *benchmark) timeRequest() (float64, bool) {
	start := time.Now()
	resp, err := b.c.HTTP.Get(b.c.Nodes[1].URL("/api/v1/categories"))
	if err != nil {
		return 0, false
	}
	defer resp.Body.Close()
	io.Copy(io.Discard, resp.Body)
	return float64(time.Since(start).Microseconds()) / 1000, resp.StatusCode < http.StatusInternalServerError
}

// sampleLatency sends 200 requests per second for d and returns their sorted latencies.
func (b *benchmark) sampleLatency(d time.Duration) (ms []float64) {
	for end := time.Now().Add(d); time.Now().Before(end); <-time.After(5 * time.Millisecond) {
		if took, ok := b.timeRequest(); ok {
			ms = append(ms, took)
		}
	}
	slices.Sort(ms)
	return ms
}

// startSampling samples latency in the background until stop is called.
func (b *benchmark) startSampling() (stop func(), ms *[]float64) {
	ms = new([]float64)
	end := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() {
		for {
			select {
			case <-end:
				return
			case <-time.After(5 * time.Millisecond):
			}
			if took, ok := b.timeRequest(); ok {
				*ms = append(*ms, took)
			}
		}
	})
	return func() { close(end); running.Wait() }, ms
}

func p99(sorted []float64) float64 {
	if len(sorted) == 0 {
		return 0
	}
	return sorted[len(sorted)*99/100]
}

// peakRSS returns the peak memory use of a process.
func peakRSS(pid int) string {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	for line := range strings.Lines(string(b)) {
		if text, ok := strings.CutPrefix(line, "VmHWM:"); ok {
			return strings.TrimSpace(text)
		}
	}
	return "unknown"
}

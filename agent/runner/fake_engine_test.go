package runner_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"orch/agent/runner"
)

var (
	errPort  = errors.New("port taken")
	errImage = errors.New("no such image")
	errName  = errors.New("name taken")
	errDown  = errors.New("engine unavailable")
	errStuck = errors.New("tried to kill container, but did not receive an exit event")
	errStart = errors.New("exec: no such file")
)

func classify(err error) runner.Cause {
	switch {
	case errors.Is(err, errPort):
		return runner.PortTaken
	case errors.Is(err, errImage):
		return runner.NoImage
	case errors.Is(err, errName):
		return runner.NameTaken
	case errors.Is(err, errDown):
		return runner.Unavailable
	}
	return runner.Other
}

// fakeEngine is an in-memory engine. It enforces names, ports, images and states as a real one
// does, and publishes events.
type fakeEngine struct {
	mu           sync.Mutex
	serial       int
	containers   map[string]*fakeContainer // by ID
	images       map[string]bool
	taken        map[string]bool // host:port held by something else
	down         bool
	dropEvents   bool
	listDelay    time.Duration
	logsDelay    time.Duration
	eventSkew    time.Duration            // added to the time of events
	linger       time.Duration            // delay from a die event until listings show the exit
	startDelay   map[string]time.Duration // by name
	ignoresStop  map[string]bool          // by name: ignores SIGTERM
	stuck        map[string]bool          // by name: cannot be killed
	startErr     map[string]error         // by image
	exposes      string
	killExitCode int // exit code of a container that was already exiting when it was killed

	lists, starts int
	started       map[string]int // by name and orch.created
	subscribers   map[*eventSubscriber]bool
}

type fakeContainer struct {
	runner.Container
	log         string
	listedUntil time.Time // it has exited, but is listed as running and holds its port until then
}

type eventSubscriber struct {
	labels map[string]string
	out    chan runner.Event
	stop   context.CancelFunc
}

func newFakeEngine() *fakeEngine {
	return &fakeEngine{
		containers: map[string]*fakeContainer{}, images: map[string]bool{"acts:1": true}, taken: map[string]bool{},
		startDelay: map[string]time.Duration{}, ignoresStop: map[string]bool{}, stuck: map[string]bool{}, startErr: map[string]error{},
		started: map[string]int{}, subscribers: map[*eventSubscriber]bool{},
	}
}

func allLabels(s runner.Spec) map[string]string {
	labels := maps.Clone(s.Labels)
	maps.Copy(labels, s.InfoLabels)
	return labels
}

func hasLabels(have, want map[string]string) bool {
	for k, v := range want {
		if have[k] != v {
			return false
		}
	}
	return true
}

func holdsPort(c runner.Container) bool {
	return c.State == "running" || c.State == "paused" || c.State == "removing"
}

func (fe *fakeEngine) Run(ctx context.Context, s runner.Spec) (runner.Container, error) {
	id, err := fe.create(s)
	if err != nil {
		return runner.Container{}, err
	}
	if s.WaitForSlot != nil {
		if err := s.WaitForSlot(); err != nil {
			return runner.Container{}, errors.Join(err, fe.Kill(ctx, id))
		}
	}
	fe.mu.Lock()
	wait := fe.startDelay[s.Name]
	fe.mu.Unlock()
	if wait > 0 {
		select {
		case <-ctx.Done():
			return runner.Container{}, ctx.Err() // it stays in state created
		case <-time.After(wait):
		}
	}
	fe.mu.Lock()
	defer fe.mu.Unlock()
	b := fe.containers[id]
	if b == nil {
		return runner.Container{}, errStart
	}
	if b.State == "running" {
		return copyContainer(b), nil
	}
	port := fmt.Sprintf("%s:%d", s.HostIP, s.HostPort)
	for _, o := range fe.containers {
		if o != b && (holdsPort(o.Container) || time.Now().Before(o.listedUntil)) && fmt.Sprintf("%s:%d", o.HostIP, o.HostPort) == port {
			err = fmt.Errorf("%w: %s by %s", errPort, port, o.Name)
		}
	}
	switch {
	case fe.down:
		err = errDown
	case fe.taken[port]:
		err = errPort
	case err == nil:
		err = fe.startErr[s.Image]
	}
	if err != nil {
		delete(fe.containers, id)
		return runner.Container{}, err
	}
	b.State, b.Addr = "running", fmt.Sprintf("172.17.0.%d:%d", fe.serial%250+2, s.ContainerPort)
	b.log, b.Exposes = "started "+s.Name+"\n", fe.exposes
	fe.starts++
	fe.started[s.Name+" "+s.Labels[runner.LabelCreated]]++
	fe.publish(b, "start")
	return copyContainer(b), nil
}

func (fe *fakeEngine) create(s runner.Spec) (string, error) {
	fe.mu.Lock()
	defer fe.mu.Unlock()
	switch {
	case fe.down:
		return "", errDown
	case !fe.images[s.Image]:
		return "", fmt.Errorf("%w: %s", errImage, s.Image)
	}
	for id, b := range fe.containers {
		if b.Name != s.Name {
			continue
		}
		if !hasLabels(b.Labels, s.Labels) {
			return "", fmt.Errorf("%w: %s", errName, id)
		}
		if b.State == "running" {
			return id, nil
		}
		delete(fe.containers, id)
	}
	fe.serial++
	id := fmt.Sprintf("id%04d", fe.serial)
	fe.containers[id] = &fakeContainer{Container: runner.Container{
		ID: id, Name: s.Name, Image: s.Image, Labels: allLabels(s), State: "created",
		HostIP: s.HostIP, HostPort: s.HostPort, Created: time.Now(),
	}}
	return id, nil
}

func copyContainer(b *fakeContainer) runner.Container {
	c := b.Container
	c.Labels = maps.Clone(c.Labels)
	return c
}

func (fe *fakeEngine) List(_ context.Context, labels map[string]string) ([]runner.Container, error) {
	out, lag, err := fe.snapshot(labels)
	if lag > 0 {
		virtualSleep(lag) // the result is stale by the time it is returned
	}
	return out, err
}

func (fe *fakeEngine) snapshot(labels map[string]string) ([]runner.Container, time.Duration, error) {
	fe.mu.Lock()
	defer fe.mu.Unlock()
	fe.lists++
	if fe.down {
		return nil, fe.listDelay, errDown
	}
	var out []runner.Container
	for _, id := range slices.Sorted(maps.Keys(fe.containers)) {
		if hasLabels(fe.containers[id].Labels, labels) {
			c := copyContainer(fe.containers[id])
			if time.Now().Before(fe.containers[id].listedUntil) {
				c.State, c.ExitCode, c.Reason, c.Addr = "running", 0, "", "172.17.0.1:1"
			}
			out = append(out, c)
		}
	}
	return out, fe.listDelay, nil
}

func (fe *fakeEngine) Kill(_ context.Context, id string) error {
	fe.waitForLinger(id)
	fe.mu.Lock()
	defer fe.mu.Unlock()
	for _, b := range fe.containers {
		if b.Name == id {
			id = b.ID
		}
	}
	if b := fe.containers[id]; b != nil && fe.stuck[b.Name] {
		return errStuck
	}
	if fe.down {
		return errDown
	}
	fe.exit(id, cmp.Or(fe.killExitCode, 137), "")
	fe.remove(id)
	return nil
}

// waitForLinger waits until an exited container has released its resources, as Docker does.
func (fe *fakeEngine) waitForLinger(id string) {
	var wait time.Duration
	fe.locked(func() {
		if b := fe.containers[id]; b != nil {
			wait = time.Until(b.listedUntil)
		}
	})
	if wait > 0 {
		virtualSleep(wait)
	}
}

func (fe *fakeEngine) Stop(ctx context.Context, id string, grace time.Duration) error {
	fe.waitForLinger(id)
	fe.mu.Lock()
	b := fe.containers[id]
	ignores := b != nil && (fe.ignoresStop[b.Name] || b.State == "paused") // a paused process cannot handle signals
	fe.mu.Unlock()
	if ignores {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(grace):
		}
	}
	fe.mu.Lock()
	defer fe.mu.Unlock()
	if fe.down {
		return errDown
	}
	if b != nil && fe.stuck[b.Name] {
		return errStuck
	}
	fe.exit(id, 0, "")
	fe.remove(id)
	return nil
}

// killReportingEngine adds the optional method of real engines.
type killReportingEngine struct{ *fakeEngine }

func (e killReportingEngine) StopOrKill(ctx context.Context, id string, grace time.Duration) (bool, error) {
	began := time.Now()
	err := e.Stop(ctx, id, grace)
	return time.Since(began) >= grace, err
}

func (fe *fakeEngine) Logs(ctx context.Context, id string, _ runner.Output, w io.Writer) error {
	fe.mu.Lock()
	b, busy := fe.containers[id], fe.logsDelay
	fe.mu.Unlock()
	if busy > 0 {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(busy):
		}
	}
	if b == nil {
		return errStart
	}
	_, err := io.WriteString(w, b.log)
	return err
}

func (fe *fakeEngine) Events(ctx context.Context, labels map[string]string) <-chan runner.Event {
	ctx, stop := context.WithCancel(ctx)
	r := &eventSubscriber{labels: labels, out: make(chan runner.Event, 64), stop: stop}
	out := make(chan runner.Event)
	fe.mu.Lock()
	if fe.down {
		stop()
	}
	fe.subscribers[r] = true
	fe.mu.Unlock()
	go func() {
		defer close(out)
		defer func() {
			fe.mu.Lock()
			delete(fe.subscribers, r)
			fe.mu.Unlock()
			stop()
		}()
		for {
			select {
			case <-ctx.Done():
				return
			case e := <-r.out:
				select {
				case out <- e:
				case <-ctx.Done():
					return
				}
			}
		}
	}()
	return out
}

// publish sends an event, which slow subscribers lose. The caller holds fe.mu.
func (fe *fakeEngine) publish(b *fakeContainer, kind string) {
	labels := maps.Clone(b.Labels)
	if kind == "die" && labels != nil && b.ExitCode >= 0 {
		labels["exitCode"] = fmt.Sprint(b.ExitCode)
	}
	for r := range fe.subscribers {
		if fe.dropEvents || !hasLabels(b.Labels, r.labels) {
			continue
		}
		select {
		case r.out <- runner.Event{Name: b.Name, ID: b.ID, Kind: kind, Labels: labels, At: time.Now().Add(fe.eventSkew)}:
		default:
		}
	}
}

func (fe *fakeEngine) exit(id string, code int, reason string) {
	if b := fe.containers[id]; b != nil && holdsPort(b.Container) {
		b.State, b.ExitCode, b.Reason, b.Addr = "exited", code, reason, ""
		b.listedUntil = time.Now().Add(fe.linger)
		if reason != "" {
			fe.publish(b, "oom")
		}
		fe.publish(b, "die")
	}
}

func (fe *fakeEngine) remove(id string) {
	if b := fe.containers[id]; b != nil {
		delete(fe.containers, id)
		fe.publish(b, "destroy")
	}
}

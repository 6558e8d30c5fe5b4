package worker_test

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

	"orch/agent/worker"
)

var (
	errPort  = errors.New("port taken")
	errImage = errors.New("no such image")
	errName  = errors.New("name taken")
	errDown  = errors.New("engine unavailable")
	errStuck = errors.New("tried to kill container, but did not receive an exit event")
	errStart = errors.New("exec: no such file")
)

func classify(err error) worker.Cause {
	switch {
	case errors.Is(err, errPort):
		return worker.PortTaken
	case errors.Is(err, errImage):
		return worker.NoImage
	case errors.Is(err, errName):
		return worker.NameTaken
	case errors.Is(err, errDown):
		return worker.Unavailable
	}
	return worker.Other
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
	worker.Container
	log   string
	until time.Time // it has exited, but is listed as running and holds its port until then
}

type eventSubscriber struct {
	labels map[string]string
	out    chan worker.Event
	stop   context.CancelFunc
}

func newFakeEngine() *fakeEngine {
	return &fakeEngine{
		containers: map[string]*fakeContainer{}, images: map[string]bool{"acts:1": true}, taken: map[string]bool{},
		startDelay: map[string]time.Duration{}, ignoresStop: map[string]bool{}, stuck: map[string]bool{}, startErr: map[string]error{},
		started: map[string]int{}, subscribers: map[*eventSubscriber]bool{},
	}
}

func hasLabels(have, want map[string]string) bool {
	for k, v := range want {
		if have[k] != v {
			return false
		}
	}
	return true
}

func holdsPort(c worker.Container) bool {
	return c.State == "running" || c.State == "paused" || c.State == "removing"
}

func (m *fakeEngine) Run(ctx context.Context, s worker.Spec) (worker.Container, error) {
	id, err := m.create(s)
	if err != nil {
		return worker.Container{}, err
	}
	if s.WaitForSlot != nil {
		if err := s.WaitForSlot(); err != nil {
			return worker.Container{}, errors.Join(err, m.Kill(ctx, id))
		}
	}
	m.mu.Lock()
	wait := m.startDelay[s.Name]
	m.mu.Unlock()
	if wait > 0 {
		select {
		case <-ctx.Done():
			return worker.Container{}, ctx.Err() // it stays in state created
		case <-time.After(wait):
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	b := m.containers[id]
	if b == nil {
		return worker.Container{}, errStart
	}
	if b.State == "running" {
		return copyContainer(b), nil
	}
	port := fmt.Sprintf("%s:%d", s.HostIP, s.HostPort)
	for _, o := range m.containers {
		if o != b && (holdsPort(o.Container) || time.Now().Before(o.until)) && fmt.Sprintf("%s:%d", o.HostIP, o.HostPort) == port {
			err = fmt.Errorf("%w: %s by %s", errPort, port, o.Name)
		}
	}
	switch {
	case m.down:
		err = errDown
	case m.taken[port]:
		err = errPort
	case err == nil:
		err = m.startErr[s.Image]
	}
	if err != nil {
		delete(m.containers, id)
		return worker.Container{}, err
	}
	b.State, b.Addr = "running", fmt.Sprintf("172.17.0.%d:%d", m.serial%250+2, s.ContainerPort)
	b.log, b.Exposes = "started "+s.Name+"\n", m.exposes
	m.starts++
	m.started[s.Name+" "+s.Labels[worker.LabelCreated]]++
	m.publish(b, "start")
	return copyContainer(b), nil
}

func (m *fakeEngine) create(s worker.Spec) (string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case m.down:
		return "", errDown
	case !m.images[s.Image]:
		return "", fmt.Errorf("%w: %s", errImage, s.Image)
	}
	for id, b := range m.containers {
		if b.Name != s.Name {
			continue
		}
		if !hasLabels(b.Labels, s.Labels) {
			return "", fmt.Errorf("%w: %s", errName, id)
		}
		if b.State == "running" {
			return id, nil
		}
		delete(m.containers, id)
	}
	m.serial++
	id := fmt.Sprintf("id%04d", m.serial)
	m.containers[id] = &fakeContainer{Container: worker.Container{
		ID: id, Name: s.Name, Image: s.Image, Labels: maps.Clone(s.Labels), State: "created",
		HostIP: s.HostIP, HostPort: s.HostPort, Created: time.Now(),
	}}
	return id, nil
}

func copyContainer(b *fakeContainer) worker.Container {
	c := b.Container
	c.Labels = maps.Clone(c.Labels)
	return c
}

func (m *fakeEngine) List(_ context.Context, labels map[string]string) ([]worker.Container, error) {
	out, lag, err := m.snapshot(labels)
	if lag > 0 {
		virtualSleep(lag) // the result is stale by the time it is returned
	}
	return out, err
}

func (m *fakeEngine) snapshot(labels map[string]string) ([]worker.Container, time.Duration, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lists++
	if m.down {
		return nil, m.listDelay, errDown
	}
	var out []worker.Container
	for _, id := range slices.Sorted(maps.Keys(m.containers)) {
		if hasLabels(m.containers[id].Labels, labels) {
			c := copyContainer(m.containers[id])
			if time.Now().Before(m.containers[id].until) {
				c.State, c.ExitCode, c.Reason, c.Addr = "running", 0, "", "172.17.0.1:1"
			}
			out = append(out, c)
		}
	}
	return out, m.listDelay, nil
}

func (m *fakeEngine) Kill(_ context.Context, id string) error {
	m.waitForLinger(id)
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, b := range m.containers {
		if b.Name == id {
			id = b.ID
		}
	}
	if b := m.containers[id]; b != nil && m.stuck[b.Name] {
		return errStuck
	}
	if m.down {
		return errDown
	}
	m.exit(id, cmp.Or(m.killExitCode, 137), "")
	m.remove(id)
	return nil
}

// waitForLinger waits until an exited container has released its resources, as Docker does.
func (m *fakeEngine) waitForLinger(id string) {
	var wait time.Duration
	m.locked(func() {
		if b := m.containers[id]; b != nil {
			wait = time.Until(b.until)
		}
	})
	if wait > 0 {
		virtualSleep(wait)
	}
}

func (m *fakeEngine) Stop(ctx context.Context, id string, grace time.Duration) error {
	m.waitForLinger(id)
	m.mu.Lock()
	b := m.containers[id]
	ignores := b != nil && (m.ignoresStop[b.Name] || b.State == "paused") // a paused process cannot handle signals
	m.mu.Unlock()
	if ignores {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(grace):
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.down {
		return errDown
	}
	m.exit(id, 0, "")
	m.remove(id)
	return nil
}

func (m *fakeEngine) Logs(ctx context.Context, id string, _ worker.Output, w io.Writer) error {
	m.mu.Lock()
	b, busy := m.containers[id], m.logsDelay
	m.mu.Unlock()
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

func (m *fakeEngine) Events(ctx context.Context, labels map[string]string) <-chan worker.Event {
	ctx, stop := context.WithCancel(ctx)
	r := &eventSubscriber{labels: labels, out: make(chan worker.Event, 64), stop: stop}
	out := make(chan worker.Event)
	m.mu.Lock()
	if m.down {
		stop()
	}
	m.subscribers[r] = true
	m.mu.Unlock()
	go func() {
		defer close(out)
		defer func() {
			m.mu.Lock()
			delete(m.subscribers, r)
			m.mu.Unlock()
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

// publish sends an event, which slow subscribers lose. The caller holds m.mu.
func (m *fakeEngine) publish(b *fakeContainer, kind string) {
	labels := maps.Clone(b.Labels)
	if kind == "die" && labels != nil && b.ExitCode >= 0 {
		labels["exitCode"] = fmt.Sprint(b.ExitCode)
	}
	for r := range m.subscribers {
		if m.dropEvents || !hasLabels(b.Labels, r.labels) {
			continue
		}
		select {
		case r.out <- worker.Event{Name: b.Name, ID: b.ID, Kind: kind, Labels: labels, At: time.Now().Add(m.eventSkew)}:
		default:
		}
	}
}

func (m *fakeEngine) exit(id string, code int, reason string) {
	if b := m.containers[id]; b != nil && holdsPort(b.Container) {
		b.State, b.ExitCode, b.Reason, b.Addr = "exited", code, reason, ""
		b.until = time.Now().Add(m.linger)
		if reason != "" {
			m.publish(b, "oom")
		}
		m.publish(b, "die")
	}
}

func (m *fakeEngine) remove(id string) {
	if b := m.containers[id]; b != nil {
		delete(m.containers, id)
		m.publish(b, "destroy")
	}
}

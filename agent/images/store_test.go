package images

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
)

const pinned, byHand = "sha256:d16e", "1:f1"

// cluster is a table that whoever proposes writes.
type cluster struct {
	*fsm.Store
	mu    sync.Mutex
	index uint64
}

func (c *cluster) Propose(_ context.Context, cmd fsm.Command) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.index++
	data, err := fsm.Encode(time.Now().UnixMilli(), cmd)
	if err != nil {
		return nil, err
	}
	result := c.Apply(c.index, 1, data)
	if err, ok := result.(error); ok {
		return nil, err
	}
	return result, nil
}

// machine is an engine, its registry and the other nodes, as far as the keeper sees them.
type machine struct {
	mu       sync.Mutex
	images   map[string]Local
	pulls    int
	pull     func(ctx context.Context) error
	archives int
	down     bool
	saved    []byte
	others   string // for what the other nodes have their images
	free     int64  // bytes on a disk of 100 GB; 0 is all of them
}

func (m *machine) room(string) (free, total int64, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return cmp.Or(m.free, 100<<30), 100 << 30, nil
}

func (m *machine) Image(_ context.Context, name string) (Local, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.down {
		return Local{}, errors.New("it is down")
	}
	return m.images[name], nil
}
func (m *machine) have(name string, i Local) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.images[name], m.images[i.ID] = i, i
}
func (m *machine) Tag(ctx context.Context, id, name string) error {
	i, _ := m.Image(ctx, id)
	m.have(name, i)
	return nil
}
func (m *machine) Untag(_ context.Context, name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.images, name)
	return nil
}
func (m *machine) Names(_ context.Context, repository string) (names []string, _ error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for name := range m.images {
		if strings.HasPrefix(name, repository+":") {
			names = append(names, name)
		}
	}
	return names, nil
}
func (m *machine) Save(context.Context, string) (io.ReadCloser, error) {
	return io.NopCloser(bytes.NewReader(m.saved)), nil
}
func (m *machine) Stack(context.Context, []string) (int, error) { return 1, nil }
func (m *machine) Platform(context.Context) (string, error)     { return "linux/arm64", nil }
func (m *machine) Load(_ context.Context, r io.Reader) error {
	b, err := io.ReadAll(r)
	name, fingerprint, _ := strings.Cut(string(b), " ")
	m.have(name, Local{ID: "loaded", Fingerprint: fingerprint})
	return err
}
func (m *machine) Pinned(name, digest string) string { return name + "@" + digest }
func (m *machine) Pull(ctx context.Context, name, digest string, progress func(done, total int64)) error {
	m.mu.Lock()
	m.pulls++
	m.mu.Unlock()
	progress(1, 2)
	if err := m.pull(ctx); err != nil {
		return err
	}
	m.have(m.Pinned(name, digest), Local{ID: "pulled", Digest: digest})
	return nil
}
func (m *machine) About(context.Context, string, string) (Local, error) {
	return Local{Platform: cmp.Or(m.others, "linux/arm64/v8"), Size: 10}, nil
}
func (m *machine) Fetch(_ context.Context, node, key string, without int) (io.ReadCloser, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.archives++
	_, digits, _ := strings.Cut(key, ":")
	return io.NopCloser(strings.NewReader("orch/c1:" + digits + " " + key)), nil
}

// keeping runs a keeper of node n1 beside n2, with a service of that image, in a bubble.
func keeping(t *testing.T, m *machine, put fsm.PutService, f func(t *testing.T, c *cluster, s *Keeper)) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{Store: fsm.NewStore()}
		must := func(cmd fsm.Command) {
			if _, err := c.Propose(t.Context(), cmd); err != nil {
				t.Fatal(err)
			}
		}
		must(fsm.InitCluster{ClusterID: "c1", Level: fsm.NewestLevel})
		for _, id := range []string{"n1", "n2"} {
			must(fsm.PutNode{Node: fsm.Node{ID: id, Addr: id, APIAddr: id, RaftAddr: id}})
		}
		put.Spec = fsm.Spec{Name: "shop", Image: "shop:7"}.WithDefaults()
		must(put)
		if m.images == nil {
			m.images = map[string]Local{}
		}
		ctx, cancel := context.WithCancel(t.Context())
		s := New(Config{Node: "n1", Dir: dir, Life: ctx, Settled: func() bool { return true }, Disks: func() []string { return []string{"/"} }, Room: m.room, Repository: func() string { return "orch/c1" }, Logger: slog.New(slog.DiscardHandler)}, c, c, m, m, m)
		ended := make(chan error)
		go func() { ended <- s.Run(t.Context()) }() // it ends with its node
		f(t, c, s)
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}

func (c *cluster) copy(key string) fsm.Copy {
	i, _ := c.View().Image(key)
	return i.On("n1")
}

// TestPulledOnce, however many containers wait for it; the table is told how far it is.
func TestPulledOnce(t *testing.T) {
	m := &machine{pull: func(ctx context.Context) error {
		select {
		case <-time.After(time.Minute): // more than any one start may take
		case <-ctx.Done():
		}
		return ctx.Err()
	}}
	keeping(t, m, fsm.PutService{Digest: pinned}, func(t *testing.T, c *cluster, s *Keeper) {
		sv, _ := c.View().Service("shop")
		var waiting sync.WaitGroup
		for range 10 {
			waiting.Go(func() {
				if id, why, err := s.ID(t.Context(), sv.Newest()); id != "pulled" || why != "" || err != nil {
					t.Errorf("%q, %q, %v", id, why, err)
				}
			})
		}
		time.Sleep(10 * time.Second)
		if got := c.copy(pinned); got.Has || got.Failed || !strings.Contains(got.Reason, "pulling shop:7, 1B of 2B") {
			t.Errorf("while it is pulled the table says %+v", got)
		}
		waiting.Wait()
		synctest.Wait()
		if got := c.copy(pinned); !got.Has || m.pulls != 1 {
			t.Errorf("%+v after %d pulls", got, m.pulls)
		}
	})
}

// TestFromANode: where the registry refuses, and where there is none, a node that has the image
// gives it, as soon as one does.
func TestFromANode(t *testing.T) {
	for _, key := range []string{pinned, byHand} {
		m := &machine{pull: func(context.Context) error { return errors.New("it says 401") }}
		m.images = map[string]Local{"shop:7": {ID: "mine", Fingerprint: "1:other"}} // by that name, and another one
		put := fsm.PutService{Digest: pinned}
		if key == byHand {
			put = fsm.PutService{Fingerprint: byHand}
		}
		keeping(t, m, put, func(t *testing.T, c *cluster, s *Keeper) {
			sv, _ := c.View().Service("shop")
			time.Sleep(time.Minute)
			id, why, err := s.ID(t.Context(), sv.Newest())
			if id != "" || why == "" || err != nil || !c.copy(key).Failed {
				t.Errorf("%s: nobody has it: %q, %q, %v; %+v", key, id, why, err, c.copy(key))
			}
			if _, err := c.Propose(t.Context(), fsm.HaveImage{Node: "n2", Key: key, Has: true}); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			if got := c.copy(key); !got.Has || !strings.Contains(got.Reason, "from n2") || m.archives != 1 {
				t.Errorf("%s: %+v after %d archives", key, got, m.archives)
			}
		})
	}
}

// TestOfItsOwnKind: machines of two kinds that build for themselves run what each has built.
func TestOfItsOwnKind(t *testing.T) {
	m := &machine{others: "linux/amd64", images: map[string]Local{}}
	keeping(t, m, fsm.PutService{Fingerprint: byHand}, func(t *testing.T, c *cluster, s *Keeper) {
		if _, err := c.Propose(t.Context(), fsm.HaveImage{Node: "n2", Key: byHand, Has: true}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if got := c.copy(byHand); got.Has || !strings.Contains(got.Reason, "n1 is linux/arm64") {
			t.Errorf("it has built none: %+v", got)
		}
		m.have("shop:7", Local{ID: "own", Fingerprint: "1:own"})
		time.Sleep(2 * maxRetryDelay)
		sv, _ := c.View().Service("shop")
		if id, why, err := s.ID(t.Context(), sv.Newest()); id != "own" || why != "" || err != nil || !c.copy(byHand).Has {
			t.Errorf("%q, %q, %v; %+v", id, why, err, c.copy(byHand))
		}
	})
}

// TestLeftAlone: a registry that wants to be is not asked before.
func TestLeftAlone(t *testing.T) {
	m := &machine{pull: func(context.Context) error { return Later{errors.New("too many"), time.Now().Add(time.Hour)} }}
	keeping(t, m, fsm.PutService{Digest: pinned}, func(t *testing.T, c *cluster, _ *Keeper) {
		time.Sleep(59 * time.Minute)
		m.mu.Lock()
		pulls := m.pulls
		m.mu.Unlock()
		if pulls != 1 || !c.copy(pinned).Failed {
			t.Errorf("%d pulls, %+v", pulls, c.copy(pinned))
		}
		time.Sleep(2 * time.Minute)
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.pulls != 2 {
			t.Errorf("%d pulls after an hour", m.pulls)
		}
	})
}

// TestStalledPullIsGivenUp, and tried again.
func TestStalledPullIsGivenUp(t *testing.T) {
	m := &machine{pull: func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }}
	keeping(t, m, fsm.PutService{Digest: pinned}, func(t *testing.T, c *cluster, _ *Keeper) {
		time.Sleep(stallTimeout + maxRetryDelay)
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.pulls != 2 {
			t.Errorf("%d pulls", m.pulls)
		}
	})
}

// TestRemovedFromOutside: an image that somebody has removed is fetched again, and an engine
// that does not answer says nothing of what it has.
func TestRemovedFromOutside(t *testing.T) {
	m := &machine{pull: func(context.Context) error { return nil }}
	keeping(t, m, fsm.PutService{Digest: pinned}, func(t *testing.T, c *cluster, s *Keeper) {
		synctest.Wait()
		m.mu.Lock()
		m.down = true
		m.mu.Unlock()
		time.Sleep(5 * checkInterval)
		if !c.copy(pinned).Has || m.pulls != 1 {
			t.Errorf("the engine was down: %+v after %d pulls", c.copy(pinned), m.pulls)
		}
		m.mu.Lock()
		m.down, m.images = false, map[string]Local{}
		m.mu.Unlock()
		sv, _ := c.View().Service("shop")
		if id, why, err := s.ID(t.Context(), sv.Newest()); id != "pulled" || why != "" || err != nil || m.pulls != 2 {
			t.Errorf("%q, %q, %v after %d pulls", id, why, err, m.pulls)
		}
	})
}

// TestPushedInPieces: an upload goes on where it was, and a layer that is damaged is refused.
func TestPushedInPieces(t *testing.T) {
	m := &machine{pull: func(context.Context) error { return errors.New("no") }}
	keeping(t, m, fsm.PutService{Digest: pinned}, func(t *testing.T, _ *cluster, s *Keeper) {
		o := Offer{Name: "shop:8", Key: byHand, Layers: []string{digestOf(low), digestOf(high)}, Platform: "linux/arm64", Size: 10}
		asked := func(context.Context, string) (Machine, error) {
			return Machine{Layers: 1, Platform: "linux/arm64"}, nil
		}
		wants := func(want int64) {
			t.Helper()
			got, err := s.Offered(t.Context(), o, asked)
			if from, ok := got.Layers[digestOf(high)]; err != nil || got.Has || len(got.Layers) != 1 || !ok || from != want {
				t.Errorf("%v, %v; want the upper layer from byte %d", got, err, want)
			}
		}
		size := int64(len(high))
		for _, bad := range []Offer{{Key: o.Key, Layers: []string{"../../../../tmp/x"}}, {Key: "1:../x", Layers: o.Layers}, {Key: pinned, Layers: o.Layers}, {Key: o.Key}} {
			if w, err := s.Offered(t.Context(), bad, asked); !errors.Is(err, ErrOffer) {
				t.Errorf("%+v is taken: %+v, %v", bad, w, err)
			}
		}
		if err := s.Layer(o.Key, o.Layers[1], 0, size, strings.NewReader("")); !errors.Is(err, ErrOffer) {
			t.Errorf("never offered: %v", err)
		}
		wants(0)
		if err := s.Layer(o.Key, o.Layers[1], 0, 1<<60, strings.NewReader("")); !errors.Is(err, ErrOffer) || !strings.Contains(err.Error(), "no room") {
			t.Errorf("a layer that no disk holds: %v", err)
		}
		broken := io.MultiReader(strings.NewReader(string(high[:100])), iotestErr{})
		if err := s.Layer(o.Key, o.Layers[1], 0, size, broken); err == nil {
			t.Error("a line that broke is no error")
		}
		wants(100)
		if err := s.Layer(o.Key, o.Layers[1], 100, size, strings.NewReader(strings.Repeat("x", len(high)-100))); !errors.Is(err, ErrOffer) || !strings.Contains(err.Error(), "damaged") {
			t.Errorf("another layer: %v", err)
		}
		wants(0)
		if err := s.Layer(o.Key, o.Layers[1], 0, size, strings.NewReader(string(high))); err != nil {
			t.Error(err)
		}
		if got, err := s.Offered(t.Context(), o, asked); err != nil || got.Has || len(got.Layers) != 0 {
			t.Errorf("all has come: %v, %v", got, err)
		}
		if err := s.Pushed(t.Context(), o, nil); !errors.Is(err, ErrOffer) || !strings.Contains(err.Error(), "configuration") {
			t.Errorf("without its configuration: %v", err)
		}
		o.Platform = "linux/amd64"
		if _, err := s.Offered(t.Context(), o, asked); !errors.Is(err, ErrOffer) || !strings.Contains(err.Error(), "n1 is linux/arm64") {
			t.Errorf("for another processor: %v", err)
		}
	})
}

// TestOldImagesGo a while after the last revision that named them, and nothing else does.
func TestOldImagesGo(t *testing.T) {
	m := &machine{pull: func(context.Context) error { return nil }, images: map[string]Local{"orch/c1:old": {ID: "old"}, "mine:1": {ID: "mine"}}}
	keeping(t, m, fsm.PutService{Digest: pinned}, func(t *testing.T, _ *cluster, s *Keeper) {
		gone := func(name string) bool { i, _ := m.Image(t.Context(), name); return i.ID == "" }
		time.Sleep(unusedImageTTL - checkInterval)
		if gone("orch/c1:old") {
			t.Error("it went at once")
		}
		time.Sleep(3 * checkInterval)
		if !gone("orch/c1:old") || gone("mine:1") || gone(s.localName(pinned)) {
			t.Errorf("left are %v", m.images)
		}
	})
}

// TestShortDisk: where there is little room what former revisions had goes, and nothing that
// is needed now.
func TestShortDisk(t *testing.T) {
	m := &machine{pull: func(context.Context) error { return nil }}
	keeping(t, m, fsm.PutService{Digest: pinned}, func(t *testing.T, c *cluster, s *Keeper) {
		synctest.Wait()
		next := fsm.PutService{Spec: fsm.Spec{Name: "shop", Image: "shop:7"}.WithDefaults(), Digest: "sha256:d17e"}
		if _, err := c.Propose(t.Context(), next); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * unusedImageTTL)
		if !c.copy(pinned).Has || !c.copy(next.Digest).Has {
			t.Errorf("with room enough: %+v", c.View().Images)
		}
		m.mu.Lock()
		m.free = 1 << 30
		m.mu.Unlock()
		time.Sleep(2 * checkInterval)
		if reason, since := s.Short(); !strings.Contains(reason, "1.074GB of 107.4GB are free") || since.IsZero() {
			t.Errorf("%q since %s", reason, since)
		}
		if c.copy(pinned).Has || !c.copy(next.Digest).Has || !strings.Contains(c.copy(pinned).Reason, "disk is short") {
			t.Errorf("with little room: %+v", c.View().Images)
		}
	})
}

// TestPushedIsSentWhole to a node that lacks layers which were not pushed, for others had them.
func TestPushedIsSentWhole(t *testing.T) {
	m := &machine{pull: func(context.Context) error { return errors.New("no") }, saved: saved(t).Bytes()}
	keeping(t, m, fsm.PutService{Digest: pinned}, func(t *testing.T, c *cluster, s *Keeper) {
		o := Offer{Name: "shop:8", Key: byHand, Layers: []string{digestOf(low), digestOf(high)}, Platform: "linux/arm64", Size: 10}
		if _, err := s.Offered(t.Context(), o, func(context.Context, string) (Machine, error) {
			return Machine{Layers: 1, Platform: "linux/arm64"}, nil
		}); err != nil {
			t.Fatal(err)
		}
		if err := s.Layer(o.Key, o.Layers[1], 0, int64(len(high)), bytes.NewReader(high)); err != nil {
			t.Fatal(err)
		}
		s.cache.items[o.Key].finish(config, nil)
		m.have(s.localName(o.Key), Local{ID: "i8", Fingerprint: o.Key, Layers: o.Layers, Size: 10})
		if _, err := c.Propose(t.Context(), fsm.KeepImage{Key: o.Key, Name: o.Name}); err != nil {
			t.Fatal(err)
		}
		for without, want := range []bool{true, false} {
			var out bytes.Buffer
			if err := s.Send(t.Context(), o.Key, without, &out); err != nil {
				t.Errorf("without %d: %v", without, err)
			}
			if names := namesIn(t, &out); strings.Contains(names, digestHex(digestOf(low))) != want || !strings.Contains(names, digestHex(digestOf(high))) {
				t.Errorf("without %d: %s", without, names)
			}
		}
	})
}

type iotestErr struct{}

func (iotestErr) Read([]byte) (int, error) { return 0, io.ErrUnexpectedEOF }

package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"sync"
	"testing"

	"orch/fsm/appspec"
)

func applyToStore(t *testing.T, s *Store, index uint64, c Command) any {
	t.Helper()
	data, err := Encode(int64(index)*1000, c)
	if err != nil {
		t.Fatal(err)
	}
	return s.Apply(index, 1, data)
}

func TestStoreNotifiesOnChangesOnly(t *testing.T) {
	s := NewStore()
	changed, end := s.Subscribe()
	defer end()
	addr := Node{ID: "n1", RaftAddr: "r", APIAddr: "a"}
	applyToStore(t, s, 1, PutNode{Node: addr})
	applyToStore(t, s, 2, PutService{Spec: appspec.Spec{Name: "acts", Image: "acts"}.WithDefaults()})
	<-changed
	if got := applyToStore(t, s, 3, TakeTurns{Service: "acts", Node: "n1", Epoch: 1, Seq: 1, Count: 3}); got != uint64(0) {
		t.Errorf("turns: %v", got)
	}
	select {
	case <-changed:
		t.Error("TakeTurns notified subscribers, which would wake every reader on each lease")
	default:
	}
	if err, ok := applyToStore(t, s, 4, RemoveNode{ID: "n9"}).(error); !ok || !errors.Is(err, ErrNoSuchNode) {
		t.Errorf("a refusal came as %v", err)
	}
	if v := s.View(); v.Applied != 4 || v.Changed != 2 {
		t.Errorf("applied %d, changed %d", v.Applied, v.Changed)
	}
}

// A reader that subscribes, reads, and rereads on each notification sees the last change, however
// notifications are coalesced.
func TestNoChangeIsMissed(t *testing.T) {
	const changes = 300
	s := NewStore()
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			changed, end := s.Subscribe()
			defer end()
			for last := uint64(0); last < changes; {
				v := s.View()
				if v.Changed < last || len(v.Events) != int(v.Changed) {
					t.Errorf("from change %d to %d with %d events", last, v.Changed, len(v.Events))
					return
				}
				if last = v.Changed; last == changes {
					return
				}
				select {
				case <-changed:
				case <-t.Context().Done():
					t.Errorf("no notification after change %d", last)
					return
				}
			}
		})
		wg.Go(func() {
			for range changes { // short-lived subscribers must not block others
				_, end := s.Subscribe()
				end()
				end()
			}
		})
		wg.Go(func() {
			for v := s.View(); v.Applied < changes; v = s.View() {
				if err := s.Snapshot()(io.Discard); err != nil {
					t.Error(err)
				}
			}
		})
	}
	for i := uint64(1); i <= changes; i++ {
		applyToStore(t, s, i, Note{ID: fmt.Sprint(i), What: "note"})
	}
	wg.Wait()
}

// At most one notification is queued, the writer never blocks, and nothing arrives after
// unsubscribing.
func TestSubscription(t *testing.T) {
	s := NewStore()
	changed, end := s.Subscribe()
	unsubscribed, endSilent := s.Subscribe()
	endSilent()
	for i := uint64(1); i <= 3; i++ {
		applyToStore(t, s, i, Note{What: "note"})
	}
	<-changed
	select {
	case <-changed:
		t.Error("three changes queued more than one notification")
	case <-unsubscribed:
		t.Error("got a notification after unsubscribing")
	default:
	}
	var b bytes.Buffer
	if err := s.Snapshot()(&b); err != nil {
		t.Fatal(err)
	}
	if err := s.Restore(&b); err != nil {
		t.Fatal(err)
	}
	select {
	case <-changed:
	default:
		t.Error("Restore did not notify subscribers")
	}
	end()
	applyToStore(t, s, 4, Note{What: "note"})
	select {
	case <-changed:
		t.Error("got a notification after unsubscribing")
	default:
	}
}

// Skipping the command would make the node diverge.
func TestStoreStopsAtAnUnknownCommand(t *testing.T) {
	s := NewStore()
	applyToStore(t, s, 1, InitCluster{ClusterID: "c"})
	data, err := Encode(1, RemoveNode{ID: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	data[1] = 9
	sum := checksum(data)
	data[2], data[3], data[4], data[5] = byte(sum>>24), byte(sum>>16), byte(sum>>8), byte(sum)
	if err, ok := s.Apply(2, 1, data).(error); !ok || !errors.Is(err, ErrUnknownCommand) {
		t.Fatalf("result %v", err)
	}
	if !errors.Is(s.Fatal(), ErrUnknownCommand) {
		t.Errorf("fatal: %v", s.Fatal())
	}
	applyToStore(t, s, 3, InitCluster{ClusterID: "c"})
	if s.View().Applied != 1 {
		t.Error("the store continued after an entry that it could not apply")
	}
}

func TestFailedRestoreKeepsTheState(t *testing.T) {
	s := NewStore()
	applyToStore(t, s, 1, InitCluster{ClusterID: "c"})
	before := snapshotBytes(t, s.View())
	withHeader := func(body string) []byte {
		b := binary.BigEndian.AppendUint32([]byte(snapshotMagic), crc32.Checksum([]byte(body), castagnoli))
		return append(b, body...)
	}
	flipped := bytes.Clone(before)
	flipped[bytes.LastIndexByte(flipped, 'c')] = 'd'
	for name, b := range map[string][]byte{
		"a changed byte": flipped, "a newer field": withHeader(`{"new":1}`), "trailing JSON": withHeader(`{}{}`), "an extra brace": withHeader(`{}}`),
		"no state": withHeader(``), "nothing": nil, "another file": []byte("not a snapshot at all"), "cut off": before[:len(before)-1],
		"an invariant broken": snapshotBytes(t, &State{Applied: 1, Containers: []Container{{Service: "none", Number: 1}}}),
	} {
		if err := s.Restore(bytes.NewReader(b)); !errors.Is(err, ErrSnapshot) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if !bytes.Equal(before, snapshotBytes(t, s.View())) {
		t.Error("a failed restore changed the state")
	}
	if err := s.Restore(bytes.NewReader(before)); err != nil || s.View().ClusterID != "c" {
		t.Errorf("a good one: %v", err)
	}
}

// bigState returns a busy cluster: the given number of rows in four services on three nodes, with
// full request buckets and a full event log.
func bigState(b *testing.B, rows int) *State {
	b.Helper()
	s := &State{Stamp: 1_000_000}
	for i := range 3 {
		addr := fmt.Sprintf("10.0.0.%d", i+1)
		s = mustApply(b, s, PutNode{Node: Node{ID: fmt.Sprint("n", i), Addr: addr, RaftAddr: addr + ":7481", APIAddr: addr + ":7480"}})
	}
	for i := range 4 {
		s = mustApply(b, s, PutService{Spec: appspec.Spec{Name: fmt.Sprint("s", i), Image: "acts:1"}.WithDefaults()})
	}
	for i := range rows {
		c := Place{Service: fmt.Sprint("s", i%4), Number: i/4 + 1, Node: fmt.Sprint("n", i%3), Port: 8000 + i, Reason: "65 requests in 2m0s, 20 a container"}
		s = mustApply(b, s, c)
		s = mustApply(b, s, Observe{Node: c.Node, Service: c.Service, Number: c.Number, Generation: 1, Phase: Running, LocalAddr: "172.17.0.2:8000"})
		r, _ := s.Container(c.Service, c.Number)
		s = mustApply(b, s, SetStatus{Row: r.Row(), Status: true, Reason: "healthy"})
	}
	for i := range 300 {
		s = mustApply(b, s, TakeTurns{Service: "s0", Node: "n0", Epoch: 1, Seq: uint64(i + 1), Count: 10, Served: 10})
	}
	for i := len(s.Events); i < MaxEvents; i++ {
		s = mustApply(b, s, Note{ID: fmt.Sprint(i), What: "note", Reason: "a line of about forty characters, say"})
	}
	return s
}

// BenchmarkTakeTurns is the command that a busy cluster applies all the time.
func BenchmarkTakeTurns(b *testing.B) {
	s := bigState(b, 100)
	c := TakeTurns{Service: "s0", Node: "n1", Epoch: 1, Count: 10, Served: 10}
	b.ReportAllocs()
	for b.Loop() {
		c.Seq++
		next, _, err := Apply(s, s.Applied+1, 1, s.Stamp+20, c)
		if err != nil {
			b.Fatal(err)
		}
		s = next
	}
}

// BenchmarkSetStatus is a command that copies the rows and adds an event.
func BenchmarkSetStatus(b *testing.B) {
	s := bigState(b, 100)
	b.ReportAllocs()
	for b.Loop() {
		r, _ := s.Container("s2", 7)
		next, _, err := Apply(s, s.Applied+1, 1, s.Stamp+20, SetStatus{Row: r.Row(), Status: !r.Status, Reason: "health answered 500"})
		if err != nil {
			b.Fatal(err)
		}
		s = next
	}
}

// BenchmarkStoreApply is a TakeTurns from the bytes of the log to the new view.
func BenchmarkStoreApply(b *testing.B) {
	s := NewStore()
	s.current.Store(bigState(b, 100))
	c := TakeTurns{Service: "s0", Node: "n1", Epoch: 1, Count: 10, Served: 10}
	b.ReportAllocs()
	for b.Loop() {
		c.Seq++
		v := s.View()
		data, err := Encode(v.Stamp+20, c)
		if err != nil {
			b.Fatal(err)
		}
		if _, ok := s.Apply(v.Applied+1, 1, data).(uint64); !ok {
			b.Fatal("no turn")
		}
	}
}

// BenchmarkRotation measures what each node recomputes when the table changes.
func BenchmarkRotation(b *testing.B) {
	s := bigState(b, 100)
	b.ReportAllocs()
	for b.Loop() {
		if len(s.Rotation("s0")) != 25 {
			b.Fatal("not all are healthy")
		}
	}
}

func BenchmarkWriteSnapshot(b *testing.B) {
	s := bigState(b, 100)
	b.SetBytes(int64(len(snapshotBytes(b, s))))
	b.ReportAllocs()
	for b.Loop() {
		if err := WriteSnapshot(io.Discard, s); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkReadSnapshot(b *testing.B) {
	data := snapshotBytes(b, bigState(b, 100))
	b.SetBytes(int64(len(data)))
	b.ReportAllocs()
	for b.Loop() {
		if _, err := ReadSnapshot(bytes.NewReader(data)); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkDigest(b *testing.B) {
	s := bigState(b, 100)
	b.SetBytes(int64(len(snapshotBytes(b, s))))
	for b.Loop() {
		s.Digest()
	}
}

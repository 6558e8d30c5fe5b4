package chaos

import (
	"bytes"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"orch/fsm"
	"orch/scripts/chaos/observed"
)

const second = int64(1e6)

// passingRecord is a record of a leader that was killed after 5 s, in which everything has held: n2 led on,
// and one container was out of rotation for a second.
func passingRecord(t *testing.T) *Record {
	t.Helper()
	r := &Record{Case: "leader-killed", Seed: 7, Began: 100 * second, Ended: 120 * second, Wanted: 3, RecoveryLimit: 30 * second, Recovered: 110 * second,
		Injections: []Injection{{Fault: "orchd is killed", Node: "n1", IP: "10.0.0.1", KillsContainers: true, From: 105 * second, Injected: 105*second + 200_000}},
		Ledger:     LedgerVersion{4, "x"},
		Elections:  []Election{{2, "n1", second}, {3, "n2", 106*second + 1}},
	}
	for i := range 3 {
		id := fmt.Sprintf("n%d", i+1)
		n := Node{ID: id, IP: "10.0.0." + id[1:], Before: observed.Sample{At: 1, Goroutines: 200, Descriptors: 50, Memory: 60 << 20, Disk: 20}}
		n.After = n.Before
		for at := r.Began; at < r.Ended; at += 200_000 {
			l := observed.Sample{At: at + int64(i), Applied: uint64(at / 1000), IsLeader: id == "n1" && at < 105*second || id == "n2" && at >= 106*second}
			for c := 1; c <= 3; c++ {
				out := c == 1 && at >= 106*second && at < 107*second
				l.Rows = append(l.Rows, observed.Row{Service: serviceName, Number: c, Node: fmt.Sprintf("n%d", c), Port: 8200 + c, Status: !out, Generation: 1})
			}
			n.Samples = append(n.Samples, l)
		}
		r.Nodes = append(r.Nodes, n)
		r.FinalStates = append(r.FinalStates, passingFinalState(t, id))
	}
	for i := range 2000 {
		r.Requests = append(r.Requests, observed.Request{At: r.Began + int64(i)*10_000, Took: 5000, To: "10.0.0.2", Code: 200, Container: "chaos/1", Turn: fmt.Sprintf("%d leased", i)})
	}
	r.Requests = append(r.Requests, observed.Request{At: 105*second - 1000, Took: 90_000, To: "10.0.0.1", Fault: "EOF"},
		observed.Request{At: 107 * second, Took: 5000, To: "10.0.0.1", Code: 200, Turn: "5 local"})
	r.Writes = []observed.Write{
		{At: 101 * second, Ended: 102 * second, Why: "a-1", Revision: 5},
		{At: 101 * second, Why: "b-1", Fault: "outcome unknown"}, // it was the sixth
		{At: 102 * second, Why: "c-1", Fault: "outcome unknown"}, // it never came to pass
		{At: 103 * second, Ended: 104 * second, Why: "a-2", Revision: 7},
		{At: 103 * second, Ended: 104 * second, Why: "b-2", Refused: true},
	}
	return r
}

// passingFinalState is what a node has at the end: one container of chaos, and the ledger at revision 7.
func passingFinalState(t *testing.T, id string) FinalState {
	t.Helper()
	s := &fsm.State{Level: fsm.NewestLevel, ClusterID: "c", Applied: 900, Term: 3}
	for i := range 3 {
		n := fmt.Sprintf("n%d", i+1)
		s.Nodes = append(s.Nodes, fsm.Node{ID: n, Status: fsm.NodeAlive})
		s.Containers = append(s.Containers, fsm.Container{Service: serviceName, Number: i + 1, Generation: 1, Node: n, Port: 8201 + i, Status: true, Desired: fsm.Running, Observed: fsm.Running, Build: 1, Created: 1, Index: 1})
	}
	s.Services = []fsm.Service{
		{Name: serviceName, Inside: 1, Revisions: []fsm.Revision{{Number: 1, Build: 1, Outcome: fsm.Good}}},
		{Name: ledgerName, Inside: 2, Revisions: []fsm.Revision{{Number: 6, Build: 1, Why: "b-1"}, {Number: 7, Build: 1, Why: "a-2"}}},
	}
	sv := &s.Services[0]
	sv.Spec.Scale, sv.Decision.Desired = fsm.Scale{Min: 1, Max: 9, RequestsPerContainer: 800, Window: fsm.Duration(time.Minute)}, 3
	sv.Revisions[0].Spec = sv.Spec
	for at := range int64(20) { // by a clock of its own
		sv.Buckets = append(sv.Buckets, fsm.Bucket{Second: 400 + at, Count: 100})
	}
	s.Inside = 2
	number := int(id[1] - '0')
	return FinalState{Node: id, State: s, Bytes: []byte("state"), Containers: []Container{{Name: "orch-" + id, Service: serviceName, Number: number, Port: 8200 + number}}}
}

// Each promise can be broken, by this alone.
func TestEveryPropertyCanFail(t *testing.T) {
	extra := []property{leaderChanges, noReplacements, samePorts, keepsServing, oneElection, healthyDuringFault}
	if found := Verify(passingRecord(t), extra...); len(found) > 0 {
		t.Fatalf("a sound record: %v", found)
	}
	covered := map[string]bool{}
	for _, c := range []struct {
		promise, want string
		breaks        func(*Record)
	}{
		{"what was acknowledged is on every node", "n2 knows of revision 6 at most", func(r *Record) {
			all := r.FinalStates[1].State.Services[1].Revisions
			r.FinalStates[1].State.Services[1].Revisions = all[:1]
		}},
		{"what was acknowledged is on every node", `n1 has "b-1" as revision 6`, func(r *Record) {
			r.Writes = append(r.Writes, observed.Write{At: 101 * second, Ended: 104 * second, Why: "c-1", Revision: 6})
		}},
		{"equal state at equal index", "n3 and n1 differ at index 900", func(r *Record) { r.FinalStates[2].Bytes = []byte("stale") }},
		{"equal state at equal index", "n2 stands at index 899, n1 at 900", func(r *Record) { r.FinalStates[1].State.Applied = 899 }},
		{"equal state at equal index", "2 of 3 nodes", func(r *Record) { r.FinalStates = r.FinalStates[:2] }},
		{"the invariants of the state", "share port 8201", func(r *Record) { r.FinalStates[0].State.Containers[1].Port = 8201 }},
		{"each turn is issued once", "turn 5 went to chaos/1 through 10.0.0.2 and to chaos/2 through 10.0.0.3", func(r *Record) {
			r.Requests = append(r.Requests, observed.Request{At: r.Began, To: "10.0.0.3", Code: 200, Container: "chaos/2", Turn: "5 exact"})
		}},
		{"writes are linearizable", "no order explains", func(r *Record) { r.Writes[0].Revision, r.Writes[3].Revision = 7, 5 }},
		{"writes are linearizable", "no order explains", func(r *Record) { r.Ledger.Revision = 2 }},         // two writes that nobody made
		{"writes are linearizable", "no order explains", func(r *Record) { r.Writes[1].At = 105 * second }}, // it began after the one that came next had ended
		{"one leader a term", "n1 and n3 were both elected in term 2", func(r *Record) { r.Elections = append(r.Elections, Election{2, "n3", second}) }},
		{"one leader a term", "no node tells", func(r *Record) { r.Elections = nil }},
		{"no two containers on one port, none without a row", "n1: orch-n1 and orch-old are both on port 8201", func(r *Record) {
			r.FinalStates[0].Containers = append(r.FinalStates[0].Containers, Container{"orch-old", serviceName, 1, 8201})
		}},
		{"no two containers on one port, none without a row", "n1: orch-old runs on port 8204 without a row", func(r *Record) {
			r.FinalStates[0].Containers = append(r.FinalStates[0].Containers, Container{"orch-old", serviceName, 4, 8204})
		}},
		{"no two containers on one port, none without a row", "n3: chaos/3 is called healthy and does not run", func(r *Record) { r.FinalStates[2].Containers = nil }},
		{"scaling as without the fault", "2500 requests were counted in the last 19s", func(r *Record) { r.FinalStates[0].State.Services[0].Buckets[9].Count = 700 }},
		{"scaling as without the fault", "100 requests were counted", func(r *Record) { r.FinalStates[0].State.Services[0].Buckets[19].Second += 300 }},
		{"scaling as without the fault", "4 containers were decided on, and the requests call for 3 to 3", func(r *Record) { r.FinalStates[0].State.Services[0].Decision.Desired = 4 }},
		{"scaling as without the fault", "2 containers were decided on", func(r *Record) { r.FinalStates[0].State.Services[0].Decision.Desired = 2 }},
		{healthyDuringFault.name, "2 of 3 containers were", func(r *Record) { r.Injections[0].Reverting = 106*second + 500_000 }},
		{oneElection.name, "there were 2", func(r *Record) { r.Elections = append(r.Elections, Election{4, "n3", 110 * second}) }},
		{"healed in time", "it took 54.8 s, 30 s are the bound", func(r *Record) { r.Recovered = 160 * second }},
		{"healed in time", "2 of 3 containers", func(r *Record) { r.Recovered, r.RecoveryError = 0, "2 of 3 containers" }},
		{"memory, disk, goroutines and descriptors as before", "n2 had 200 goroutines and has 400", func(r *Record) { r.Nodes[1].After.Goroutines = 400 }},
		{"memory, disk, goroutines and descriptors as before", "n2 had 50 descriptors and has 100", func(r *Record) { r.Nodes[1].After.Descriptors = 100 }},
		{"memory, disk, goroutines and descriptors as before", "n2 had 60 MiB and has 160", func(r *Record) { r.Nodes[1].After.Memory = 160 << 20 }},
		{"memory, disk, goroutines and descriptors as before", "n2 had 20 MiB on its disk and has 120", func(r *Record) { r.Nodes[1].After.Disk = 120 }},
		{"memory, disk, goroutines and descriptors as before", "n2 had 0 dead containers and has 9", func(r *Record) { r.Nodes[1].After.Dead = 9 }},
		{"only what was in flight on what died has failed", "9.00 s after the beginning, through 10.0.0.1, after 0.09 s: EOF", func(r *Record) {
			r.Requests = append(r.Requests, observed.Request{At: 109 * second, Took: 90_000, To: "10.0.0.1", Fault: "EOF"})
		}},
		{"only what was in flight on what died has failed", "6.50 s after the beginning", func(r *Record) { // it was out of rotation by then
			r.Injections[0].Hangs = true
			r.Requests = append(r.Requests, observed.Request{At: 106*second + 500_000, Took: 15 * second, To: "10.0.0.1", Fault: "timeout"})
		}},
		{"only what was in flight on what died has failed", "502", func(r *Record) { // too much load excuses a refusal only
			r.Injections = append(r.Injections, Injection{Overloads: true, From: 110 * second, Injected: 115 * second})
			r.Requests = append(r.Requests, observed.Request{At: 112 * second, To: "10.0.0.1", Code: 502, Fault: "502"})
		}},
		{"only what was in flight on what died has failed", "no request", func(r *Record) { r.Requests = nil }},
		{leaderChanges.name, "none was seen to", func(r *Record) {
			for i := range r.Nodes[1].Samples {
				r.Nodes[1].Samples[i].IsLeader = false
			}
		}},
		{noReplacements.name, "chaos/2 was on n2, port 8202, generation 1, and is on n2, port 8202, generation 2", func(r *Record) { changeLastSample(r, observed.Row{Generation: 2, Port: 8202}) }},
		{samePorts.name, "and is on n2, port 8209, generation 1", func(r *Record) { changeLastSample(r, observed.Row{Generation: 1, Port: 8209}) }},
		{keepsServing.name, `n1 has answered nothing for 15 s after "orchd is killed"`, func(r *Record) { r.Requests = r.Requests[:len(r.Requests)-1] }},
	} {
		r := passingRecord(t)
		c.breaks(r)
		found := Verify(r, extra...)
		if len(found) == 0 {
			t.Errorf("%s: not noticed: %s", c.promise, c.want)
		}
		reported := false
		for _, f := range found {
			reported = reported || f.Property == c.promise && strings.Contains(f.What, c.want)
		}
		if !reported {
			t.Errorf("%s: found %v, want %q", c.promise, found, c.want)
		}
		covered[c.promise] = true
	}
	for _, p := range append(extra, commonProperties...) {
		if !covered[p.name] {
			t.Errorf("nothing shows that %q can break", p.name)
		}
	}
}

// changeLastSample has the last look of all show the second container with another generation and port.
func changeLastSample(r *Record, as observed.Row) {
	samples := r.Nodes[2].Samples
	row := &samples[len(samples)-1].Rows[1]
	row.Generation, row.Port = as.Generation, as.Port
}

func TestMeasure(t *testing.T) {
	r := passingRecord(t)
	r.Injections[0].MachineLost, r.Injections[0].ClientsBack = true, 108*second
	r.Requests = append(r.Requests, observed.Request{At: 106 * second, To: "10.0.0.1", Fault: "connection refused"}, observed.Request{At: 106 * second, To: "10.0.0.3", Fault: "502"})
	n := Measure(r)
	if n.RequestCount != 2004 || n.Failed[causeMachineLost] != 2 || n.Failed["502"] != 1 {
		t.Errorf("%d requests, failed %v", n.RequestCount, n.Failed)
	}
	for what, f := range map[string]struct {
		got  *float64
		want float64
	}{"noticed": {n.Noticed, 1}, "new leader": {n.NewLeader, 1}, "out": {n.OutOfRotation, 1}, "healthy again": {n.HealthyAgain, 2}} {
		if f.got == nil || *f.got < f.want || *f.got > f.want+0.1 {
			t.Errorf("%s: %v, want %v", what, formatSeconds(f.got), f.want)
		}
	}
	r.Injections = nil
	if n := Measure(r); n.Noticed != nil || n.HealthyAgain != nil {
		t.Errorf("nothing was done, and it was noticed: %+v", n)
	}
}

func TestResultIsSavedAndPrinted(t *testing.T) {
	r, dir := passingRecord(t), t.TempDir()
	r.Requests = append(r.Requests, observed.Request{At: 109 * second, Took: 90_000, To: "10.0.0.1", Fault: "<502>"})
	result := Evaluate(Case{}, r)
	path, err := result.Save(dir)
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"leader-killed, seed 7", "orchd is killed (node 1)", ">node 2</text>", "<title>1 failed</title>"} {
		if !bytes.Contains(text, []byte(want)) {
			t.Errorf("the timeline lacks %q", want)
		}
	}
	for d := xml.NewDecoder(bytes.NewReader(text)); ; {
		if _, err := d.Token(); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatalf("the timeline is no XML: %v", err)
		}
	}
	numbers, err := os.ReadFile(strings.TrimSuffix(path, "svg") + "json")
	var back struct {
		Case     string
		Requests int
		Findings []Finding
	}
	if err := errors.Join(err, json.Unmarshal(numbers, &back)); err != nil || back.Case != r.Case || back.Requests != 2003 || len(back.Findings) != 1 {
		t.Errorf("%+v, %v", back, err)
	}
	var b strings.Builder
	if err := PrintTable(&b, []Result{result}); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"leader-killed  7     2003      2       1.0 s    1.0 s       1.0 s            2.0 s          BROKEN", "1 failed: " + causeInFlight, "1 failed: <502>", "BROKEN: only what was in flight"} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("the table lacks %q:\n%s", want, b.String())
		}
	}
}

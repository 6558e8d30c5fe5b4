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
	"orch/fsm/appspec"
	"orch/scripts/test/chaos/observed"
)

const second = int64(1e6)

// passingRecord returns a record that satisfies all properties: the leader is killed after 5 s, n2
// takes over, and one container is out of rotation for a second.
func passingRecord(t *testing.T) *Record {
	t.Helper()
	r := &Record{Case: "leader-killed", Seed: 7, Began: 100 * second, Ended: 120 * second, Wanted: 3, RecoveryLimit: 30 * second,
		Recovered:  110 * second,
		Injections: []Injection{{Fault: "orchd is killed", Node: "n1", IP: "10.0.0.1", KillsContainers: true, From: 105 * second, Injected: 105*second + 200_000}},
		Ledger:     LedgerVersion{4, "x"},
		Elections:  []Election{{2, "n1", second}, {3, "n2", 106*second + 1}},
	}
	for i := range 3 {
		id := fmt.Sprintf("n%d", i+1)
		n := Node{ID: id, IP: "10.0.0." + id[1:], Before: observed.Sample{At: 1, Goroutines: 200, Descriptors: 50, Memory: 60 << 20, Disk: 20}}
		n.After = n.Before
		for at := r.Began; at < r.Ended; at += 200_000 {
			sample := observed.Sample{At: at + int64(i), Applied: uint64(at / 1000),
				IsLeader: id == "n1" && at < 105*second || id == "n2" && at >= 106*second}
			for c := 1; c <= 3; c++ {
				out := c == 1 && at >= 106*second && at < 107*second
				sample.Rows = append(sample.Rows, observed.Row{Service: serviceName, Number: c, Node: fmt.Sprintf("n%d", c), Port: 8200 + c, Status: !out, Generation: 1})
			}
			n.Samples = append(n.Samples, sample)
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
		{At: 101 * second, Why: "b-1", Fault: "outcome unknown"}, // became revision 6
		{At: 102 * second, Why: "c-1", Fault: "outcome unknown"}, // never took effect
		{At: 103 * second, Ended: 104 * second, Why: "a-2", Revision: 7},
		{At: 103 * second, Ended: 104 * second, Why: "b-2", Refused: true},
	}
	return r
}

// passingFinalState returns a node's final state with one container of the service and the ledger
// at revision 7.
func passingFinalState(t *testing.T, id string) FinalState {
	t.Helper()
	s := &fsm.State{Level: fsm.NewestLevel, ClusterID: "c", Applied: 900, Term: 3}
	for i := range 3 {
		n := fmt.Sprintf("n%d", i+1)
		s.Nodes = append(s.Nodes, fsm.Node{ID: n, Status: fsm.NodeAlive})
		s.Containers = append(s.Containers, fsm.Container{Service: serviceName, Number: i + 1, Generation: 1, Node: n, Port: 8201 + i, Status: true, Desired: fsm.Running, Observed: fsm.Running, Build: 1, Created: 1, Index: 1})
	}
	s.Services = []fsm.Service{
		{Name: serviceName, AddressNumber: 1, Revisions: []fsm.Revision{{Number: 1, Build: 1, Outcome: fsm.Good}}},
		{Name: ledgerName, AddressNumber: 2, Revisions: []fsm.Revision{{Number: 6, Build: 1, Why: "b-1"}, {Number: 7, Build: 1, Why: "a-2"}}},
	}
	sv := &s.Services[0]
	sv.Spec.Scale, sv.Decision.Desired = appspec.Scale{Min: 1, Max: 9, RequestsPerContainer: 800, Window: appspec.Duration(time.Minute)}, 3
	sv.Revisions[0].Spec = sv.Spec
	for at := range int64(20) { // the cluster has its own clock
		sv.Buckets = append(sv.Buckets, fsm.Bucket{Second: 400 + at, Count: 100})
	}
	s.LastAddressNumber = 2
	number := int(id[1] - '0')
	return FinalState{Node: id, State: s, Bytes: []byte("state"),
		Containers: []Container{{Name: "orch-" + id, Service: serviceName, Number: number, Port: 8200 + number}}}
}

// Each case makes one change to a passing record.
func TestEveryPropertyCanFail(t *testing.T) {
	extra := []property{leaderChanges, noReplacements, samePorts, keepsServing, oneElection, healthyDuringFault}
	if found := Verify(passingRecord(t), extra...); len(found) > 0 {
		t.Fatalf("findings for a passing record = %v, want none", found)
	}
	covered := map[string]bool{}
	for _, c := range []struct {
		property, want string
		mutate         func(*Record)
	}{
		{"acknowledged writes are on every node", "the newest revision on n2 is 6", func(r *Record) {
			all := r.FinalStates[1].State.Services[1].Revisions
			r.FinalStates[1].State.Services[1].Revisions = all[:1]
		}},
		{"acknowledged writes are on every node", `n1 has "b-1" as revision 6`, func(r *Record) {
			r.Writes = append(r.Writes, observed.Write{At: 101 * second, Ended: 104 * second, Why: "c-1", Revision: 6})
		}},
		{"acknowledged writes are on every node", `n1 has "b-1", which was refused`,
			func(r *Record) { r.Writes[1].Refused = true }},
		{"equal state at equal index", "n3 and n1 differ at index 900", func(r *Record) { r.FinalStates[2].Bytes = []byte("stale") }},
		{"equal state at equal index", "n2 is at index 899, but n1 is at 900", func(r *Record) { r.FinalStates[1].State.Applied = 899 }},
		{"equal state at equal index", "2 of 3 nodes", func(r *Record) { r.FinalStates = r.FinalStates[:2] }},
		{"the nodes find their states equal", "no hash", func(r *Record) { r.ComparisonError = "n2 has no hash" }},
		{"no volume is reported as gone back in time", "n1: db went back", func(r *Record) {
			r.FinalStates[0].State.Events = []fsm.Event{{Kind: fsm.EventVolumeOutdated, Reason: "db went back"}}
		}},
		{"no node is named unless its network or engine is broken", "n2 was marked: no response", func(r *Record) {
			marked := fsm.Event{Index: 800, Kind: eventNodeImpaired, Node: "n2", Reason: "no response"}
			r.FinalStates[0].State.Events = []fsm.Event{marked}
		}},
		{"state invariants hold", "share port 8201", func(r *Record) { r.FinalStates[0].State.Containers[1].Port = 8201 }},
		{"each turn is issued once", "turn 5 went to chaos/1 through 10.0.0.2 and to chaos/2 through 10.0.0.3", func(r *Record) {
			r.Requests = append(r.Requests, observed.Request{At: r.Began, To: "10.0.0.3", Code: 200, Container: "chaos/2", Turn: "5 exact"})
		}},
		{"writes are linearizable", "no order explains", func(r *Record) { r.Writes[0].Revision, r.Writes[3].Revision = 7, 5 }},
		{"writes are linearizable", "no order explains", func(r *Record) { r.Ledger.Revision = 2 }},         // two revisions without a write
		{"writes are linearizable", "no order explains", func(r *Record) { r.Writes[1].At = 105 * second }}, // started after the next write had ended
		{"one leader per term", "n1 and n3 were both elected in term 2",
			func(r *Record) { r.Elections = append(r.Elections, Election{2, "n3", second}) }},
		{"one leader per term", "no node logged an election", func(r *Record) { r.Elections = nil }},
		{"no port conflicts and no orphaned containers", "n1: orch-n1 and orch-old are both on port 8201", func(r *Record) {
			r.FinalStates[0].Containers = append(r.FinalStates[0].Containers, Container{"orch-old", serviceName, 1, 8201})
		}},
		{"no port conflicts and no orphaned containers", "n1: orch-old runs on port 8204 without a row", func(r *Record) {
			r.FinalStates[0].Containers = append(r.FinalStates[0].Containers, Container{"orch-old", serviceName, 4, 8204})
		}},
		{"no port conflicts and no orphaned containers", "n3: chaos/3 is reported healthy but is not running",
			func(r *Record) { r.FinalStates[2].Containers = nil }},
		{"autoscaling is unaffected by the fault", "2500 requests were counted in the last 19s",
			func(r *Record) { r.FinalStates[0].State.Services[0].Buckets[9].Count = 700 }},
		{"autoscaling is unaffected by the fault", "100 requests were counted",
			func(r *Record) { r.FinalStates[0].State.Services[0].Buckets[19].Second += 300 }},
		{"autoscaling is unaffected by the fault", "the cluster chose 4 containers, but the load requires 3 to 3",
			func(r *Record) { r.FinalStates[0].State.Services[0].Decision.Desired = 4 }},
		{"autoscaling is unaffected by the fault", "the cluster chose 2 containers",
			func(r *Record) { r.FinalStates[0].State.Services[0].Decision.Desired = 2 }},
		{healthyDuringFault.name, "2 of 3 containers were", func(r *Record) { r.Injections[0].Reverting = 106*second + 500_000 }},
		{oneElection.name, "there were 2", func(r *Record) { r.Elections = append(r.Elections, Election{4, "n3", 110 * second}) }},
		{"the cluster recovers in time", "recovery took 54.8 s, the limit is 30 s", func(r *Record) { r.Recovered = 160 * second }},
		{"the cluster recovers in time", "2 of 3 containers", func(r *Record) { r.Recovered, r.RecoveryError = 0, "2 of 3 containers" }},
		{"no memory, disk, goroutine or descriptor leaks", "n2 had 200 goroutines before and has 400",
			func(r *Record) { r.Nodes[1].After.Goroutines = 400 }},
		{"no memory, disk, goroutine or descriptor leaks", "n2 had 50 descriptors before and has 100",
			func(r *Record) { r.Nodes[1].After.Descriptors = 100 }},
		{"no memory, disk, goroutine or descriptor leaks", "n2 had 60 MiB before and has 160",
			func(r *Record) { r.Nodes[1].After.Memory = 160 << 20 }},
		{"no memory, disk, goroutine or descriptor leaks", "n2 had 20 MiB of disk before and has 120",
			func(r *Record) { r.Nodes[1].After.Disk = 120 }},
		{"no memory, disk, goroutine or descriptor leaks", "n2 had 0 dead containers before and has 9",
			func(r *Record) { r.Nodes[1].After.Dead = 9 }},
		{"only requests in flight on failed components fail", "request at 9.00 s through 10.0.0.1 failed after 0.09 s: EOF",
			func(r *Record) {
				r.Requests = append(r.Requests, observed.Request{At: 109 * second, Took: 90_000, To: "10.0.0.1", Fault: "EOF"})
			}},
		{"only requests in flight on failed components fail", "request at 6.50 s", func(r *Record) { // the container was out of rotation by then
			r.Injections[0].Hangs = true
			r.Requests = append(r.Requests, observed.Request{At: 106*second + 500_000, Took: 15 * second, To: "10.0.0.1", Fault: "timeout"})
		}},
		{"only requests in flight on failed components fail", "502", func(r *Record) { // overload excuses only a 503
			r.Injections = append(r.Injections, Injection{Overloads: true, From: 110 * second, Injected: 115 * second})
			r.Requests = append(r.Requests, observed.Request{At: 112 * second, To: "10.0.0.1", Code: 502, Fault: "502"})
		}},
		{"only requests in flight on failed components fail", "no request", func(r *Record) { r.Requests = nil }},
		{leaderChanges.name, "no other leader was observed", func(r *Record) {
			for i := range r.Nodes[1].Samples {
				r.Nodes[1].Samples[i].IsLeader = false
			}
		}},
		{noReplacements.name, "chaos/2 changed from n2, port 8202, generation 1 to n2, port 8202, generation 2",
			func(r *Record) { changeLastSample(r, observed.Row{Generation: 2, Port: 8202}) }},
		{samePorts.name, "to n2, port 8209, generation 1",
			func(r *Record) { changeLastSample(r, observed.Row{Generation: 1, Port: 8209}) }},
		{keepsServing.name, `n1 served no request for 15 s after "orchd is killed"`,
			func(r *Record) { r.Requests = r.Requests[:len(r.Requests)-1] }},
	} {
		r := passingRecord(t)
		c.mutate(r)
		found := Verify(r, extra...)
		if len(found) == 0 {
			t.Errorf("%s: no finding, want %s", c.property, c.want)
		}
		reported := false
		for _, f := range found {
			reported = reported || f.Property == c.property && strings.Contains(f.What, c.want)
		}
		if !reported {
			t.Errorf("%s: found %v, want %q", c.property, found, c.want)
		}
		covered[c.property] = true
	}
	for _, p := range append(extra, commonProperties...) {
		if !covered[p.name] {
			t.Errorf("no case covers the property %q", p.name)
		}
	}
}

// changeLastSample sets the generation and port of the second container in the last sample.
func changeLastSample(r *Record, as observed.Row) {
	samples := r.Nodes[2].Samples
	row := &samples[len(samples)-1].Rows[1]
	row.Generation, row.Port = as.Generation, as.Port
}

func TestMeasure(t *testing.T) {
	r := passingRecord(t)
	r.Injections[0].MachineLost, r.Injections[0].ClientsBack = true, 108*second
	r.Requests = append(r.Requests, observed.Request{At: 106 * second, To: "10.0.0.1", Fault: "connection refused"},
		observed.Request{At: 106 * second, To: "10.0.0.3", Fault: "502"})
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
		t.Errorf("measurements without a fault = %+v, want no times", n)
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
			t.Fatalf("the timeline is not valid XML: %v", err)
		}
	}
	numbers, err := os.ReadFile(strings.TrimSuffix(path, "svg") + "json")
	var back struct {
		Case     string
		Requests int
		Findings []Finding
	}
	if err := errors.Join(err, json.Unmarshal(numbers, &back)); err != nil || back.Case != r.Case || back.Requests != 2003 || len(back.Findings) != 1 {
		t.Errorf("saved result = %+v, %v", back, err)
	}
	var b strings.Builder
	if err := PrintTable(&b, []Result{result}); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"leader-killed  7     2003      2       1.0 s    1.0 s       1.0 s            2.0 s          FAIL", "1 failed: " + causeInFlight, "1 failed: <502>", "FAIL: only requests in flight"} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("the table lacks %q:\n%s", want, b.String())
		}
	}
}

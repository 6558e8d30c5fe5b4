package chaos

import (
	"strings"
	"testing"
)

func TestPrintBounds(t *testing.T) {
	var results []Result
	for _, took := range []int64{400_000, 500_000, 700_000, 1_200_000} {
		r := passingRecord(t)
		r.Case, r.Elections[1].At = "timed-leader", 105*second+took
		if took < second { // the last run has no health check
			r.Nodes[1].Samples[40].Polled = r.Elections[1].At + 100_000
		}
		results = append(results, Evaluate(Case{}, r))
	}
	killed, cut := passingRecord(t), passingRecord(t)
	killed.Case, killed.Injections = "timed-kill", append(killed.Injections, Injection{From: 110 * second, Done: 111 * second})
	cut.Case, cut.Injections[0].Reverted = "timed-partition", 110*second
	for i := 25; i < 55; i++ {
		cut.Nodes[0].Samples[i].Applied = 105_000
	}
	var table strings.Builder
	if err := PrintBounds(&table, "lan", append(results, Evaluate(Case{}, killed), Evaluate(Case{}, cut))); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"docker run 1 2.00 × 2.00 × 1.3 / 2, MISSED",
		"new leader 4 0.60 s 1.20 s 0.7 / 1.5 leader",
		"polling again 4 0.70 s +Inf s 1 / 2, MISSED",
		"equal state 1 1.00 s 1.00 s 2 / 5",
	} {
		if !strings.Contains(strings.Join(strings.Fields(table.String()), " "), want) {
			t.Errorf("want %q in\n%s", want, &table)
		}
	}
}

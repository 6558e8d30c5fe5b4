package chaos

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"text/tabwriter"
)

// Result is the outcome of a run.
type Result struct {
	*Record
	Measurements
	Findings []Finding `json:"findings"`
}

// Evaluate measures the record of a case and checks all its properties.
func Evaluate(c Case, r *Record) Result {
	return Result{r, Measure(r), Verify(r, c.extraProperties...)}
}

// Verdict summarizes the result in one word.
func (r Result) Verdict() string {
	if len(r.Findings) > 0 {
		return "FAIL"
	}
	return "PASS"
}

// Save writes the result and its timeline to dir and returns the path of the timeline.
func (r Result) Save(dir string) (string, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	text, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return "", err
	}
	name := filepath.Join(dir, fmt.Sprintf("%s-%d", r.Case, r.Seed))
	f, err := os.Create(name + ".svg")
	if err != nil {
		return "", err
	}
	return f.Name(), errors.Join(os.WriteFile(name+".json", append(text, '\n'), 0o644), DrawTimeline(f, r.Record), f.Close())
}

// PrintTable prints one line per result, followed by the causes of failed requests and the violated
// properties.
func PrintTable(w io.Writer, results []Result) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "CASE\tSEED\tREQUESTS\tFAILED\tNOTICED\tNEW LEADER\tOUT OF ROTATION\tHEALTHY AGAIN\tVERDICT")
	for _, r := range results {
		failed := 0
		for _, n := range r.Failed {
			failed += n
		}
		fmt.Fprintf(t, "%s\t%d\t%d\t%d\t%s\t%s\t%s\t%s\t%s\n", r.Case, r.Seed, r.RequestCount, failed, formatSeconds(r.Noticed),
			formatSeconds(r.NewLeader), formatSeconds(r.OutOfRotation), formatSeconds(r.HealthyAgain), r.Verdict())
	}
	err := t.Flush()
	for _, r := range results {
		causes := slices.SortedFunc(maps.Keys(r.Failed),
			func(a, b string) int { return cmp.Or(r.Failed[b]-r.Failed[a], cmp.Compare(a, b)) })
		for _, cause := range causes {
			fmt.Fprintf(w, "%s: %d failed: %s\n", r.Case, r.Failed[cause], cause)
		}
		if r.ShopRecovered != nil {
			fmt.Fprintf(w, "%s: the shop served again %s after Redis was healthy\n",
				r.Case, formatSeconds(r.ShopRecovered))
		}
		for _, source := range slices.Sorted(maps.Keys(r.Named)) {
			fmt.Fprintf(w, "%s: %s named the node after %.1f s\n", r.Case, source, r.Named[source])
		}
		for _, f := range r.Findings {
			fmt.Fprintf(w, "%s: FAIL: %s: %s\n", r.Case, f.Property, f.What)
		}
	}
	return err
}

func formatSeconds(s *float64) string {
	if s == nil {
		return "-"
	}
	return fmt.Sprintf("%.1f s", *s)
}

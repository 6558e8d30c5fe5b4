package machines_test

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"

	"orch/scripts/testkit/testcluster"
)

// archiveAges returns the age of the data in the archive's standby copy, and in its newest backup.
func (a *archiveScenario) archiveAges(ctx context.Context) (copied, stored time.Duration, err error) {
	out, err := a.by.Exec(ctx, "orchctl volume ls -o json")
	if err != nil {
		return 0, 0, err
	}
	type stage struct {
		Age *time.Duration `json:"age_seconds"`
	}
	var volumes []struct {
		Name       string
		Protection struct{ Copy, Backup stage }
	}
	if err := json.Unmarshal([]byte(out), &volumes); err != nil {
		return 0, 0, err
	}
	for _, v := range volumes {
		if p := v.Protection; v.Name == archiveService && p.Copy.Age != nil && p.Backup.Age != nil {
			return *p.Copy.Age * time.Second, *p.Backup.Age * time.Second, nil
		}
	}
	return 0, 0, fmt.Errorf("volumes = %s, want a copy and a backup of %s", out, archiveService)
}

// measureTotalLoss logs the greatest age of the archive's newest backup, from its next backup on.
func (a *archiveScenario) measureTotalLoss(meanwhile func()) {
	const minDuration, interval = 3 * time.Minute, 2 * time.Second
	ctx, began := a.ctx, time.Now()
	var first time.Time
	var worst time.Duration
	sampled := make(chan error, 1)
	go func() {
		sampled <- testcluster.PollEvery(ctx, interval, func() error {
			_, stored, err := a.archiveAges(ctx)
			switch {
			case err != nil:
				return err
			case first.IsZero() && time.Now().Add(-stored).Before(began):
				return fmt.Errorf("the newest backup is %v old, want a new one", stored)
			case first.IsZero():
				first = time.Now()
			}
			worst = max(worst, stored)
			if time.Since(first) < minDuration {
				return fmt.Errorf("sampled for less than %v", minDuration)
			}
			return nil
		})
	}()
	meanwhile()
	a.must(<-sampled)
	a.t.Logf("MEASURED: a total loss would have cost at most %v of writes (sampled every %v for %v; %s)",
		worst, interval, minDuration, hostLoad())
}

var commitRate = regexp.MustCompile(`tps = ([\d.]+)`)

// measureCommits compares pgbench with the archive running and stopped. The pairs of runs alternate
// in their order, so that a drift of the host favors neither.
func (a *archiveScenario) measureCommits(each time.Duration) {
	_, primary := a.readyContainer("db")
	pgbench := fmt.Sprintf("orchctl exec db/%d -- pgbench ", primary)
	a.output(a.by, pgbench+"--initialize --quiet --scale 2 app")
	total, state := map[string]float64{}, "start"
	for _, next := range []string{"start", "stop", "stop", "start", "start", "stop"} {
		if next != state {
			state = next
			a.output(a.by, "orchctl "+state+" postgres-archive")
		}
		if state == "start" {
			a.waitForPresent()
		}
		out := a.output(a.by, fmt.Sprintf("%s--builtin simple-update --no-vacuum --client 4 --time %.0f app",
			pgbench, each.Seconds()))
		found := commitRate.FindStringSubmatch(out)
		if found == nil {
			a.t.Fatalf("pgbench printed no rate:\n%s", out)
		}
		rate, err := strconv.ParseFloat(found[1], 64)
		a.must(err)
		total[state] += rate
		a.t.Logf("after orchctl %s: %.0f commits per second", state, rate)
	}
	a.t.Logf("MEASURED: commits with the archive / without = %.3f (three runs of %v each; %s)",
		total["start"]/total["stop"], each, hostLoad())
}

func hostLoad() string {
	text, err := os.ReadFile("/proc/loadavg")
	if err != nil {
		return err.Error()
	}
	return "load averages " + strings.Join(strings.Fields(string(text))[:3], " ")
}

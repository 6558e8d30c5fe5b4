package fsm

import (
	"fmt"
	"math"
	"strconv"

	"orch/fsm/appspec"
)

// ResponseCounts describes the responses of one version. Each attempt of a retried request counts.
type ResponseCounts struct {
	Requests  int64 `json:"requests"`
	Failures  int64 `json:"failures"`
	LatencyUS int64 `json:"latency_us"` // the sum over all requests
}

// Comparison compares the responses of two versions. It is a sum over short windows in which one
// proxy got responses from both; see docs/decisions/rollout-responses.md.
//
// The totals cannot decide which version is worse. The new one gets ever more of the traffic, so a
// late outage of both would count mostly against it. The last three fields are therefore computed
// within each window (Mantel-Haenszel). They are in millionths, so that Apply only adds integers.
type Comparison struct {
	New ResponseCounts `json:"new"`
	Old ResponseCounts `json:"old"`
	// Excess is the new version's failures, minus those expected from its share of the requests.
	Excess int64 `json:"excess"`
	// Variance is that of Excess if both versions are equally likely to fail.
	Variance int64 `json:"variance"`
	// Weight is what Excess would be if the new version always failed and the old one never did.
	Weight int64 `json:"weight"`
}

const (
	comparisonScale = 1e6
	// minComparedRequests is how many requests each version needs for a verdict.
	minComparedRequests = 20
	// falseAlarmRate bounds the probability that an equally good version is ever found worse.
	falseAlarmRate = 1e-4
)

// CompareWindow compares the responses of one window. The result is zero unless both versions
// responded.
func CompareWindow(updated, old ResponseCounts) Comparison {
	if updated.Requests <= 0 || old.Requests <= 0 {
		return Comparison{}
	}
	requests, failures := float64(updated.Requests+old.Requests), float64(updated.Failures+old.Failures)
	share := float64(updated.Requests) / requests
	scaled := func(x float64) int64 { return int64(math.Round(x * comparisonScale)) }
	return Comparison{
		New: updated, Old: old,
		Excess:   scaled(float64(updated.Failures) - share*failures),
		Variance: scaled(failures * share * (1 - share) * (requests - failures) / (requests - 1)),
		Weight:   scaled(share * float64(old.Requests)),
	}
}

// Add returns the sum of two comparisons.
func (c Comparison) Add(o Comparison) Comparison { return c.addMultiple(o, 1) }

func (c Comparison) addMultiple(o Comparison, n int64) Comparison {
	add := func(a, b ResponseCounts) ResponseCounts {
		return ResponseCounts{a.Requests + n*b.Requests, a.Failures + n*b.Failures, a.LatencyUS + n*b.LatencyUS}
	}
	return Comparison{add(c.New, o.New), add(c.Old, o.Old), c.Excess + n*o.Excess, c.Variance + n*o.Variance, c.Weight + n*o.Weight}
}

// Exceeds reports whether the new version's share of failures is more than limit above the old
// one's, and chance does not explain the difference. It is false if limit is empty.
func (c Comparison) Exceeds(limit appspec.Percent) bool {
	return c.seemsAbove(limit) && !c.TooFew(limit)
}

// TooFew reports whether there were too few requests for a verdict.
func (c Comparison) TooFew(limit appspec.Percent) bool {
	if min(c.New.Requests, c.Old.Requests) < minComparedRequests {
		return true
	}
	return c.seemsAbove(limit) && !c.isSignificant()
}

func (c Comparison) seemsAbove(limit appspec.Percent) bool {
	n, ok := limit.Number()
	return ok && 100*float64(c.Excess) > n*float64(c.Weight)
}

// isSignificant is a sequential test, so falseAlarmRate holds however often it is evaluated. If the
// versions are equal, each term is a supermartingale (Bennett's bound), and Ville's inequality limits
// how high their mean ever gets. A large lambda finds a clear difference early, and a small one
// finds a slight difference among many failures.
func (c Comparison) isSignificant() bool {
	excess, variance := float64(c.Excess)/comparisonScale, float64(c.Variance)/comparisonScale
	lambdas, sum := []float64{0.125, 0.25, 0.5, 1, 2}, 0.0
	for _, lambda := range lambdas {
		sum += math.Exp(lambda*excess - (math.Expm1(lambda)-lambda)*variance)
	}
	return sum/float64(len(lambdas)) >= 1/falseAlarmRate
}

// Summary returns a text such as "14 of 200 failed, against 0 of 1,800".
func (c Comparison) Summary() string {
	return fmt.Sprintf("%s of %s failed, against %s of %s",
		groupDigits(c.New.Failures), groupDigits(c.New.Requests), groupDigits(c.Old.Failures), groupDigits(c.Old.Requests))
}

func groupDigits(n int64) string {
	if n < 1000 {
		return strconv.FormatInt(n, 10)
	}
	return fmt.Sprintf("%s,%03d", groupDigits(n/1000), n%1000)
}

package status

import (
	"slices"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/agent/api/stats"
	"orch/fsm"
	"orch/fsm/appspec"
)

var alertTime = time.Date(2026, 3, 1, 14, 30, 0, 0, time.UTC)

func alertTimeMinus(d time.Duration) int64 { return alertTime.Add(-d).UnixMilli() }

// measuredWeb returns a node's counts for the service web, whose problems began that long before alertTime.
func measuredWeb(requests, failed, slow uint64, age time.Duration) api.Measurements {
	since := alertTime.Add(-age).Unix()
	return api.Measurements{Requests: map[string]stats.RecentRequests{"web": {
		Requests: requests,
		Failed:   stats.RecentProblems{Count: failed, Since: since},
		Slow:     stats.RecentProblems{Count: slow, Since: since},
	}}}
}

func TestRuleForFailingAndSlow(t *testing.T) {
	v := &fsm.State{Projects: []fsm.Project{{Name: "pr-1"}}}
	v.Projects[0].Preview.Parent = "shop"
	with := func(r appspec.AlertRules) fsm.Service { return fsm.Service{Spec: appspec.Spec{Alert: r}} }
	p95, allBad := appspec.AlertRules{P95: "2s"}, [][3]uint64{{100, 100, 100}}
	for name, x := range map[string]struct {
		service       fsm.Service
		nodes         [][3]uint64 // requests, failed and slow
		failing, slow bool
	}{
		"no requests":         {with(p95), nil, false, false},
		"at both thresholds":  {fsm.Service{}, [][3]uint64{{100, 10, 0}}, true, false},
		"below the share":     {fsm.Service{}, [][3]uint64{{101, 10, 0}}, false, false},
		"too few failures":    {fsm.Service{}, [][3]uint64{{9, 9, 0}}, false, false},
		"own share":           {with(appspec.AlertRules{Errors: "1%"}), [][3]uint64{{1000, 10, 0}}, true, false},
		"p95 has no default":  {fsm.Service{}, allBad, true, false},
		"off":                 {with(appspec.AlertRules{Errors: "off", P95: "off"}), allBad, false, false},
		"p95 at its limit":    {with(p95), [][3]uint64{{100, 0, 5}}, false, false},
		"p95 above its limit": {with(p95), [][3]uint64{{100, 0, 6}}, false, true},
		"nodes add up":        {with(p95), [][3]uint64{{5, 5, 1}, {5, 5, 0}}, true, true},
		"nodes dilute":        {with(p95), [][3]uint64{{20, 20, 20}, {1000, 0, 0}}, false, false},
		"stopped":             {fsm.Service{Stopped: true, Spec: appspec.Spec{Alert: p95}}, allBad, false, false},
		"being removed":       {fsm.Service{Removing: true, Spec: appspec.Spec{Alert: p95}}, allBad, false, false},
		"preview":             {fsm.Service{Spec: appspec.Spec{Project: "pr-1", Alert: p95}}, allBad, false, false},
		"TCP":                 {fsm.Service{Spec: appspec.Spec{Protocol: appspec.TCP}}, allBad, false, false},
	} {
		nodes := map[string]api.Measurements{"older": {}}
		for i, n := range x.nodes {
			nodes[string(rune('a'+i))] = measuredWeb(n[0], n[1], n[2], time.Minute)
		}
		x.service.Name = "web"
		failing, slow := requestAlerts(v, x.service, nodes, alertTime.UnixMilli())
		if (failing != nil) != x.failing || (slow != nil) != x.slow {
			t.Errorf("%s: failing = %+v, slow = %+v; want %t and %t", name, failing, slow, x.failing, x.slow)
		}
	}
}

func TestAlertNamesADeploymentOfTheLastHour(t *testing.T) {
	for _, x := range []struct {
		project              string
		revision, deployment time.Duration // their ages
		want                 string
	}{
		{"shop", 5 * time.Hour, 5 * time.Minute, "deployment 7 of shop began 5m ago; "},
		{"shop", 5 * time.Minute, 5 * time.Hour, "revision 3 began 5m ago; "},
		{"shop", 61 * time.Minute, 61 * time.Minute, ""},
		{"", time.Second, time.Second, "revision 3 began 1m ago; "},
	} {
		v := &fsm.State{Histories: []fsm.ProjectHistory{
			{Project: x.project, Deployments: []fsm.Deployment{{Number: 7, At: alertTimeMinus(x.deployment)}}},
		}}
		sv := fsm.Service{Spec: appspec.Spec{Project: x.project},
			Revisions: []fsm.Revision{{Number: 3, At: alertTimeMinus(x.revision)}}}
		now := alertTime.UnixMilli()
		if got := changeBefore(v, sv, alertTime, now).describe(now); got != x.want {
			t.Errorf("%+v: got %q", x, got)
		}
	}
}

func TestMeasuredProblemsAndNotes(t *testing.T) {
	v := &fsm.State{Services: []fsm.Service{
		{Name: "idle"}, {Name: "web", Spec: appspec.Spec{Alert: appspec.AlertRules{P95: "2s"}}},
	}}
	n2 := measuredWeb(20, 20, 0, 25*time.Minute)
	n2.Warnings = []api.ResourceWarning{
		{Code: "memory", Subject: "web", Service: "web", Reason: "web/1 is short of memory", Advice: "raise its limit"},
		{Code: "disk-filling", Subject: "/data", Reason: "/data is filling", Advice: "free space"},
	}
	nodes := map[string]api.Measurements{"n1": measuredWeb(20, 20, 10, time.Minute), "n2": n2}
	var got []string
	for _, p := range measuredProblems(v, nodes, alertTime.UnixMilli()) {
		got = append(got, strings.Join([]string{p.Key, p.Node, p.Summary, p.Advice}, "|"))
	}
	want := []string{
		"failing:web||service web is failing since 14:05 UTC: " +
			"100% of its requests failed in the last 2 minutes (40 of 40)|" +
			"see 'orchctl requests web --failed --since 40m'",
		"slow:web||service web is slow since 14:29 UTC: " +
			"25% of its requests took over 2s in the last 2 minutes (10 of 40)|" +
			"see 'orchctl requests web --slow --since 20m'",
		"memory:web@n2|n2|web/1 is short of memory|raise its limit",
		"disk-filling:/data@n2|n2|/data is filling|free space",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
	// The subject decides whether a scoped user sees a note.
	notes := warningNotes(nodes)
	if len(notes) != 2 || notes[0].Code != "memory" ||
		notes[0].Subjects[0] != (fsm.Cause{Node: "n2", Service: "web"}) ||
		notes[1].Subjects[0] != (fsm.Cause{Node: "n2"}) {
		t.Errorf("notes = %+v, want one about web and one about only n2", notes)
	}
}

func TestHangingServiceIsFailing(t *testing.T) {
	hanging := func(abandoned uint64) api.Measurements {
		m := measuredWeb(20, 0, 0, 0)
		m.Unanswered = map[string]stats.RecentProblems{"web": {Count: abandoned, Since: alertTime.Unix()}}
		return m
	}
	for name, x := range map[string]struct {
		n1, n2 api.Measurements
		errors appspec.Percent
		want   bool
	}{
		"nodes add up":        {hanging(5), hanging(5), "", true},
		"too few":             {hanging(5), hanging(4), "", false},
		"an idle node":        {hanging(10), api.Measurements{}, "", true},
		"a success elsewhere": {hanging(20), measuredWeb(1, 0, 0, 0), "", false},
		"off":                 {hanging(20), hanging(20), "off", false},
	} {
		sv := fsm.Service{Name: "web", Spec: appspec.Spec{Alert: appspec.AlertRules{Errors: x.errors}}}
		nodes := map[string]api.Measurements{"n1": x.n1, "n2": x.n2}
		if failing, _ := requestAlerts(&fsm.State{}, sv, nodes, alertTime.UnixMilli()); (failing != nil) != x.want {
			t.Errorf("%s: failing = %+v, want %t", name, failing, x.want)
		}
	}
}

func TestProblemNamesTheDeploymentThatFails(t *testing.T) {
	const minute = time.Minute
	web := fsm.Service{Name: "web", Spec: appspec.Spec{Project: "shop"}, Revisions: []fsm.Revision{
		{Number: 2, At: alertTimeMinus(2 * minute), Ended: alertTimeMinus(minute), Outcome: fsm.Good},
	}}
	history := fsm.ProjectHistory{Project: "shop", Deployments: []fsm.Deployment{
		{Number: 1, At: alertTimeMinus(20 * minute)},
		{Number: 2, At: alertTimeMinus(10 * minute), Dropped: []string{"db"},
			Request: fsm.DeploymentRequest{Command: fsm.CommandRemove}},
		{Number: 3, At: web.Newest().At, Services: []fsm.DeployedService{{Name: "web", Rollout: 2, Changed: true}}},
	}}
	v := &fsm.State{Services: []fsm.Service{web}, Histories: []fsm.ProjectHistory{history}}
	for _, x := range []struct {
		onset       time.Duration
		failedSince uint64 // after deployment 3
		text        string
		deployedAt  int64
	}{
		{30 * minute, 0, "|see ", 0},
		{10*minute + time.Second, 0, "|deployment 1 of shop began 20m ago; see ", alertTimeMinus(20 * minute)},
		{5 * minute, 0, "|the removal of db from shop began 10m ago; see ", alertTimeMinus(10 * minute)},
		{5 * minute, 20, "is failing also after deployment 3 of shop: ", web.Newest().At},
		{minute, 20, "|deployment 3 of shop began 2m ago; see ", web.Newest().At},
	} {
		m := measuredWeb(100, 50, 0, x.onset)
		after := measuredWeb(50, x.failedSince, 0, x.onset).Requests["web"]
		m.SinceRollout = map[string]stats.RecentCounts{"web": {RecentRequests: after}}
		p := measuredProblems(v, map[string]api.Measurements{"n1": m}, alertTime.UnixMilli())[0]
		if !strings.Contains(p.Summary+"|"+p.Advice, x.text) || p.DeployedAt != x.deployedAt {
			t.Errorf("problem = %+v, want %+v", p, x)
		}
	}
}

func TestOnlyACrashAfterARolloutIsChargedToIt(t *testing.T) {
	web := fsm.Service{Name: "web", Decision: fsm.Decision{Desired: 1},
		Revisions: []fsm.Revision{{Number: 2, At: 100, Ended: 200, Outcome: fsm.Good}}}
	for crash, want := range map[int64]int64{150: 0, 250: 100} {
		row := fsm.Container{Service: "web", Number: 1, Restarts: fsm.Restarts{Count: 1, At: crash}}
		v := &fsm.State{Services: []fsm.Service{web}, Containers: []fsm.Container{row}}
		if got := unhealthyServices(v, 300); len(got) != 1 || got[0].DeployedAt != want {
			t.Errorf("crash at %d: problems = %+v, want one deployed at %d", crash, got, want)
		}
	}
}

func TestSingleFailureOnAnotherNodeIsNotTheOnset(t *testing.T) {
	nodes := map[string]api.Measurements{"n1": measuredWeb(1, 1, 0, time.Minute), "n2": measuredWeb(20, 20, 0, 0)}
	failing, _ := requestAlerts(&fsm.State{}, fsm.Service{Name: "web"}, nodes, alertTime.UnixMilli())
	if failing == nil || !failing.Since.Equal(alertTime) {
		t.Errorf("failing = %+v, want it since %v", failing, alertTime)
	}
}

func TestRequestsOfReplacedContainersRaiseNoAlert(t *testing.T) {
	type revisions = []fsm.Revision
	revision := func(build uint64, age time.Duration, outcome fsm.Outcome) fsm.Revision {
		return fsm.Revision{Build: build, At: alertTimeMinus(age), Ended: alertTimeMinus(age / 2), Outcome: outcome}
	}
	since := func(requests, bad uint64) map[string]stats.RecentCounts {
		return map[string]stats.RecentCounts{"web": {RecentRequests: measuredWeb(requests, bad, bad, 0).Requests["web"]}}
	}
	fix := revision(2, time.Minute, fsm.Good)
	unfinished := revision(2, time.Minute, fsm.Replaced)
	scaling := revision(2, time.Second, fsm.Good)

	for name, x := range map[string]struct {
		revisions    revisions
		onset        time.Duration
		sinceRollout map[string]stats.RecentCounts
		want         bool
	}{
		"fixed":              {revisions{fix}, time.Hour, since(50, 1), false},
		"no request yet":     {revisions{fix}, time.Hour, since(0, 0), false},
		"fixed, then scaled": {revisions{fix, scaling}, time.Hour, since(0, 0), false},
		"scaled meanwhile":   {revisions{unfinished, scaling}, time.Hour, since(0, 0), false},
		"the fix fails too":  {revisions{fix}, time.Hour, since(10, 10), true},
		"began with it":      {revisions{fix}, 50 * time.Second, since(0, 0), true},
		"still rolling":      {revisions{revision(2, time.Minute, fsm.Rolling)}, time.Hour, since(0, 0), true},
		"same containers":    {revisions{revision(1, time.Minute, fsm.Good)}, time.Hour, since(0, 0), true},
		"replaced long ago":  {revisions{revision(2, 10*time.Minute, fsm.Good), scaling}, time.Hour, since(0, 0), true},
	} {
		web := fsm.Service{Name: "web", Spec: appspec.Spec{Alert: appspec.AlertRules{P95: "2s"}}}
		web.Revisions = append(revisions{revision(1, 2*time.Hour, fsm.Good)}, x.revisions...)
		v := &fsm.State{Services: []fsm.Service{web}}

		m := measuredWeb(100, 50, 50, x.onset)
		m.SinceRollout = x.sinceRollout
		nodes := map[string]api.Measurements{"n1": m, "idle": {}}

		failing, slow := requestAlerts(v, web, nodes, alertTime.UnixMilli())
		if (failing != nil) != x.want || (slow != nil) != x.want {
			t.Errorf("%s: failing = %+v, slow = %+v, want alerts: %t", name, failing, slow, x.want)
		}
		if p := measuredProblems(v, nodes, alertTime.UnixMilli())[0]; p.Expected == x.want {
			t.Errorf("%s: problem = %+v, want it notified: %t", name, p, x.want)
		}
	}
}

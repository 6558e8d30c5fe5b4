package stats

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func entry(name, service string, requests uint64, timeMS float64) ClientEntry {
	return ClientEntry{Name: name, ClientLoad: ClientLoad{Requests: requests, TimeMS: timeMS}, Services: []string{service}}
}

// reportOf lists the entries as agents and as networks.
func reportOf(entries ...ClientEntry) (r ClientReport) {
	for _, e := range entries {
		r.add(e.ClientLoad)
	}
	r.Agents.Top, r.Networks.Top = entries, entries
	return r
}

func TestMergeRanksByRequestsAndTime(t *testing.T) {
	estimated := reportOf(entry("crawler", "shop", 30, 100), entry("exporter", "shop", 5, 700))
	estimated.Networks.Estimated = true

	sum := MergeClients([]ClientReport{
		reportOf(entry("browser", "shop", 25, 100), entry("crawler", "shop", 20, 50)),
		reportOf(entry("crawler", "blog", 20, 50)),
		estimated,
	})

	var got []string
	for _, e := range sum.Agents.Top {
		got = append(got, fmt.Sprint(e.Name, " ", e.Requests, e.RequestShare, e.TimeShare, e.Services))
	}
	want := []string{"crawler 70 0.7 0.2 [blog shop]", "exporter 5 0.05 0.7 [shop]", "browser 25 0.25 0.1 [shop]"}
	if !slices.Equal(got, want) {
		t.Errorf("agents = %q, want %q", got, want)
	}
	if sum.Agents.Estimated || !sum.Networks.Estimated {
		t.Errorf("sum = %+v, want only the networks estimated", sum)
	}
}

func TestCutReportOfANodeIsAnEstimate(t *testing.T) {
	for count, want := range map[int]bool{NodeLimit: false, NodeLimit + 1: true} {
		cut := reportOf(slices.Repeat([]ClientEntry{entry("a", "web", 1, 1)}, count)...).CutForMerge()

		if len(cut.Agents.Top) != NodeLimit || cut.Agents.Estimated != want || cut.Networks.Estimated != want {
			t.Errorf("%d clients: %d are left, estimated: %t; want %d, %t",
				count, len(cut.Agents.Top), cut.Agents.Estimated, NodeLimit, want)
		}
	}
}

func TestBehindProxy(t *testing.T) {
	spread := reportOf(entry("192.0.2.0/24", "web", 60, 1), entry("203.0.113.0/24", "web", 40, 1))
	forwarded := func(count uint64) ClientReport {
		r := spread
		r.ViaUntrustedProxy = count
		return r
	}

	for name, c := range map[string]struct {
		report ClientReport
		want   string
	}{
		"several networks":   {spread, ""},
		"a few use a proxy":  {forwarded(30), ""},
		"too few requests":   {reportOf(entry("10.0.0.0/24", "web", 9, 1)), ""},
		"unknown networks":   {reportOf(entry("", "web", 100, 1)), ""},
		"a CDN's many nodes": {forwarded(99), "99% of the requests have an X-Forwarded-For that is not trusted"},
		"one load balancer":  {reportOf(entry("10.0.0.0/24", "web", 100, 1)), "100% of the requests come from 10.0.0.0/24"},
	} {
		advice, looksSo := MergeClients([]ClientReport{c.report}).BehindProxy()
		if looksSo != (c.want != "") || !strings.Contains(advice, c.want) {
			t.Errorf("%s: advice = %q, %t; want %q", name, advice, looksSo, c.want)
		}
	}
}

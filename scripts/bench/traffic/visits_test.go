package main

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"time"
)

func TestVisitIsGoodOnlyIfEachStepSucceedsInTime(t *testing.T) {
	const s = time.Second
	samples := []sample{
		{at: 9 * s, slowestStep: s, served: true},
		{at: 10 * s, slowestStep: s, served: true},
		{at: 11 * s, took: 2 * stepLimit, slowestStep: stepLimit, served: true},
		{at: 12 * s, slowestStep: stepLimit + 1, served: true},
		{at: 13 * s, slowestStep: s / 100},
		{at: 20 * s},
	}

	want := visitScore{begun: 4, completed: 3, good: 2, median: stepLimit}
	if got := scoreVisits(samples, window{10 * s, 20 * s}); got != want {
		t.Errorf("score = %+v, want %+v", got, want)
	}
}

func TestVisitEndsAtItsFirstFailure(t *testing.T) {
	const page, file, form = "GET /page", "GET /static/style.css", "POST /page"
	for failing, want := range map[string][]string{
		"":   {page, file, file, file, form},
		page: {page},
		file: {page, file, file, file},
		form: {page, file, file, file, form},
	} {
		var mu sync.Mutex
		var got []string
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			mu.Lock()
			defer mu.Unlock()

			line := r.Method + " " + r.URL.Path
			got = append(got, line)
			if line == failing {
				w.WriteHeader(http.StatusServiceUnavailable)
			}
		}))
		tr := newTrial(visitsCase(), "gunicorn", &contender{name: workingTree}, 1)
		tr.urls = []string{server.URL}

		_, err := tr.visit(t.Context(), 0)
		server.Close()

		if !slices.Equal(got, want) || (err == nil) != (failing == "") {
			t.Errorf("if %q fails: requests = %q and error = %v, want %q", failing, got, err, want)
		}
	}
}

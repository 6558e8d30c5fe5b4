package server

import (
	"encoding/json"
	"testing"

	"orch/agent/api/stats"
)

func TestInFlightIsTheSumOfTheNodesMeans(t *testing.T) {
	busy := stats.Sample{Seconds: 60, Connections: 1, InFlightSeconds: 90, HasInFlight: true}
	for name, c := range map[string]struct {
		nodes []stats.Sample
		want  string
	}{
		"busy":          {[]stats.Sample{busy, {Seconds: 10, InFlightSeconds: 20, HasInFlight: true}}, "3.5"},
		"idle":          {[]stats.Sample{{Seconds: 60}}, "0"},
		"gap":           {[]stats.Sample{{}}, "null"},
		"older release": {[]stats.Sample{busy, {Seconds: 60, Connections: 1}}, "null"},
	} {
		var sum sampleSum
		for _, s := range c.nodes {
			sum.add(s)
		}

		if got, _ := json.Marshal(sum.figures(nil).InFlight); string(got) != c.want {
			t.Errorf("%s: in flight = %s, want %s", name, got, c.want)
		}
	}
}

package sampling

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
)

var longWaits = prometheus.NewDesc("orch_proxy_long_waits",
	"Requests of the last two minutes whose clients waited 10 s or more, by outcome: abandoned or answered.",
	[]string{"service", "number", "outcome"}, nil)

// Describe implements prometheus.Collector.
func (s *Stats) Describe(c chan<- *prometheus.Desc) { c <- longWaits }

// Collect implements prometheus.Collector. A container has both outcomes or neither, so that a rule can subtract them.
func (s *Stats) Collect(c chan<- prometheus.Metric) {
	gauge := func(count uint64, labels ...string) {
		c <- prometheus.MustNewConstMetric(longWaits, prometheus.GaugeValue, float64(count), labels...)
	}

	for _, sv := range s.view().Services {
		for number, counts := range s.Recorder.RecentOutcomes(sv.Name, 0).Containers {
			gauge(counts.Abandoned, sv.Name, strconv.Itoa(number), "abandoned")
			gauge(counts.LongPolls, sv.Name, strconv.Itoa(number), "answered")
		}
	}
}
